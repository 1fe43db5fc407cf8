/** Tests of the modules that need no browser. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { Script } from "node:vm";

import { find } from "../base/apps.js";
import { read, write } from "../base/arguments.js";
import { reader } from "../base/events.js";
import { bytes, count, rate, seconds } from "../base/format.js";
import { clip, visible, withoutTerminalCodes } from "../base/text.js";
import { compare } from "../graph/diff.js";
import { judge } from "../graph/cause.js";
import { explain } from "../graph/explain.js";
import { Looks } from "../graph/figures.js";
import { uses } from "../pages/node.js";
import { lag } from "../pages/tasks.js";
import { ceiling } from "../parts/chart.js";
import { clusterAt } from "../parts/command.js";
import { strip } from "../parts/strip.js";
import { typesOf } from "./api-types.js";
import { answer, dag, MadeCluster } from "./cluster.js";
import { joined } from "./joined.js";

/** @param {import("../graph/explain.js").Sentence} sentence */
const asText = ({ text }) => text.map((it) => (typeof it === "string" ? it : it.name)).join("");

/** The report of a made app. @param {(view: any) => void} [change] */
function watched(change = () => {}) {
  const cluster = new MadeCluster();
  const view = cluster.at("GET", "apps/12/view");
  change(view);
  const judged = judge(view.processors, dag(cluster.graph("12")).edges);
  return { view, judged, sentences: explain(view, judged).map(asText) };
}

test("the cause is the processor behind those that are held back", () => {
  const { judged, sentences } = watched();
  assert.deepEqual(
    [...judged.states.values()],
    ["victim", "victim", "cause", "runs", "runs", "runs", "runs"],
  );
  assert.match(
    sentences[0],
    /^geo-lookup holds parse back: parse waits for it 8[345]\D*% of the time\.$/,
  );
});

test("of several causes, the one that holds others back most is named first", () => {
  const { view } = watched();
  const [like] = view.processors;
  const shares = [0.2, 0, 0.9, 0, 0.5, 0];
  view.processors = shares.map((blocked_most, id) => ({
    ...like,
    id,
    name: `p${id}`,
    blocked_most,
    skew: null,
  }));
  const edges = [0, 2, 4].map((from) => ({ from, to: from + 1, partitioner: "", record: "" }));
  const sentences = explain(view, judge(view.processors, edges)).map(asText);
  assert.deepEqual(
    sentences.slice(0, 3).map((it) => it.slice(0, 14)),
    ["p3 holds p2 ba", "p5 holds p4 ba", "p1 holds p0 ba"],
  );
});

test("a processor that may only wait for its slowest input is named after that", () => {
  const { view } = watched();
  const [like] = view.processors;
  // Clicks are parsed slowly, and then joined with prices.
  const shares = { clicks: 0.9, parse: 0, prices: 0.95, join: 0 };
  view.processors = Object.entries(shares).map(([name, blocked_most], id) => ({
    ...like,
    id,
    name,
    blocked_most,
    skew: null,
  }));
  const edges = [
    [0, 1],
    [1, 3],
    [2, 3],
  ].map(([from, to]) => ({ from, to, partitioner: "", record: "" }));
  const sentences = explain(view, judge(view.processors, edges)).map(asText);
  assert.match(sentences[0], /^parse holds clicks back: /);
  assert.match(sentences[1], /^join holds prices .* If join is not busy, it waits for parse:/);
});

test("while the graph is not known, no processor is the cause", () => {
  const { view } = watched();
  assert(![...judge(view.processors, []).states.values()].includes("cause"));
});

test("a sink that is blocked waits for what it writes to", () => {
  const { sentences } = watched((view) => {
    for (const it of view.processors) {
      const blocked = it.name === "visits" ? 0.5 : 0;
      Object.assign(it, { blocked, blocked_most: blocked, queue_bytes: 0, queue_most_bytes: 0 });
    }
  });
  assert.match(sentences[0], /^visits waits 50\D*% of the time for what it writes to\.$/);
});

