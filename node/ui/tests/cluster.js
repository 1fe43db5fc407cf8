/** A made cluster: its answers have the shape of those in `answers`, and its counters move. */

import { readFileSync } from "node:fs";

/** A fresh copy of a made answer. @param {string} name */
export function answer(name) {
  return JSON.parse(readFileSync(new URL(`answers/${name}.json`, import.meta.url), "utf8"));
}

/** Processors with their share of blocked time; the one after them holds them back. */
const CLICKS = {
  processors: [
    { name: "clicks", kind: "source", parallelism: 4, rate: 21_000, blocked: 0.62 },
    {
      name: "parse",
      kind: "operator",
      parallelism: 4,
      rate: 21_000,
      blocked: 0.84,
      operators: "json > parse",
    },
    {
      name: "geo-lookup",
      kind: "operator",
      parallelism: 6,
      rate: 20_900,
      blocked: 0,
      queue: 262_144,
    },
    { name: "sessions", kind: "operator", parallelism: 8, rate: 20_900, blocked: 0.01 },
    { name: "prices", kind: "source", parallelism: 1, rate: 40, blocked: 0 },
    {
      name: "visits",
      kind: "sink",
      parallelism: 4,
      rate: 900,
      blocked: 0,
      operators: "format > visits",
    },
    { name: "alerts", kind: "sink", parallelism: 1, rate: 2, blocked: 0 },
  ],
  edges: [
    [0, 1],
    [1, 2],
    [2, 3],
    [4, 3],
    [3, 5],
    [3, 6],
    [1, 6],
  ],
};

/** A graph of any size, with layers of processors. @param {number} size */
export function largeGraph(size) {
  const width = Math.ceil(Math.sqrt(size));
  const processors = Array.from({ length: size }, (_, at) => ({
    name: `step-${Math.floor(at / width)}-${at % width}`,
    parallelism: 2,
    rate: 1000,
    kind: at < width ? "source" : at >= size - width ? "sink" : "operator",
    blocked: at === 3 ? 0.7 : 0,
    queue: at === 3 + width ? 100_000 : 0,
  }));
  const edges = processors.flatMap((_, at) =>
    at < width
      ? []
      : at % 7 === 0 && at >= 2 * width
        ? [
            [at - width, at],
            [at - 2 * width + (at % 3), at],
          ]
        : [[at - width, at]],
  );
  return { processors, edges };
}

/** What is done with each table of the warehouse. */
const STEPS = ["read", "parse", "dedupe", "enrich", "write"];
const TABLES = ["orders", "invoices", "customers", "stock", "returns", "prices", "visits", "carts"];

/**
 * A graph as large jobs have it: the same few steps for each of many tables, and some that all of
 * them share.
 * @param {number} tables
 */
export function warehouse(tables) {
  const [last, slow] = [STEPS.length - 1, "enrich-invoices-4"];
  const processors = Array.from({ length: tables }, (_, table) =>
    STEPS.map((step, at) => {
      const name = `${step}-${TABLES[table % TABLES.length]}-${Math.floor(table / TABLES.length)}`;
      const isHeld = at < 3 && name.endsWith(slow.slice(6));
      return {
        name,
        kind: at === 0 ? "source" : at === last ? "sink" : "operator",
        parallelism: 2,
        rate: 400 + ((table * 37) % 900),
        blocked: isHeld ? 0.2 + 0.3 * at : 0,
        queue: name === slow ? 262_144 : 0,
      };
    }),
  ).flat();
  /** @type {number[][]} */
  const edges = [];
  const [rates, totals, report] = [0, 1, 2].map((it) => processors.length + it);
  for (let table = 0; table < tables; table++) {
    const first = table * STEPS.length;
    for (let at = 1; at <= last; at++) edges.push([first + at - 1, first + at]);
    edges.push([rates, first + 3], [first + 3, totals]);
  }
  edges.push([totals, report]);
  const shared = { parallelism: 4, rate: 900, blocked: 0, queue: 0 };
  processors.push(
    { ...shared, name: "currency-rates", kind: "source" },
    { ...shared, name: "totals", kind: "operator" },
    { ...shared, name: "daily-report", kind: "sink" },
  );
  return { processors, edges };
}

