/** Looks at an app again and again, while its page is open and visible. */

import { find, hasEnded } from "../base/apps.js";
import { Poll } from "../base/poll.js";
import { get, problemOf } from "../base/rest.js";
import { noteRefusal, redraw, SIGNED_IN, store } from "../base/store.js";
import { graphOf } from "../graph/topology.js";
import { model } from "../graph/model.js";

/** @typedef {import("../base/types.js").AppSummary} AppSummary */
/** @typedef {import("../base/types.js").AppView} AppView */

/** Time between two looks. */
const LOOK_MS = 2000;
/** A look may take this share of the time, so that large apps are asked less often. */
const BUSY_SHARE = 0.2;
/** After an error, the next look comes later. */
const RETRY_MS = 4000;
/** Figures are old if a look is later than planned by this time, and by one pause. */
const LATE_MS = 10_000;
/** The first report and the graph of an app usually come within this time. */
const OPENING_MS = 1000;
/** An app master that has not reported for this time is silent. It usually reports each second. */
const SILENCE_MS = 10_000;
/** With these codes a node says that an app has no app master that could report. */
const NOT_RUNNING = new Set(["refused", "node_unreachable"]);
const ENDED = "the app has ended";

export class Watch {
  /** @param {string} name its number or its name */
  constructor(name) {
    this.name = name;
    /** The last report of an app master, also after its end. @type {AppView | null} */
    this.view = null;
    /** Why no app master reports at the moment; empty if one does. */
    this.missing = "";
    /** When the last report came, in milliseconds. */
    this.at = 0;
    /** True while the first report and the graph can still come soon. */
    this.isNew = true;
    /** When the next look must have succeeded, in milliseconds. */
    this.due = Infinity;
    /** @type {import("../base/rest.js").Problem | null} */
    this.problem = null;
    /** @type {Poll<import("../base/types.js").Autoscaling> | null} */
    this.scaling = null;
    /** @type {import("../graph/topology.js").Graph} */
    this.graph = { processors: [], edges: [] };
    /** @type {Record<string, string>} */
    this.output = {};
    /** True if the page was opened after the end of the app, and has asked for its last report. */
    this.hasAskedLast = false;
    /** The number of the app whose graph was asked for; 0 while that is not known. */
    this.described = 0;
    this.isDescribing = false;
    /** @type {{of: unknown[], model: import("../graph/model.js").Model} | null} */
    this.known = null;
    this.cancel = new AbortController();
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;
    this.wake = () => {
      if (!document.hidden && !this.busy) void this.look();
    };
    this.busy = false;
    document.addEventListener("visibilitychange", this.wake);
    const again = () => {
      if (this.problem?.code === "no_token") this.problem = null;
      this.wake();
    };
    addEventListener(SIGNED_IN, again, { signal: this.cancel.signal });
    setTimeout(() => {
      this.isNew = false;
      // What has waited for the later one of them is drawn without it.
      redraw();
    }, OPENING_MS);
    void this.look();
    void this.describe();
  }

  close() {
    this.cancel.abort();
    this.scaling?.close();
    clearTimeout(this.timer);
    document.removeEventListener("visibilitychange", this.wake);
  }

  /**
   * The path of the app. Its number means the same app to the page and to each node, as soon as it
   * is known. A name can mean the next version from one moment to the other.
   */
  get path() {
    return `apps/${this.summary?.app ?? encodeURIComponent(this.name)}`;
  }

  /** The app in short; null while it is not known. @returns {AppSummary | null} */
  get summary() {
    return store.apps && find(store.apps, this.name);
  }

  /** The range and the decisions of an app that scales itself. */
  get autoscaling() {
    const app = this.summary?.app;
    return this.scaling?.answer?.apps.find((it) => it.app === app);
  }

  /** True if the report is of this moment. */
  get isLive() {
    const { summary } = this;
    return this.view !== null && this.missing === "" && !(summary && hasEnded(summary));
  }

  /** True if the figures are not what is so now. */
  get isOld() {
    return this.problem !== null || (this.view !== null && !this.isLive) || this.isLate;
  }

