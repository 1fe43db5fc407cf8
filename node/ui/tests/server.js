/**
 * Serves the pages and a made cluster on this machine: `node server.js [PORT]`.
 *
 * The headers are those of a node, which a test of the node compares.
 */

import { createReadStream, existsSync, statSync } from "node:fs";
import { createServer } from "node:http";
import { extname, join, normalize } from "node:path";
import { fileURLToPath } from "node:url";

import { answer, MadeCluster } from "./cluster.js";
import { joined } from "./joined.js";

const UI = fileURLToPath(new URL("..", import.meta.url));
const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; " +
  "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'self'; " +
  "require-trusted-types-for 'script'";
const OWN_FRAMES = "frame-ancestors 'self'";
/** @type {Record<string, string>} */
const TYPES = {
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".svg": "image/svg+xml",
};
const RECORD = {
  operator: "parse",
  partition: "clicks-2",
  position: "offset 88121",
  error: "expected value at line 1 column 9",
  record_type: "Click",
  event_time_us: 0,
  bytes: '{"user": }',
  hex: "",
  cut: false,
};

/**
 * @param {{cluster?: MadeCluster, port?: number, prefix?: string, token?: string,
 *   origins?: string[], frames?: string[]}} [options]
 *   `prefix` is the folder below which a proxy would show the node. `origins` and `frames` are the
 *   options `--http-origin` and `--http-frame`.
 */
export async function serve({
  cluster = new MadeCluster(),
  port = 0,
  prefix = "",
  token = "",
  origins = [],
  frames = [],
} = {}) {
  /** @type {{method: string, path: string, body: string, key: string | undefined}[]} */
  const asked = [];
  /** @type {Set<import("node:http").ServerResponse>} */
  const listeners = new Set();
  let served = 0;
  const mock = {
    cluster,
    asked,
    token,
    records: [JSON.stringify(RECORD)],
    url: "",
    listening: () => listeners.size,
    served: () => served,
    tell,
    cut,
    close,
  };

  function tell() {
    for (const it of listeners) {
      const { cluster: summary, nodes, apps, isJob } = cluster;
      for (const event of isJob ? [{ apps }] : [{ cluster: summary }, { nodes }, { apps }]) {
        it.write(`data: ${JSON.stringify(event)}\n\n`);
      }
    }
  }
  /** Ends all streams of events. */
  function cut() {
    for (const it of listeners) it.destroy();
  }
  function close() {
    server.closeAllConnections();
    server.close();
  }

  const server = createServer((request, response) => {
    const { origin = "" } = request.headers;
    if (origins.includes(origin)) {
      response.setHeader("access-control-allow-origin", origin);
      response.setHeader("access-control-allow-headers", "authorization");
      if (request.method === "OPTIONS") return void response.writeHead(204).end();
    }
    const [raw, query] = (request.url ?? "/").split("?");
    const path = decodeURI(raw);
    if (!path.startsWith(`${prefix}/`)) return void response.writeHead(404).end();
    const rest = path.slice(prefix.length + 1);
    if (rest.startsWith("api/v1/"))
      return void api(request, response, rest.slice(7), new URLSearchParams(query));
    if (rest === "ready") {
      const reason = cluster.waits;
      return void json(response, reason ? 503 : 200, { ready: !reason, reason });
    }
    file(response, rest === "" ? "index.html" : rest.replace(/^ui\//, ""));
  });

  /** @param {import("node:http").ServerResponse} response @param {string} name */
  function file(response, name) {
    const at = join(UI, normalize(name));
    if (!at.startsWith(UI) || !existsSync(at) || !statSync(at).isFile()) {
      return void response.writeHead(404).end();
    }
    response.writeHead(200, {
      "content-type": TYPES[extname(at)] ?? "application/octet-stream",
      "content-security-policy": POLICY.replace(OWN_FRAMES, [OWN_FRAMES, ...frames].join(" ")),
      "x-content-type-options": "nosniff",
      "referrer-policy": "no-referrer",
      "cache-control": "no-cache",
    });
    if (name === "main.js") return void response.end(joined());
    createReadStream(at).pipe(response);
  }

  /**
   * @param {import("node:http").ServerResponse} response
   * @param {number} status
   * @param {unknown} body
   */
  function json(response, status, body) {
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
  }

  /**
   * @param {import("node:http").IncomingMessage} request
   * @param {import("node:http").ServerResponse} response
   * @param {string} path @param {URLSearchParams} query
   */
  async function api(request, response, path, query) {
    served += 1;
    const method = request.method ?? "GET";
    let body = "";
    for await (const part of request) body += part;
    if (method !== "GET") {
      asked.push({ method, path, body, key: request.headers["idempotency-key"]?.toString() });
    }
    const isOpen = path === "version" || request.headers.authorization === `Bearer ${mock.token}`;
    if (mock.token && !isOpen) {
      const detail = "this node does not know the token: it was revoked";
      return json(response, 401, { ...answer("Problem"), code: "no_token", detail });
    }
    const made = cluster.answers[`${method} ${path}`];
    if (made?.location) {
      return void response.writeHead(302, { location: made.location }).end();
    }
    if (made?.problem)
      return json(response, made.status, { ...answer("Problem"), ...made.problem });
    if (path === "events") {
      response.writeHead(200, { "content-type": "text/event-stream" });
      listeners.add(response);
      response.on("close", () => listeners.delete(response));
      return tell();
    }
    if (path.endsWith("quarantine/records")) {
      return void response
        .writeHead(200, { "content-type": "application/jsonl" })
        .end(`${mock.records.join("\n")}\n`);
    }
    if (path.startsWith("binaries/") && method === "HEAD") {
      const isKnown = asked.some((it) => it.method === "PUT" && it.path === path);
      asked.pop();
      return void response.writeHead(isKnown ? 200 : 404).end();
    }
    const found = made ?? cluster.at(method, path, query, body);
    if (found !== undefined) return json(response, 200, found);
    if (cluster.detail(path.split("/")[1]) && path.endsWith("/view")) {
      const detail = "the app master of app 15 is not running: no worker has room for it yet";
      return json(response, 409, { ...answer("Problem"), code: "refused", detail });
    }
    const isEndpoint = /^apps\/[^/]+(\/view)?$/.test(path);
    const detail = isEndpoint
      ? `there is no app \`${path.split("/")[1]}\``
      : `there is no endpoint /api/v1/${path}: see /api/v1/openapi.json`;
    json(response, 404, { ...answer("Problem"), code: "not_found", detail });
  }

  await new Promise((resolve) => server.listen(port, "127.0.0.1", () => resolve(undefined)));
  const address = server.address();
  mock.url = `http://127.0.0.1:${typeof address === "object" ? address?.port : port}${prefix}/`;
  return mock;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const mock = await serve({
    cluster: new MadeCluster().withTrouble(),
    port: Number(process.argv[2] ?? 0),
  });
  process.stdout.write(`${mock.url}\n`);
}