/** The processors and edges of a made graph, as a node describes them. @param {any} graph */
export function dag({ processors, edges }) {
  const [like] = answer("Dag").edges;
  return {
    processors: processors.map((/** @type {any} */ it, /** @type {number} */ id) => ({
      id,
      name: it.name,
      kind: it.kind,
      parallelism: it.parallelism,
      operators: it.operators?.split(" > ") ?? [it.name],
    })),
    edges: edges.map((/** @type {number[]} */ [from, to]) => ({ ...like, from, to })),
  };
}

/**
 * What an app's master reports `seconds` after the start, without the tasks.
 * @param {any} graph
 * @param {number} seconds
 */
function report({ processors }, seconds) {
  const of = answer("AppDetail").live;
  const committed = 812 + Math.floor(seconds / 2);
  of.committed = committed;
  of.open = { epoch: committed + 1, age_seconds: seconds % 2, waiting: ["p2[3]", "p2[5]"] };
  of.epochs = Array.from({ length: 60 }, (_, at) => ({
    epoch: committed - 59 + at,
    duration_seconds: 0.6 + 0.3 * Math.abs(Math.sin((committed + at) * 1.7)),
    bytes: 1_700_000 + ((committed + at) % 7) * 40_000,
  }));
  of.processors = processors.map((/** @type {any} */ it, /** @type {number} */ id) => ({
    id,
    name: it.name,
    parallelism: it.parallelism,
    kind: it.kind,
  }));
  of.records += Math.floor(21_040 * seconds);
  return of;
}

/**
 * The tasks of an app, or of one of its processors.
 * @param {any} graph @param {number} seconds @param {string | null} [processor]
 */
function tasksOf({ processors, edges }, seconds, processor) {
  const task = answer("TaskInfo");
  const from = new Set(edges.map((/** @type {number[]} */ it) => it[0]));
  return processors.flatMap((/** @type {any} */ it, /** @type {number} */ id) => {
    if (processor !== undefined && processor !== it.name) return [];
    return Array.from({ length: it.parallelism }, (_, index) => {
      const records = Math.floor((it.rate / it.parallelism) * (1000 + seconds));
      return {
        ...task,
        task: `p${id}[${index}]`,
        processor: it.name,
        index,
        executor: 1 + (index % 3),
        records_in: records,
        records_out: from.has(id) ? records : 0,
        blocked_seconds: it.blocked * (1000 + seconds),
        queue_bytes: it.queue ?? 0,
        credit_bytes: it.blocked > 0 ? 0 : 262_144,
        is_source: it.kind === "source",
        state_bytes: it.name === "sessions" ? 61_000_000 + index * 400_000 : 0,
        quarantined: it.name === "parse" && index === 2 ? 3 : 0,
      };
    });
  });
}

/** @param {any} graph @param {number} seconds */
function live(graph, seconds) {
  const tasks = tasksOf(graph, seconds);
  const names = tasks.map((/** @type {any} */ it) => it.task);
  const regions = [{ tasks: names, state: "running", failures: 0 }];
  return { ...report(graph, seconds), tasks, regions };
}

/**
 * The same in a size that does not depend on the tasks.
 * @param {any} graph @param {number} seconds @param {string | null} processor
 */
function view(graph, seconds, processor) {
  const all = report(graph, seconds);
  const now = Date.now() / 1000;
  const {
    min_clock,
    processors: [like],
  } = answer("AppView");
  return {
    ...answer("AppView"),
    ...all,
    at: now,
    regions: [],
    min_clock: { ...min_clock, event_time_us: Math.round((now - 5.5) * 1e6) },
    links: undefined,
    records_per_second: 21_040 + 900 * Math.sin(seconds),
    epochs: all.epochs.map((/** @type {any} */ it, /** @type {number} */ at) => ({
      ...it,
      committed_at: now - 1 - all.epochs.length + at,
    })),
    tasks: tasksOf(graph, seconds, processor),
    processors: graph.processors.map((/** @type {any} */ it, /** @type {number} */ id) => ({
      ...like,
      id,
      name: it.name,
      kind: it.kind,
      parallelism: it.parallelism,
      tasks: it.parallelism,
      records_in_per_second: it.rate * (1 + 0.02 * Math.sin(seconds + id)),
      records_out_per_second:
        it.kind === "sink" ? 0 : it.rate * (1 + 0.02 * Math.sin(seconds + id)),
      blocked: it.blocked * 0.8,
      blocked_most: it.blocked,
      queue_bytes: (it.queue ?? 0) * it.parallelism,
      queue_most_bytes: it.queue ?? 0,
      watermark_us: (now - 4 - (it.blocked > 0 ? 0 : 1.5)) * 1e6,
      state_bytes: it.name === "sessions" ? 489_000_000 : 0,
      quarantined: it.name === "parse" ? 3 : 0,
      output_age_seconds: 0,
    })),
  };
}

