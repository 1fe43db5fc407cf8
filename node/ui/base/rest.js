/** Requests to the REST interface of the node that serves the page. */

import { noteClock } from "./format.js";
import { recall, remember } from "./memory.js";

/** Time limit of a request; the node's own is 30 s. */
export const REQUEST_MS = 35_000;
/** Time limit of requests that wait for an epoch; the node's own is 10 min. */
export const EPOCH_MS = 610_000;
/** Bytes of an answer that the page reads at most. */
const ANSWER_BYTES_MAX = 256 * 1024 * 1024;
const NOT_A_NODE =
  "Something other than a node has answered, such as a proxy that wants you to sign in: load the " +
  "page again.";
/** Where the token is kept. A browser can restore it with a closed tab. */
const TOKEN = "gear-token";

/** Where the pages lie, if that is not the folder of the document. */
let folder = "";
/** A token that is not stored. */
let lent = "";
/** What the page shows instead of the answers of a node. @type {Record<string, unknown> | null} */
let saved = null;

/**
 * Lets a page of another site use the interface: the browser must not mix its token with others.
 * @param {string} at the address of the dashboard @param {string} token
 */
export function lend(at, token) {
  folder = at;
  lent = token;
}

/** Shows the answers in a file from now on. @param {Record<string, unknown>} answers */
export function showAnswers(answers) {
  saved = answers;
}

/** True if the page shows a file, and no cluster. */
export const isFile = () => saved !== null;

/** Why a request failed, with the node's code and its sentence for people. */
export class Problem extends Error {
  /** @param {string} code @param {string} detail */
  constructor(code, detail) {
    super(detail);
    this.code = code;
  }
}

/** The problem if something other than a node has answered. */
export const notANode = () => new Problem("not_a_node", NOT_A_NODE);

/** @param {unknown} error @returns {Problem} */
export function problemOf(error) {
  if (error instanceof Problem) return error;
  const name = error instanceof Error ? error.name : "";
  if (name === "TimeoutError") return new Problem("timeout", "The node has not answered in time.");
  if (name === "AbortError") return new Problem("aborted", "The request was cancelled.");
  if (name === "TypeError") {
    return new Problem("unreachable", "The node does not answer: it is down, or the network is.");
  }
  // The answer is not JSON, although its status says that all is well.
  if (name === "SyntaxError") return notANode();
  return new Problem("unknown", error instanceof Error ? error.message : String(error));
}

/**
 * True if the server does not know the endpoint: a job in one process has only some of them.
 * @param {Problem} problem
 */
export function isUnknownEndpoint({ code, message }) {
  return code === "no_such_method" || (code === "not_found" && message.includes("openapi.json"));
}

/** The address of an endpoint, below the folder of the page. @param {string} path */
export function address(path) {
  return new URL(`api/v1/${path}`, folder || document.baseURI).href.replace(/#.*$/, "");
}

export function token() {
  return lent || recall("tab", TOKEN);
}

/** @param {string} value */
export function setToken(value) {
  remember("tab", TOKEN, value);
}

/**
 * Sends a request, and returns its answer if that is a success.
 * @param {string} method @param {string} path
 * @param {{body?: unknown, file?: Blob, key?: string, within?: number, signal?: AbortSignal}}
 *   [options] `body` is sent as JSON, and `file` as it is. `key` makes a repeated request take
 *   effect once. `within` is its time limit in milliseconds.
 */
export async function send(method, path, options = {}) {
  if (saved) return savedAnswer(saved, method, path);
  const { body, file, key, within = REQUEST_MS, signal } = options;
  /** @type {Record<string, string>} */
  const headers = {};
  const used = token();
  if (used) headers.authorization = `Bearer ${used}`;
  if (body !== undefined) headers["content-type"] = "application/json";
  if (key) headers["idempotency-key"] = key;
  const limits = [];
  if (within !== Infinity) limits.push(AbortSignal.timeout(within));
  if (signal) limits.push(signal);
  const response = await fetch(address(path), {
    method,
    headers,
    body: body === undefined ? file : JSON.stringify(body),
    signal: AbortSignal.any(limits),
    cache: "no-store",
    referrerPolicy: "no-referrer",
    // Only a proxy redirects, to its page for signing in. The browser would not follow it there.
    redirect: "manual",
  });
  if (response.type === "opaqueredirect") throw notANode();
  noteClock(Date.parse(response.headers.get("date") ?? ""));
  if (response.ok) return response;
  // The person has signed in meanwhile, and this refusal says nothing about the new token.
  if (response.status === 401 && token() !== used) return send(method, path, options);
  throw await refusal(response);
}

/** @param {Record<string, unknown>} answers @param {string} method @param {string} path */
function savedAnswer(answers, method, path) {
  // A file has the tasks of all processors together.
  const found = answers[path.replace(/view\?tasks=.*$/, "live")];
  if (method !== "GET" || found === undefined) {
    throw new Problem("file", "The page shows a file, which does not have this.");
  }
  return new Response(JSON.stringify(found));
}

/** @param {Response} response */
const refusal = async (response) => problemIn(response.status, await response.text());

/**
 * The reason in a refusal. A proxy can send anything.
 * @param {number} status @param {string} text
 */
function problemIn(status, text) {
  const fallback = `The node, or a proxy before it, answers with the status ${status}.`;
  try {
    const { code, detail, title } = JSON.parse(text);
    return new Problem(String(code ?? status), String(detail || title || fallback));
  } catch {
    return new Problem(status === 401 ? "no_token" : String(status), fallback);
  }
}

/**
 * Sends a file. `fetch` would not say how much of it has been sent.
 * @template T @param {string} method @param {string} path @param {Blob} file
 * @param {(share: number) => void} progress
 * @returns {Promise<T>}
 */
export function sendFile(method, path, file, progress) {
  return new Promise((resolve, reject) => {
    if (saved) throw new Problem("file", "The page shows a file, and no cluster.");
    const request = new XMLHttpRequest();
    request.open(method, address(path));
    if (token()) request.setRequestHeader("authorization", `Bearer ${token()}`);
    request.upload.onprogress = ({ loaded }) => progress(loaded / Math.max(1, file.size));
    request.onerror = () => reject(problemOf(new TypeError()));
    request.onload = () => {
      const { status, responseText } = request;
      if (status < 200 || status >= 300) return reject(problemIn(status, responseText));
      // An error that is thrown here would not reach the caller.
      try {
        resolve(JSON.parse(responseText));
      } catch (error) {
        reject(problemOf(error));
      }
    };
    request.send(file);
  });
}

/** @template T @param {string} path @param {AbortSignal} [signal] @returns {Promise<T>} */
export async function get(path, signal) {
  const response = await send("GET", path, { signal });
  const size = Number(response.headers.get("content-length") ?? 0);
  if (size > ANSWER_BYTES_MAX) {
    await response.body?.cancel();
    throw new Problem("too_large", "The answer is too large for a page: use `gear-node`.");
  }
  return response.json();
}

/** Bytes as hexadecimal digits. @param {ArrayBuffer} bytes */
export const hex = (bytes) =>
  Array.from(new Uint8Array(bytes), (it) => it.toString(16).padStart(2, "0")).join("");

/** A key for a change that must not happen twice. `randomUUID` is missing on plain HTTP. */
export const changeKey = () => hex(crypto.getRandomValues(new Uint8Array(16)).buffer);
