/** The counters, gauges and histograms that the functions of a job record. */

import { hasEnded } from "../base/apps.js";
import { rate, several } from "../base/format.js";
import { Poll } from "../base/poll.js";
import { named, sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { asCommand } from "../parts/command.js";
import { Table } from "../parts/table.js";

/** @typedef {import("../base/types.js").AppMetrics} AppMetrics */
/** @typedef {import("../base/types.js").OwnMetric & {key: string, now: number | null}} Row */

const EVERY_MS = 2000;
/** Rates are those of this time. Tasks report once a second, so shorter ones would jump. */
const RATE_MS = 10_000;
const NUMBER = new Intl.NumberFormat("en", {
  maximumFractionDigits: 3,
  maximumSignificantDigits: 3,
  roundingPriority: "morePrecision",
});

/** @param {import("../base/types.js").OwnMetric} row */
const labelsOf = (row) =>
  Object.entries(row.labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(", ");

/**
 * A column that only histograms have.
 * @param {"mean" | "p50" | "p99"} id @param {string} title @param {string} help
 * @returns {import("../parts/table.js").Column<Row>}
 */
function ofHistogram(id, title, help) {
  const value = (/** @type {Row} */ row) => row[id] ?? null;
  const view = (/** @type {Row} */ row) => {
    const number = value(row);
    return number === null ? "" : NUMBER.format(number);
  };
  return { id, title, help, number: true, optional: true, value, view };
}

export class Metrics {
  constructor() {
    /** @type {Poll<AppMetrics> | null} */
    this.poll = null;
    /** The answer from which the rows were made. @type {AppMetrics | null} */
    this.seen = null;
    /** @type {Row[]} */
    this.rows = [];
    /** The values of earlier answers, oldest first. */
    this.earlier = /** @type {{at: number, values: Map<string, number>}[]} */ ([]);
    /** @type {Table<Row>} */
    this.table = new Table({
      name: "metrics",
      sort: "name",
      key: (row) => row.key,
      text: (row) => `${row.name} ${labelsOf(row)} ${row.processor}`,
      empty: h(
        "span",
        null,
        "The job has recorded no metrics of its own. Any of its functions can, as in ",
        h("code", null, 'counter("bad_lines").inc()'),
        ".",
      ),
      columns: [
        {
          id: "name",
          title: "Metric",
          narrow: true,
          value: (row) => row.name,
          view: (row) => named(row.name),
        },
        {
          id: "labels",
          title: "Labels",
          narrow: true,
          optional: true,
          value: (row) => labelsOf(row) || null,
          view: (row) => (labelsOf(row) ? named(labelsOf(row)) : ""),
        },
        {
          id: "processor",
          title: "Processor",
          value: (row) => row.processor,
          view: (row) => named(row.processor),
        },
        { id: "kind", title: "Kind", value: (row) => row.kind },
        {
          id: "value",
          title: "Value",
          number: true,
          narrow: true,
          value: (row) => row.value,
          view: (row) => NUMBER.format(row.value),
          help: "The sum of all tasks since they started; for a histogram, the number of values",
        },
        {
          id: "now",
          title: "Now",
          number: true,
          value: (row) => row.now,
          view: (row) => (row.now === null ? "" : rate(row.now)),
          help: "How fast the value has risen in the last ten seconds",
        },
        ofHistogram("mean", "Mean", "The mean of all values"),
        ofHistogram("p50", "Half up to", "The first bucket's bound that half of the values keep"),
        ofHistogram("p99", "99 % up to", "The first bucket's bound that 99 % of the values keep"),
      ],
    });
  }

  close() {
    this.poll?.close();
  }

  /** @param {AppMetrics} answer */
  take(answer) {
    const at = performance.now();
    while (this.earlier.length > 1 && at - this.earlier[1].at >= RATE_MS) this.earlier.shift();
    const [oldest] = this.earlier;
    this.seen = answer;
    this.rows = answer.series.map((it) => {
      const key = JSON.stringify([it.processor, it.name, it.labels]);
      const risen = it.value - (oldest?.values.get(key) ?? 0);
      // A value falls if its tasks have started again.
      const isKnown = oldest && it.kind !== "gauge" && risen >= 0;
      return { ...it, key, now: isKnown ? (risen * 1000) / (at - oldest.at) : null };
    });
    this.earlier.push({ at, values: new Map(this.rows.map((it) => [it.key, it.value])) });
  }

  /** @param {import("./app.js").Shown} shown */
  view({ app, summary }) {
    if (hasEnded(summary)) {
      this.close();
      return [
        h("p", { class: "quiet" }, "The metrics of a job are known only while it runs."),
        this.seen ? this.table.view(this.rows) : null,
      ];
    }
    this.poll ??= new Poll(`apps/${app}/metrics`, EVERY_MS);
    const { answer, problem } = this.poll;
    if (answer && answer !== this.seen) this.take(answer);
    return [
      problem ? h("p", { class: "problem", role: "alert" }, sentence(problem.message)) : null,
      answer?.refused
        ? h(
            "p",
            { class: "problem" },
            `Tasks have left out ${several(answer.refused, "value")}, for example because a ` +
              "label has too many values. The log of the job names the metric and the reason.",
          )
        : null,
      answer ? this.table.view(this.rows) : null,
      asCommand("GET", `apps/${app}/metrics`, null),
    ];
  }
}