/** The points of a history, in seconds before now: one each 15 s, and at last one a second. */
const POINTS = Array.from({ length: 600 }, (_, at) =>
  at < 480 ? 120 + (480 - at) * 15 : 600 - at,
);

/** Two hours in which an executor was lost for a while. @param {string | null} processor */
function history(processor) {
  const now = Math.floor(Date.now() / 1000);
  /** @type {(of: (before: number) => number) => (number | null)[]} */
  const each = (of) => POINTS.map((it) => (it > 2600 && it < 2700 ? null : of(it)));
  const slow = (/** @type {number} */ it) => (it < 420 ? 1 : 0);
  const wave = (/** @type {number} */ it) => Math.sin(it / 900) + 0.2 * Math.sin(it * 1.7);
  return {
    ...answer("AppHistory"),
    processor,
    at: POINTS.map((it) => now - it),
    records_in_per_second: each((it) => 26_000 + 2500 * wave(it) - 4500 * slow(it)),
    records_out_per_second: each((it) => 1100 + 90 * wave(it) - 200 * slow(it)),
    bytes_in_per_second: each((it) => 3_100_000 + 250_000 * wave(it) - 600_000 * slow(it)),
    blocked_most: each((it) => (slow(it) ? 0.82 + 0.03 * wave(it) : 0.04 + 0.03 * wave(it + 9))),
    queue_bytes: each((it) => (slow(it) ? 1_572_864 : 60_000 + 30_000 * wave(it))),
    state_bytes: each((it) => 489_000_000 - it * 9000),
    clock_lag_seconds: each((it) => 3.5 + wave(it) + (slow(it) ? (420 - it) / 12 : 0)),
    latency_p99_seconds: each((it) => (slow(it) ? 0.9 : 0.04) * (1 + 0.2 * wave(it))),
  };
}

function incidents() {
  const now = Date.now() / 1000;
  const of = answer("Incidents");
  const [exit, action] = of.incidents;
  of.incidents = [
    { ...action, at: now - 1500, text: "savepoint before-upgrade was taken" },
    {
      ...exit,
      at: now - 2640,
      kind: "roll_back",
      process: null,
      text: "8 tasks continue from epoch 640",
    },
    { ...exit, at: now - 2650 },
    {
      ...exit,
      at: now - 4000,
      kind: "leader",
      app: null,
      process: null,
      text: "its master became the leader in term 7",
    },
  ];
  return of;
}

/** The job of the running app, which has one more sink with `--scores`. @param {string} body */
function describe(body) {
  const of = answer("JobDescription");
  const given = /** @type {string[]} */ (JSON.parse(body).arguments ?? []);
  const [, text] = of.options;
  const flag = of.options.find((/** @type {any} */ it) => !it.takes_value);
  const processors = [...CLICKS.processors];
  const edges = [...CLICKS.edges];
  if (given.includes("--scores")) {
    edges.push([3, processors.length]);
    const scores = { name: "scores", kind: "sink", parallelism: 2, rate: 0, blocked: 0 };
    processors.push(scores);
  }
  return {
    ...of,
    name: "web-clicks",
    options: [
      { ...text, option: "--topic", name: "TOPIC", help: "Topic of the clicks", default: [] },
      text,
      { ...flag, option: "--scores", help: "Also write a score for each session" },
      ...of.options.filter((/** @type {any} */ it) => it.runtime),
    ],
    arguments: given,
    graph: { ...of.graph, ...dag({ processors, edges }) },
  };
}

/** A time in the past, in seconds since 1970. @param {number} hours */
const before = (hours) => Math.round(Date.now() / 1000 - hours * 3600);

/** @param {any} change */
const summary = (change) => ({
  ...answer("AppSummary"),
  submitted_at: before(3),
  ...change,
});

