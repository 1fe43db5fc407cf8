/** What an app or a processor did in the last two hours, also in earlier versions of the app. */

import { bytes, count, percent, rate, seconds } from "../base/format.js";
import { Poll } from "../base/poll.js";
import { keep, place } from "../base/route.js";
import { redraw, store } from "../base/store.js";
import { named, sentence, visible } from "../base/text.js";
import { h } from "../base/view.js";
import { bars, line } from "../parts/chart.js";
import { when } from "../parts/when.js";
import { Lineage } from "./lineage.js";

/** @typedef {import("../base/types.js").AppHistory} AppHistory */
/** @typedef {import("../base/view.js").Part} Part */
/** @typedef {import("../parts/chart.js").Mark} Mark */
/** @typedef {import("./lineage.js").Name} Name */
/**
 * `whole` is the title for an app, where that differs.
 * @typedef {{id: Name, title: string, whole?: string, format: (value: number | null) => string,
 *   unit?: number, top?: number}} Chart
 */

const EVERY_MS = 5000;
/** @type {Chart[]} */
const CHARTS = [
  { id: "executors", title: "Executors", format: count },
  { id: "records_in_per_second", title: "Records in", whole: "Records read", format: rate },
  { id: "records_out_per_second", title: "Records out", whole: "Records written", format: rate },
  { id: "blocked_most", title: "Held back, slowest task", format: percent, top: 1 },
  { id: "busy_most", title: "Busy", whole: "Busiest processor", format: percent, top: 1 },
  { id: "queue_bytes", title: "Queues", format: bytes, unit: 1024 },
  { id: "clock_lag_seconds", title: "Event time behind the clock", format: seconds, unit: 60 },
  { id: "latency_p99_seconds", title: "Latency of 99 %", format: seconds, unit: 60 },
  { id: "state_bytes", title: "State", format: bytes, unit: 1024 },
  {
    id: "bytes_in_per_second",
    title: "Data in",
    whole: "Data read",
    format: (value) => (value === null ? "\u2013" : `${bytes(value)}/s`),
    unit: 1024,
  },
];
/** How far the charts go back, in minutes. */
const SPANS = [
  { id: "2", title: "2 min" },
  { id: "", title: "15 min" },
  { id: "120", title: "2 h" },
];
const MINUTES = 15;
/** Changes of the app that are listed below the charts. */
const CHANGES_MAX = 5;

/** How long each epoch took. @param {import("../base/types.js").EpochInfo[]} epochs */
export const epochBars = (epochs) =>
  bars(
    "Duration of each epoch",
    epochs.map((it) => ({
      key: it.epoch,
      value: it.duration_seconds,
      text: `Epoch ${it.epoch}: ${seconds(it.duration_seconds)}, ${bytes(it.bytes)}`,
    })),
    seconds,
    60,
  );

/** What the last marks in the charts stand for. @param {Mark[]} marks */
function changes(marks) {
  if (marks.length === 0) return null;
  const item = (/** @type {Mark} */ it) =>
    h("li", null, when(it.at), ": ", h("bdi", null, it.text));
  return h("ul", { class: "marks" }, marks.slice(-CHANGES_MAX).map(item));
}

export class Charts {
  constructor() {
    /** @type {Poll<AppHistory> | null} */
    this.poll = null;
    /** @type {Lineage | null} */
    this.lineage = null;
    /** @type {{of: unknown[], answer: import("./lineage.js").Joined} | null} */
    this.marked = null;
    /** The time under the pointer, in seconds since 1970. @type {number | null} */
    this.cursor = null;
    /** Whether the person can choose how far the charts go back. */
    this.hasSpans = true;
    /** The charts that were drawn last, each with what it was made from. */
    this.drawn = /** @type {Map<string, {of: unknown[], part: Part}>} */ (new Map());
  }

  close() {
    this.poll?.close();
    this.lineage?.close();
  }