test("rates do not jump when counters begin again", () => {
  const task = answer("TaskInfo");
  const looks = new Looks();
  looks.add([task], "1", 0);
  looks.add([{ ...task, records_in: task.records_in + 100 }], "2", 10_000);
  assert.equal(looks.of(task.task).in, null);
});

test("what happened in a long pause is not shown as what happens now", () => {
  const task = answer("TaskInfo");
  const looks = new Looks();
  for (const seconds of [0, 2, 3600, 3602]) {
    looks.add([{ ...task, records_in: 100 * seconds }], "1", 1000 * seconds);
    const isKnown = seconds === 2 || seconds === 3602;
    assert.equal(looks.of(task.task).in, isKnown ? 100 : null, `after ${seconds} s`);
  }
  const processes = answer("NodeProcesses");
  const cores = (/** @type {number} */ seconds) => {
    const later = { ...processes, at: processes.at + seconds };
    return uses(processes, later).get("12 1")?.cores;
  };
  assert.deepEqual([cores(5), cores(3600)], [0, null]);
});

test("an epoch that takes too long names the tasks that it waits for", () => {
  const { sentences } = watched((view) => {
    view.open = { epoch: 900, age_seconds: 60, waiting: ["p3[1]", "p3[2]", "p5[0]", "p5[1]"] };
  });
  assert(
    sentences.includes(
      "Epoch 900 is 60\u202fs old and waits for sessions 1, sessions 2, visits 0 and 1 more task.",
    ),
    sentences.join("\n"),
  );
});

test("uneven work is put down to partitions at a source, and to the input elsewhere", () => {
  const { sentences } = watched((view) => {
    for (const it of view.processors) {
      const isUneven = it.name === "clicks" || it.name === "sessions";
      Object.assign(it, { blocked_most: 0, lasting_skew: isUneven ? it.parallelism : 1 });
    }
  });
  const uneven = sentences.filter((it) => it.startsWith("One task of "));
  assert.deepEqual(uneven, [
    "One task of clicks reads 4.0 times as much as the mean: " +
      "its partitions are uneven, or fewer than its tasks.",
    "One task of sessions gets 8.0 times as much as the mean: its input is uneven.",
  ]);
});

test("of the figures of a source, only its lag counts as unread records", () => {
  const figure = (/** @type {string} */ name, /** @type {number} */ value) => ({
    name,
    of: "clicks#0",
    value,
  });
  const silent = figure("silent_since_timestamp_seconds", 1_790_000_000);
  assert.equal(lag({ connector: [figure("lag_records", 7), silent] }), 7);
  assert.equal(lag({ connector: [silent] }), null);
  assert.equal(lag({}), null);
});

test("quarantined records and doubles are counted, and not called open", () => {
  const { sentences } = watched((view) => {
    view.quarantined = 3;
    view.audit.duplicates = 2;
  });
  assert.deepEqual(sentences.slice(-2), [
    "3 records have been quarantined so far.",
    "2 messages between processes were sent twice and dropped: no record counts twice.",
  ]);
});

test("a silent partition for which windows wait is named", () => {
  const { view, judged } = watched();
  const clock = { task: "p0[0]", processor: "clicks", event_time_us: 0, source: "clicks" };
  view.min_clock = { ...clock, partition: "clicks#4", since_seconds: 40 };
  const said = () => explain(view, judged).map(asText);
  const sentence =
    "Event time waits for partition clicks#4 of clicks, which has been silent for 40\u202fs. " +
    "Open windows wait with it.";
  assert(said().includes(sentence), said().join("\n"));
  const isSaid = () => said().some((it) => it.startsWith("Event time waits"));
  // A source that is held back does not read, so its partitions can have records.
  view.processors[0].blocked_most = 1;
  assert(!isSaid());
  Object.assign(view.processors[0], { blocked_most: 0, down: 4 });
  assert(!isSaid());
  Object.assign(view.processors[0], { down: 0 });
  assert(isSaid());
  view.min_clock = { ...clock, partition: "clicks#4", since_seconds: 4 };
  assert(!isSaid());
});

