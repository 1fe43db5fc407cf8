/** The event time of an app: how far it is behind the clock, and what holds it back. */

import { ago, count, inZone, seconds, several } from "../base/format.js";
import { Poll } from "../base/poll.js";
import { link } from "../base/route.js";
import { store } from "../base/store.js";
import { clip, named, sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { asCommand } from "../parts/command.js";
import { sign } from "../parts/signs.js";
import { Table } from "../parts/table.js";
import { date } from "../parts/when.js";
import { Charts } from "./charts.js";

/** @typedef {import("../base/types.js").ClockHolder} ClockHolder */
/** @typedef {import("../base/types.js").OpenWindow} OpenWindow */
/** @typedef {import("../graph/boxes.js").Row} Row */

const EVERY_MS = 5000;

/** What a window waits for. @type {Record<string, string>} */
const HELD = {
  partition: "a later record of ",
  idle: "a later record of any partition of ",
  processing: "records that are being processed, of ",
  answer: "an answer of the server of ",
  clock: "the clock of ",
  no_watermarks: "the end of ",
};

/** The processor that holds event time back. @param {ClockHolder} clock */
const holder = ({ source, partition, processor }) => (partition && source) || processor;
/** @param {ClockHolder} clock */
const followsClock = ({ source, partition }) => Boolean(source) && !partition;

export class Time {
  constructor() {
    this.charts = new Charts();
    /** @type {Poll<import("../base/types.js").AppWhy> | null} */
    this.poll = null;
    /** When the app master has reported, by the clock of its node. */
    this.reported = 0;
    /** The processor that holds event time. */
    this.holds = "";
    /** @type {Table<OpenWindow>} */
    this.windows = new Table({
      name: "windows",
      sort: "end",
      key: (row) => row.task,
      empty: "No window is open.",
      step: 10,
      columns: [
        {
          id: "processor",
          title: "Open window of",
          narrow: true,
          value: (row) => clip(row.processor, 500),
          view: (row) => named(row.processor, 60),
        },
        {
          id: "end",
          title: "Until",
          narrow: true,
          value: (row) => row.end_us,
          view: (row) => date(row.end_us),
        },
        {
          id: "keys",
          title: "Keys",
          number: true,
          value: (row) => row.keys,
          view: (row) => count(row.keys),
        },
        {
          id: "held",
          title: "Waits for",
          value: (row) => row.held_by,
          view: (row) =>
            h("span", null, HELD[row.held_by] ?? "", named(row.partition ?? row.source, 60)),
        },
        {
          id: "since",
          title: "Its last record",
          value: (row) => row.since,
          view: (row) => (row.since === null ? null : ago(row.since)),
        },
      ],
    });
    /** @type {Table<Row>} */
    this.table = new Table({
      name: "times",
      sort: "-behind",
      key: (row) => row.id,
      text: (row) => `${clip(row.name, 500)} ${row.kind}`,
      empty: "The graph is not known yet.",
      step: 25,
      columns: [
        {
          id: "name",
          title: "Processor",
          narrow: true,
          value: (row) => clip(row.name, 500),
          view: (row) =>
            row.name === this.holds
              ? h("span", null, named(row.name, 60), " ", sign("cause", "holds event time"))
              : named(row.name, 60),
        },
        { id: "kind", title: "Kind", value: (row) => row.kind },
        {
          id: "time",
          title: "Event time",
          value: (row) => row.of?.watermark_us ?? null,
          view: (row) => date(row.of?.watermark_us),
          help: "The lowest watermark of its tasks",
        },
        {
          id: "behind",
          title: "Behind",
          number: true,
          narrow: true,
          value: (row) => this.behind(row.of?.watermark_us),
          view: (row) => seconds(this.behind(row.of?.watermark_us)),
        },
        {
          id: "late",
          title: "Late",
          number: true,
          narrow: true,
          value: (row) => row.of?.late ?? null,
          view: (row) => count(row.of?.late),
          help: "Records that came too late for a window, a join or .in_order(..)",
        },
      ],
    });
  }

  close() {
    this.charts.close();
    this.poll?.close();
  }

  /** @param {import("./app.js").Shown} shown */
  view({ app, view, watch }) {
    if (!view) return h("p", { class: "quiet" }, "Event time is known only while the app runs.");
    this.reported = view.at;
    const clock = view.min_clock;
    this.holds = clock && !followsClock(clock) ? holder(clock) : "";
    if (watch.isLive) this.poll ??= new Poll(`${watch.path}/why`, EVERY_MS);
    const why = this.poll?.answer;
    return [
      clock ? this.waits(app, clock) : h("p", null, "The job has no event time yet."),
      why
        ? h(
            "div",
            { class: this.poll?.isOld ? "old" : "" },
            h("p", null, sentence(inZone(why.text, store.utc), 1000)),
            why.windows.length > 0 ? this.windows.view(why.windows) : null,
            asCommand("GET", `apps/${app}/why`, `why ${app}`),
          )
        : null,
      this.charts.view(watch, null, ["clock_lag_seconds"]),
      this.table.view(watch.model.rows),
      asCommand("GET", `apps/${app}/stalling`, `app ${app}`),
    ];
  }

  /**
   * How far an event time was behind the clock when the app master reported it, in seconds. The
   * clock of the browser can be wrong.
   * @param {number | null | undefined} micros
   */
  behind(micros) {
    return micros === null || micros === undefined ? null : this.reported - micros / 1e6;
  }

  /** What the event time of the app waits for. @param {number} app @param {ClockHolder} clock */
  waits(app, clock) {
    const { task, event_time_us: time, partition, since_seconds, idle_partitions: idle } = clock;
    const name = holder(clock);
    // The task with the earliest event time comes first there.
    const query = { of: clip(name, 400), "tasks-sort": "watermark" };
    const of = name
      ? h("a", { href: link(["apps", app, "tasks"], query) }, named(name, 60))
      : named(task, 60);
    if (time === null) return h("p", null, "Event time begins with the first record of ", of, ".");
    const since = ` holds it: its last record came ${seconds(since_seconds)} ago.`;
    const byTask = followsClock(clock)
      ? ["Records get the time at which ", of, " reads them."]
      : ["A task of ", of, " holds it."];
    const are = idle === 1 ? "is" : "are";
    return h(
      "p",
      { class: "calm" },
      h("strong", null, date(time)),
      `, ${seconds(this.behind(time))} behind the clock. `,
      partition
        ? ["Partition ", h("strong", null, named(partition, 60)), " of ", of, since]
        : byTask,
      idle ? ` ${several(idle, "idle partition")} ${are} ignored.` : null,
    );
  }
}
