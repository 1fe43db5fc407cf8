/**
 * Measures the dashboard: `node/ui/tests/start measure.js FIGURE`
 *
 * | Figure | What it is |
 * |---|---|
 * | `paint` | time from opening a page until it shows its figures |
 * | `update` | work of the browser for each new picture of an open page |
 * | `memory` | what an open page keeps, over ten minutes or `measure.js memory MINUTES` |
 * | `cost` | processor time that an open page takes from a cluster |
 *
 * The first three show a made cluster with 1,003 apps, of which one has 500 processors and 10,000
 * tasks. The last one starts a real node and a job. It needs the folder of a release build:
 * `cargo build --release -p gear-node --features server --bin gear-node --example late_events` and
 * `GEAR_PROGRAMS=target/release`.
 */

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";

import { browser } from "./browser.js";
import { crowded } from "./cluster.js";
import { children, endNodes, gearNode, pause, PROGRAMS, startNodes } from "./nodes.js";
import { serve } from "./server.js";

/** @typedef {import("playwright-core").Browser} Browser */
/** @typedef {import("playwright-core").Page} Page */

/** `drawn` is there as soon as the page shows what it is for. */
const PAGES = [
  { name: "graph of 500 processors", at: "#/apps/12?show=all", drawn: ".graph .box" },
  { name: "table of 10,000 tasks", at: "#/apps/12/tasks?of=*", drawn: "tbody tr" },
  { name: "table of 1,003 apps", at: "#/apps", drawn: "tbody tr" },
];
/** How often a page is opened. */
const PAINTS = 7;
/** Seconds in which the updates of a page are measured. */
const UPDATES_SECONDS = 30;
/** Time in which a page or a node becomes calm after a change. */
const SETTLE_MS = 3000;
/** Pairs of windows, without a page and with one, and the length of a window. */
const COST_PAIRS = 12;
const WINDOW_MS = 10_000;
/** Records that the job reads in a second: so few that it never takes all cores. */
const RATE = 20_000;
/** An app that is not ready after this time does not run, and a page does not draw. */
const READY_MS = 60_000;
/** Units of a second in which Linux counts processor time. */
const TICKS = 100;

/** @param {string} line */
const print = (line) => void process.stdout.write(`${line}\n`);

/** @param {number[]} values */
function median(values) {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length / 2)];
}

/**
 * Runs in the page before its own modules. Notes when it shows what it is for, how often it draws,
 * and how long it was busy at a stretch.
 * @param {string} drawn
 */
function observe(drawn) {
  const seen = { at: 0, pictures: 0, longest: 0 };
  const frame = globalThis.requestAnimationFrame;
  const look = () => {
    const isThere = document.querySelector(drawn) !== null;
    // The next frame begins after the present one was painted.
    frame(isThere ? () => (seen.at = performance.now()) : look);
  };
  frame(look);
  new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) seen.longest = Math.max(seen.longest, duration);
  }).observe({ entryTypes: ["longtask"] });
  const requestAnimationFrame = (/** @type {FrameRequestCallback} */ draw) => {
    seen.pictures += 1;
    return frame(draw);
  };
  Object.assign(globalThis, { seen, requestAnimationFrame });
}

/** @param {Page} page @returns {Promise<{at: number, pictures: number, longest: number}>} */
const seen = (page) => page.evaluate("({ ...seen })");

/**
 * Opens a page in a browser that has stored nothing, and waits until it shows its figures.
 * @param {Browser} chromium @param {string} url @param {typeof PAGES[0]} of
 */
async function open(chromium, url, { at, drawn }) {
  const context = await chromium.newContext({ viewport: { width: 1440, height: 900 } });
  const page = await context.newPage();
  await page.addInitScript(observe, drawn);
  await page.goto(url + at);
  while ((await seen(page)).at === 0) await pause(100);
  return page;
}

/** @param {Browser} chromium */
async function paint(chromium) {
  const mock = await serve({ cluster: crowded() });
  for (const of of PAGES) {
    const times = [];
    for (let round = 0; round < PAINTS; round++) {
      const page = await open(chromium, mock.url, of);
      times.push((await seen(page)).at);
      await page.context().close();
    }
    const [usual, most] = [median(times), Math.max(...times)].map(Math.round);
    print(`${of.name}: first paint after ${usual} ms, at most ${most}; target 1,000`);
  }
  mock.close();
}

/** A function that asks the browser what it has used for a page. @param {Page} page */
async function usage(page) {
  const session = await page.context().newCDPSession(page);
  await session.send("Performance.enable");
  return async () => {
    const { metrics } = await session.send("Performance.getMetrics");
    return Object.fromEntries(metrics.map((it) => [it.name, it.value]));
  };
}

/** @param {Browser} chromium */
async function update(chromium) {
  const mock = await serve({ cluster: crowded() });
  for (const of of PAGES) {
    const page = await open(chromium, mock.url, of);
    const ask = await usage(page);
    await pause(SETTLE_MS);
    await page.evaluate("seen.longest = 0");
    const [before, first] = [await ask(), await seen(page)];
    for (let second = 0; second < UPDATES_SECONDS; second++) {
      mock.tell();
      await pause(1000);
    }
    const [after, last] = [await ask(), await seen(page)];
    const busy = 1000 * (after.TaskDuration - before.TaskDuration);
    const each = (busy / (last.pictures - first.pictures)).toFixed(1);
    // The browser reports only what takes 50 ms or more.
    const longest = last.longest ? `the longest task ${last.longest} ms` : "no task as long as 50";
    print(`${of.name}: ${each} ms an update, ${longest}; target 50`);
    await page.context().close();
  }
  mock.close();
}