test("the scale of a chart ends at a round number", () => {
  assert.deepEqual(
    [0, 0.65, 1, 3, 999, 1000, 12_034].map((it) => ceiling(it, 1000)),
    [1, 1, 1, 5, 1000, 1000, 20_000],
  );
  assert.equal(ceiling(1_572_864, 1024), 2 * 1024 * 1024);
  // Its text must be exact, too: 200 seconds would be called 3 minutes.
  assert.deepEqual(
    [0.03, 62, 130, 4000, 100_000, 200_000].map((it) => seconds(ceiling(it, 60))),
    ["50 ms", "100 s", "5 min", "2 h", "2 days", "5 days"].map((it) => it.replace(" ", "\u202f")),
  );
});

test("an app is found by its number, and by its name if it runs", () => {
  const apps = /** @type {any} */ ([
    { app: 3, name: "words", state: "running" },
    { app: 5, name: "words", state: "failed" },
    { app: 6, name: "7", state: "running" },
  ]);
  assert.deepEqual(
    ["words", "5", "7", "none"].map((it) => find(apps, it)?.app),
    [3, 5, undefined, undefined],
  );
});

test("the fields of a form stand for arguments, and the other way round", () => {
  const { options } = answer("JobDescription");
  const values = { PATH: "a.txt 'b c.txt'", "--format": "csv", "--ignore-case": "yes" };
  const given = write(options, values, "--trace=x");
  assert.deepEqual(given, ["--format=csv", "--ignore-case", "--trace=x", "a.txt", "b c.txt"]);
  assert.deepEqual(read(options, given), { values, other: "--trace=x", isSure: true });
  assert(!read(options, ["--trace", "x"]).isSure, "x could be a path or belong to --trace");
  const other = read(options, ["--out", "/data/my counts", "--", "-a"]);
  assert.deepEqual(other.values, { PATH: "-a", "--out": "/data/my counts" });
  assert.deepEqual(write(options, other.values, ""), ["--out=/data/my counts", "--", "-a"]);
  assert.throws(() => write(options, { PATH: "'a" }, ""), /' is missing/);
});

test("a new version of a graph is compared by the names of its processors", () => {
  /** @param {[string, number][]} of @param {number[][]} edges */
  const graph = (of, edges) => ({
    processors: of.map(([name, parallelism], id) => ({
      id,
      name,
      parallelism,
      kind: "operator",
      operators: "",
    })),
    edges: edges.map(([from, to]) => ({ from, to, partitioner: "hash", record: "Click" })),
  });
  const before = graph(
    [
      ["in", 1],
      ["parse", 4],
      ["debug", 1],
    ],
    [
      [0, 1],
      [1, 2],
    ],
  );
  const after = graph(
    [
      ["in", 1],
      ["alerts", 2],
      ["parse", 8],
    ],
    [
      [0, 2],
      [2, 1],
    ],
  );
  const { boxes, streams, changes } = compare(before, after);
  assert.deepEqual(
    boxes.map((it) => `${it.title}: ${it.status}`),
    ["in: unchanged", "alerts: + new", "parse: ~ 4 \u2192 8 tasks", "debug: \u2212 removed"],
  );
  assert.deepEqual(
    streams.map((it) => [it.from, it.to, it.style]),
    [
      [0, 2, ""],
      [2, 1, "added"],
      [2, 3, "removed"],
    ],
  );
  assert.equal(changes.length, 5);
});

test("a command names the node with its scheme and its folder", () => {
  assert.equal(clusterAt("https://node1:7480/#/apps/12?text=a/b"), "https://node1:7480");
  assert.equal(clusterAt("https://example.org/gear/"), "https://example.org/gear");
  assert.equal(clusterAt("http://127.0.0.1:7480/"), "http://127.0.0.1:7480");
});

test("events are read from any chunks", () => {
  const text = ': alive\n\ndata: {"a":1}\n\ndata: one\r\ndata: two\r\n\r\ndata: cut';
  for (const size of [1, 3, 1000]) {
    /** @type {string[]} */
    const heard = [];
    const take = reader((data) => heard.push(data));
    for (let at = 0; at < text.length; at += size) take(text.slice(at, at + size));
    assert.deepEqual(heard, ['{"a":1}', "one\ntwo"]);
  }
});

test("the cells of a row that have the same style are the dashes of one line", () => {
  const styles = Array.from({ length: 152 }, (_, at) => (at === 150 ? "failed" : "runs"));
  const [, cells] = /** @type {any[]} */ (strip("152 tasks", styles, String, () => {}).children);
  assert.deepEqual(
    cells.children[0].map((/** @type {any} */ { props }) => [props.class, props.d]),
    [
      ["runs", "M0 4h998"],
      ["runs", "M0 14h498M510 14h8"],
      ["failed", "M500 14h8"],
    ],
  );
});

test("hidden characters become visible", () => {
  assert.equal(visible("a\u202eb\u0000\u001b[31m"), "a\u27e8U+202E\u27e9b\u2400\u241b[31m");
  assert.equal(
    visible("\u05e9\u05dc\u05d5\u05dd \u0939\u093f \u{1f469}\u200d\u{1f52c}"),
    "\u05e9\u05dc\u05d5\u05dd \u0939\u093f \u{1f469}\u200d\u{1f52c}",
  );
  assert.equal(withoutTerminalCodes("\u001b[1;33mWARN\u001b[0m x\u001b]0;title\u0007"), "WARN x");
  assert.equal(clip("ab\u{1f469}", 3), "ab");
});

test("the browser gets all modules as one script", () => {
  const script = joined();
  // This reads the script, and does not run it.
  assert(new Script(script));
  for (const it of ["base/view.js", "pages/app.js", "main.js"]) {
    assert.equal(script.split(`\n// ${it}\n`).length, 2, it);
  }
});

test("numbers have three digits and a unit", () => {
  const of = (/** @type {string} */ text) => text.replace("\u202f", " ");
  assert.deepEqual(
    [0, 999, 1000, 12_345, 999_999, 2.5e9].map((it) => of(count(it))),
    ["0", "999", "1.00 k", "12.3 k", "1.00 M", "2.50 G"],
  );
  assert.deepEqual(
    [0, 1023, 1024, 1_048_576].map((it) => of(bytes(it))),
    ["0 B", "1.00 KiB", "1.00 KiB", "1.00 MiB"],
  );
  assert.deepEqual(
    [0, 0.031, 0.9999, 2.25, 9.99, 90, 600, 90_000].map((it) => of(seconds(it))),
    ["0 s", "31 ms", "1.0 s", "2.3 s", "10 s", "90 s", "10 min", "25 h"],
  );
  assert.deepEqual([0, 0.01, 0.3, 0.97, 12.4].map(rate), ["0/s", "<0.1/s", "0.3/s", "1/s", "12/s"]);
});

test("the types of answers come from the OpenAPI document", async () => {
  const of = (/** @type {string} */ name) => ({ $ref: `#/components/schemas/${name}` });
  const answer = {
    content: { "application/json": { schema: { type: "array", items: of("App") } } },
  };
  const schemas = {
    App: {
      required: ["app", "state"],
      properties: {
        app: { type: "integer" },
        state: of("State"),
        worker: { oneOf: [of("Worker"), { type: "null" }] },
        rates: { type: "array", items: { type: ["number", "null"] } },
      },
    },
    State: { type: "string", enum: ["runs", "ended"] },
    Worker: { type: "object", additionalProperties: { type: "string" } },
    Request: { properties: { name: { type: "string" } } },
  };
  const paths = { "/apps": { get: { responses: { 200: answer, default: of("Request") } } } };
  const [, ...lines] = (await typesOf({ paths, components: { schemas } })).trim().split("\n");
  assert.deepEqual(lines, [
    "export type App = {",
    "  app: number;",
    "  state: State;",
    "  worker: Worker | null;",
    "  rates?: (number | null)[];",
    "};",
    'export type State = "runs" | "ended";',
    "export type Worker = Record<string, string>;",
  ]);
});