  /** True if the looks have paused: the page was hidden, or the node does not answer. */
  get isLate() {
    return Date.now() > this.due;
  }

  /** True for a moment, until both the first report and the graph have come. */
  get isOpening() {
    if (!this.isNew) return false;
    const isReported = this.view !== null || this.missing !== "" || this.problem !== null;
    return !isReported || (this.isDescribing && this.graph.processors.length === 0);
  }

  /** The processors with their states, made once for each report. */
  get model() {
    const { summary, view, graph } = this;
    const ended = summary && hasEnded(summary);
    const idle = this.isLive ? null : ended ? "ended" : view ? "unknown" : "waits";
    const of = [graph, view, idle];
    if (!this.known || this.known.of.some((it, at) => it !== of[at])) {
      this.known = { of, model: model(graph, view, idle) };
    }
    return this.known.model;
  }

  async look() {
    clearTimeout(this.timer);
    if (document.hidden) return;
    this.busy = true;
    const began = performance.now();
    let wait = LOOK_MS;
    try {
      await this.report();
      wait = Math.max(wait, (performance.now() - began) / BUSY_SHARE);
      this.due = Date.now() + 2 * wait + LATE_MS;
    } catch (error) {
      if (this.cancel.signal.aborted) return;
      this.problem = noteRefusal(error);
      wait = RETRY_MS;
    }
    this.busy = false;
    this.timer = setTimeout(() => void this.look(), wait);
    redraw();
  }

  /** Asks the app master for its report. */
  async report() {
    const { summary } = this;
    const isOver = summary !== null && hasEnded(summary);
    // The process of a job ends with it, and a node remembers the last report for a while.
    if (isOver && (this.view || this.hasAskedLast || store.isJob)) return this.take(null, ENDED);
    this.hasAskedLast = isOver;
    try {
      /** @type {AppView} */
      const view = await get(`${this.path}/view`, this.cancel.signal);
      // By now, the name can mean another app.
      if (!summary || summary.app === this.summary?.app) this.take(view, isOver ? ENDED : "");
    } catch (error) {
      const problem = problemOf(error);
      if (NOT_RUNNING.has(problem.code)) this.take(null, isOver ? ENDED : problem.message);
      else throw problem;
    }
  }

  /** @param {AppView | null} view @param {string} missing */
  take(view, missing) {
    const now = Date.now();
    const app = this.summary?.app ?? 0;
    // Another app can get the name, for instance by an update. The figures are not its own.
    const isOther = this.described > 0 && app !== this.described;
    if (isOther) {
      this.view = null;
      this.hasAskedLast = false;
    }
    this.problem = null;
    this.missing = missing;
    // Processors can get other numbers of tasks while the app runs.
    const isScaled = view !== null && this.view !== null && tasksOf(view) !== tasksOf(this.view);
    if (view) {
      // A node repeats the last report of an app master that is silent.
      if (view.at !== this.view?.at) this.at = now;
      else if (now - this.at > SILENCE_MS) this.missing = "the app has reported nothing new";
      this.view = view;
    }
    this.described = app;
    if (app > 0 && !store.isJob) this.scaling ??= new Poll("autoscaling", 2 * LOOK_MS);
    if (isOther || isScaled || this.graph.processors.length === 0) void this.describe();
  }

  /** Reads the graph. */
  async describe() {
    if (this.isDescribing) return;
    this.isDescribing = true;
    try {
      /** @type {import("../base/types.js").Dag} */
      const dag = await get(`${this.path}/dag`, this.cancel.signal);
      this.graph = graphOf(dag);
      this.output = dag.output;
    } catch (error) {
      if (this.cancel.signal.aborted) return;
      // The processors are known without the graph; the next look asks again.
      noteRefusal(error);
    }
    this.isDescribing = false;
    redraw();
  }
}

/** The number of tasks of each processor. @param {AppView} view */
function tasksOf(view) {
  return view.processors.map((it) => it.parallelism).join();
}