/** @param {Browser} chromium @param {number} minutes */
async function memory(chromium, minutes) {
  const mock = await serve({ cluster: crowded() });
  const page = await open(chromium, mock.url, PAGES[0]);
  const ask = await usage(page);
  const session = await page.context().newCDPSession(page);
  const sizes = [];
  // In the first minute, the page fills what it keeps.
  for (let minute = 0; minute <= minutes; minute++) {
    for (let second = 0; second < 60; second++) {
      mock.tell();
      await pause(1000);
    }
    await session.send("HeapProfiler.collectGarbage");
    const { JSHeapUsedSize: heap, Nodes: elements } = await ask();
    sizes.push(heap);
    print(`minute ${minute}: ${(heap / 1e6).toFixed(1)} MB, ${elements} nodes in the document`);
  }
  const growth = (100 * (sizes[sizes.length - 1] / sizes[0] - 1)).toFixed(1);
  print(`memory grows by ${growth} % in ${minutes} minutes; target 0`);
  mock.close();
}

/** Processor time that processes have used, in seconds. @param {number[]} processes */
function used(processes) {
  return processes.reduce((sum, pid) => {
    const text = readFileSync(`/proc/${pid}/stat`, "utf8");
    // Before the last bracket is the name of the program, which can have spaces.
    const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
    return sum + (Number(fields[11]) + Number(fields[12])) / TICKS;
  }, 0);
}

/** Waits until the first app has committed some epochs. @param {string} url */
async function epochs(url) {
  const end = Date.now() + READY_MS;
  for (;;) {
    const { summary } = await (await fetch(`${url}api/v1/apps/1`)).json();
    if (summary?.committed > 2) return;
    if (Date.now() > end) throw new Error(`The job does not run: ${JSON.stringify(summary)}`);
    await pause(200);
  }
}

/** @param {Browser} chromium */
async function cost(chromium) {
  if (!PROGRAMS) throw new Error("Name the folder of the programs: GEAR_PROGRAMS=target/release");
  const folder = mkdtempSync(join(tmpdir(), "gear-dashboard-"));
  const { nodes, url } = await startNodes(folder, 1, { GEAR_NODE_INSECURE: "true" });
  try {
    const job = ["--readings", "1000000000", "--rate", String(RATE), "--out", join(folder, "out")];
    const submit = ["submit", "--executors", "1", `${PROGRAMS}/examples/late_events`, "--", ...job];
    await gearNode(submit, { GEAR_CLUSTER: url });
    await epochs(url);
    const processes = nodes.flatMap(({ pid = 0 }) => [pid, ...children(pid)]);
    const page = await chromium.newPage();
    const box = page.locator(".graph .box:not(.old *)").first();
    /** Cores that the cluster uses in one window. */
    const cores = async () => {
      await pause(SETTLE_MS);
      const [before, began] = [used(processes), performance.now()];
      await pause(WINDOW_MS);
      return (1000 * (used(processes) - before)) / (performance.now() - began);
    };
    /** @type {{closed: number, watched: number}[]} */
    const pairs = [];
    for (let pair = 0; pair < COST_PAIRS; pair++) {
      await page.goto("about:blank");
      const closed = await cores();
      await page.goto(`${url}#/apps/1`);
      // A page that shows only an error costs nothing, and would meet the target.
      await box.waitFor({ timeout: READY_MS });
      const watched = await cores();
      if (!(await box.isVisible())) throw new Error("The page has lost its graph or its node");
      pairs.push({ closed, watched });
      print(`${closed.toFixed(3)} cores without a page, ${watched.toFixed(3)} with one`);
    }
    const closed = median(pairs.map((it) => it.closed)).toFixed(3);
    const watched = median(pairs.map((it) => it.watched)).toFixed(3);
    const more = median(pairs.map((it) => it.watched - it.closed));
    const all = availableParallelism();
    const share = ((100 * more) / all).toFixed(2);
    print(`medians of ${COST_PAIRS} pairs: ${closed} cores without a page, ${watched} with one`);
    print(`an open page takes ${more.toFixed(3)} of ${all} cores: ${share} %; target 1`);
  } finally {
    await endNodes(nodes);
    rmSync(folder, { recursive: true, force: true });
  }
}

/** @type {Record<string, (chromium: Browser, minutes: number) => Promise<void>>} */
const FIGURES = { paint, update, memory, cost };
const [name = "", minutes = "10"] = process.argv.slice(2);
if (!Object.hasOwn(FIGURES, name)) {
  throw new Error(`Name a figure: ${Object.keys(FIGURES).join(", ")}`);
}
const chromium = await browser();
try {
  await FIGURES[name](chromium, Number(minutes));
} finally {
  await chromium.close();
}