  /**
   * @param {import("./watch.js").Watch} watch @param {string | null} processor null for the app
   * @param {Name[]} [which] by default, all that have figures @param {Mark[]} [marks]
   */
  view(watch, processor, which, marks) {
    const query = processor === null ? "" : `?processor=${encodeURIComponent(processor)}`;
    const path = `${watch.path}/history${query}`;
    if (this.poll?.path !== path) {
      this.poll?.close();
      this.poll = new Poll(path, EVERY_MS);
    }
    const app = watch.summary?.app ?? watch.name;
    if (this.lineage?.app !== app || this.lineage.query !== query) {
      this.lineage?.close();
      this.lineage = new Lineage(app, query);
    }
    const { problem } = this.poll;
    const joined = this.poll.answer && this.lineage.before(this.poll.answer);
    const answer = joined && this.withDecisions(joined, watch.autoscaling?.decisions);
    if (!answer) return problem ? h("p", { class: "quiet" }, sentence(problem.message)) : null;
    const asked = this.hasSpans ? place().query.get("span") : null;
    const span = SPANS.find((it) => it.id === asked) ?? SPANS[1];
    const to = answer.at.at(-1) ?? Date.now() / 1000;
    // The lines of a young app would be squeezed against the right edge.
    const begun = Math.min(answer.at[0] ?? to, to - 60 * Number(SPANS[0].id));
    const from = Math.max(begun, to - 60 * Number(span.id || MINUTES));
    const shown = CHARTS.filter(({ id }) =>
      which ? which.includes(id) : answer.figures(id).some((it) => it !== null),
    ).filter(({ id }) => id !== "executors" || watch.autoscaling);
    return [
      this.hasSpans &&
        h(
          "div",
          { class: "charts-head" },
          h("h2", null, processor === null ? "The whole app" : named(processor, 80)),
          h(
            "div",
            { class: "spans", role: "group", "aria-label": "How far the charts go back" },
            SPANS.map((it) =>
              h(
                "button",
                {
                  key: it.id,
                  "aria-pressed": String(it === span),
                  onclick: () => keep("span", it.id),
                },
                it.title,
              ),
            ),
          ),
        ),
      h(
        "div",
        { class: this.poll.isOld ? "charts old" : "charts" },
        shown.map((it) => this.chart(it, processor === null, answer, { from, to }, marks)),
      ),
      changes(answer.marks.filter((it) => it.at >= from)),
    ];
  }

  /**
   * The history with a mark for each decision of the autoscaler.
   * @param {import("./lineage.js").Joined} joined @param {{at: number, text: string}[]} [decisions]
   */
  withDecisions(joined, decisions) {
    if (!decisions) return joined;
    if (this.marked?.of[0] !== joined || this.marked.of[1] !== decisions) {
      const own = decisions.map(({ at, text }) => ({ at, text: visible(text), style: "change" }));
      const marks = [...joined.marks, ...own].sort((one, other) => one.at - other.at);
      this.marked = { of: [joined, decisions], answer: { ...joined, marks } };
    }
    return this.marked.answer;
  }

  /**
   * @param {Chart} chart @param {boolean} isWhole @param {import("./lineage.js").Joined} answer
   * @param {{from: number, to: number}} span @param {Mark[]} [marks]
   */
  chart({ id, title, whole, format, unit, top }, isWhole, answer, { from, to }, marks) {
    const { cursor } = this;
    const of = [answer, from, cursor, store.utc, marks];
    const known = this.drawn.get(id);
    if (known?.of.every((it, at) => it === of[at])) return known.part;
    const values = answer.figures(id);
    const part = line({
      title: (isWhole && whole) || title,
      points: answer.at.map((at, place) => ({ at, value: values[place] })),
      from,
      to,
      utc: store.utc,
      format,
      unit,
      top,
      marks: [...answer.marks, ...(marks ?? [])],
      cursor,
      point: (at) => this.point(at),
    });
    part.props.key = id;
    this.drawn.set(id, { of, part });
    return part;
  }

  /** All charts show the same moment. @param {number | null} at */
  point(at) {
    this.cursor = at;
    redraw();
  }
}