const ENDED = ["finished", "stopped", "killed", "failed"];

export class MadeCluster {
  constructor() {
    this.cluster = answer("ClusterInfo");
    const node = answer("NodeEntry");
    this.nodes = [1, 2, 3].map((it) => ({
      ...node,
      node: `100${it}`,
      listen: `10.0.0.${it}:7400`,
      http: `10.0.0.${it}:7480`,
      leads: it === 1,
      load: 0.2 * it,
      worker: { ...node.worker, node: `100${it}`, address: `10.0.0.${it}:7400` },
    }));
    this.apps = [
      summary({}),
      summary({
        app: 11,
        name: "invoices",
        committed: 20_411,
        executors: 2,
        executors_running: 2,
        restarts: 0,
      }),
      summary({
        app: 9,
        name: "nightly-report",
        state: "finished",
        committed: 44,
        executors_running: 0,
        ended_at: before(2),
      }),
    ];
    /** Graphs of apps; the others have that of the first app. @type {Record<string, any>} */
    this.graphs = {};
    this.apps.forEach((it, at) => {
      if (it.state !== "running") return;
      const figures = { records_per_second: 21_040 + 67_800 * at, clock_lag_seconds: 4 - 3 * at };
      Object.assign(it, figures, { epoch_age_seconds: 1, quarantined: at === 0 ? 3 : 0 });
    });
    /**
     * Replaces answers: `GET apps/12` to a body, to `{problem, status}`, or to the `{location}` to
     * which a proxy leads. @type {Record<string, any>}
     */
    this.answers = {};
    /** True for a job in one process, which serves its own pages. */
    this.isJob = false;
    /** @type {{node: string, reason: string}[]} */
    this.shunned = [];
    /** Why the cluster is not ready. */
    this.waits = "";
    this.began = Date.now();
  }

  /** Slots and nodes in trouble, for pictures and tests. */
  withTrouble() {
    this.apps.unshift(
      summary({
        app: 14,
        name: "fraud-scores",
        state: "failed",
        committed: 96,
        executors_running: 0,
        restarts: 10,
        reason: "executor 2 has exited 10 times: the model file /models/v7 is missing",
      }),
      summary({
        app: 15,
        name: "archive",
        state: "waiting",
        committed: 0,
        executors: 12,
        executors_running: 0,
        restarts: 0,
        reason: "12 executors need 12 slots, and 11 are free: add a node, or stop an app",
      }),
    );
    this.nodes[2].suspected = true;
    this.nodes[2].worker.alive = false;
    this.nodes[1].worker.drains = true;
    return this;
  }

  /** @param {string} app */
  graph(app) {
    return this.graphs[app] ?? CLICKS;
  }

  /** @param {string} app its number or its name */
  find(app) {
    return this.apps.find((it) => String(it.app) === app || it.name === app);
  }

  /** @param {string} app */
  detail(app) {
    const found = this.find(app);
    if (!found) return null;
    const seconds = (Date.now() - this.began) / 1000;
    const ended = ENDED.includes(found.state);
    const waits = found.state === "waiting";
    return {
      ...answer("AppDetail"),
      summary: found,
      live: ended || waits ? null : live(this.graph(app), seconds),
      live_missing: ended ? "the app has ended" : waits ? "no app master runs yet" : null,
      processes: ended || waits ? [] : answer("AppDetail").processes,
    };
  }

  /** @param {number} app */
  versions(app) {
    const now = answer("VersionInfo");
    const before = {
      ...now,
      app: app - 2,
      state: "stopped",
      committed: 640,
      arguments: ["--topic", "clicks"],
    };
    const reason = "executor 1 has exited 3 times: `count` keeps `Total`, and this job reads `Sum`";
    const failed = { ...before, app: app - 1, state: "failed", reason, worked: false };
    return [before, { ...failed, binary: "1b4f0e98" + now.binary.slice(8) }, { ...now, app }];
  }

  /**
   * The answer of an endpoint; undefined if there is none.
   * @param {string} method @param {string} path @param {URLSearchParams} [query]
   * @param {string} [body]
   * @returns {any}
   */
  at(method, path, query = new URLSearchParams(), body = "") {
    const [, app = "", what = ""] = /^apps\/([^/]+)\/?(.*)$/.exec(path) ?? [];
    const found = this.find(app);
    // True if its app master reports. To make a whole report takes long for a large app.
    const isLive = found !== undefined && ![...ENDED, "waiting"].includes(found.state);
    if (method === "GET" && path === "incidents") return incidents();
    if (method === "GET" && path === "autoscaling") return { nodes_wanted: 3, apps: [] };
    if (method === "GET" && path === "shunned") return this.shunned;
    if (method === "GET" && /^nodes\/\w+\/processes$/.test(path)) {
      const of = answer("NodeProcesses");
      const seconds = (Date.now() - this.began) / 1000;
      of.at = Date.now() / 1000;
      for (const it of of.processes)
        it.cpu_seconds += seconds * (it.executor === null ? 0.02 : 1.7);
      return of;
    }
    if (method === "POST" && path === "binaries") return answer("Uploaded");
    if (method === "POST" && /^binaries\/\w+\/describe$/.test(path)) {
      const isOwn = path.includes(answer("VersionInfo").binary);
      return isOwn ? describe(body) : answer("JobDescription");
    }
    if (method === "GET" && found && what === "quarantine") {
      const groups = [
        { id: "0f", operator: "parse", error: "expected value at line 1 column 9", records: 2 },
        { id: "1f", operator: "geo-lookup", error: "300.1.1.1 is not an address", records: 1 },
      ];
      return { ...answer("QuarantineSummary"), groups };
    }
    if (method === "POST" && /^quarantine\/groups\/\w+\/replay$/.test(what))
      return answer("QuarantineReplayed");
    if (method === "POST" && /^quarantine\/groups\/\w+\/drop$/.test(what))
      return { records: 2, objects: 1, cut: false, reasons: { "their task has ended": 1 } };
    if (method === "GET" && found && what === "versions") return this.versions(Number(app));
    if (method === "POST" && /^(update|rollback|scale)$/.test(what)) return answer("Submitted");
    if (method === "POST" && what.endsWith("/preview")) return answer("ChangePreview");
    if (method === "GET" && isLive && what === "why") {
      const now = Math.floor(Date.now() / 1000);
      const of = answer("AppWhy");
      of.text = "nothing waits: the next result is that of sessions for the window that ends next";
      Object.assign(of.windows[0], { end_us: (now + 9) * 1e6, since: now - 4 });
      return of;
    }
    if (method === "GET" && found && what === "history") return history(query.get("processor"));
    if (method === "GET" && isLive && what === "view") {
      return view(this.graph(app), (Date.now() - this.began) / 1000, query.get("tasks"));
    }
    if (method === "GET") {
      if (path === "whoami") return answer("Whoami");
      if (path === "version") return { version: "0.3.0", kind: this.isJob ? "job" : undefined };
      if (path === "cluster") return this.cluster;
      if (path === "nodes") return this.nodes;
      if (path === "apps") return this.apps;
      if (app && what === "") return this.detail(app) ?? undefined;
      if (what === "live") return this.detail(app)?.live ?? undefined;
      if (what === "dag")
        return { ...answer("Dag"), ...dag(this.graph(app)), output: { visits: "/data/visits" } };
      if (what === "savepoints") return [answer("SavepointInfo")];
      if (what === "logs") return answer("Logs");
      return undefined;
    }
    if (what === "restart" || path === "apps") return answer("Submitted");
    if (method === "PUT" && path.startsWith("binaries/")) return answer("Done");
    if (what === "savepoints") return answer("SavepointTaken");
    if (what === "quarantine/replay") return answer("QuarantineReplayed");
    if (what === "quarantine/drop") return answer("QuarantineDropped");
    if (
      method === "DELETE" ||
      path === "voters" ||
      what === "stop" ||
      /^nodes\/\d+\/(un)?drain$/.test(path)
    )
      return answer("Done");
    return undefined;
  }
}

/** 1,003 apps, of which one has 500 processors with 20 tasks each. */
export function crowded() {
  const cluster = new MadeCluster();
  const [first] = cluster.apps;
  for (let app = 100; app < 1100; app++) cluster.apps.push({ ...first, app, name: `app-${app}` });
  const graph = largeGraph(500);
  cluster.graphs[first.app] = {
    ...graph,
    processors: graph.processors.map((it) => ({ ...it, parallelism: 20 })),
  };
  return cluster;
}
