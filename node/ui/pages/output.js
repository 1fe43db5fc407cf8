/** The last records that have reached a sink. */

import { hasEnded } from "../base/apps.js";
import { Poll } from "../base/poll.js";
import { keep, place } from "../base/route.js";
import { may, redraw } from "../base/store.js";
import { clip, NAME_MAX, said, sentence, visible } from "../base/text.js";
import { h } from "../base/view.js";
import { choice } from "../parts/choice.js";
import { asCommand } from "../parts/command.js";
import { Table } from "../parts/table.js";
import { date } from "../parts/when.js";

/** @typedef {import("../base/types.js").SinkOutput} SinkOutput */
/** @typedef {SinkOutput["records"][number] & {key: number}} Row */

const EVERY_MS = 1000;

/** @param {string} text */
const quiet = (text) => h("p", { class: "quiet" }, text);

export class Output {
  constructor() {
    /** @type {Poll<SinkOutput> | null} */
    this.poll = null;
    /** While it is paused, the last answer stays, so that a person can read and copy it. */
    this.isPaused = false;
    /** @type {Table<Row>} */
    this.table = new Table({
      name: "output",
      sort: "-received",
      key: (row) => row.key,
      empty: "No record has reached this sink since its tasks started.",
      columns: [
        {
          id: "received",
          title: "Received",
          isDate: true,
          value: (row) => row.received_us / 1e6,
          view: (row) => date(row.received_us),
        },
        {
          id: "time",
          title: "Event time",
          isDate: true,
          optional: true,
          value: (row) => (row.event_time_us === null ? null : row.event_time_us / 1e6),
          view: (row) => date(row.event_time_us),
        },
        { id: "task", title: "Task", number: true, value: (row) => row.task },
        {
          id: "record",
          title: "Record",
          narrow: true,
          value: (row) => row.text,
          view: (row) => h("code", null, said(row.text), row.cut ? "\u2026" : null),
        },
      ],
    });
  }

  close() {
    this.poll?.close();
  }

  /** @param {string} path */
  follow(path) {
    this.close();
    this.isPaused = false;
    this.poll = new Poll(path, EVERY_MS);
    return this.poll;
  }

  /** @param {string} path */
  toggle(path) {
    if (this.isPaused) {
      this.follow(path);
    } else {
      this.close();
      this.isPaused = true;
    }
    redraw();
  }

  /** @param {import("./app.js").Shown} shown */
  view({ app, summary, watch }) {
    if (!may("operator"))
      return quiet("Records are the users' data, so they need the role operator.");
    if (hasEnded(summary)) {
      this.close();
      return quiet("The last records are known only while the app runs.");
    }
    const sinks = watch.model.rows.filter((it) => it.kind === "sink").map((it) => it.name);
    const sink = sinks.find((it) => it === place().query.get("sink")) ?? sinks[0];
    if (sink === undefined) return quiet("No sink is known yet.");
    const path = `apps/${app}/output?${new URLSearchParams({ sink })}`;
    const poll = this.poll?.path === path ? this.poll : this.follow(path);
    const names = sinks.map((value) => ({ value, text: visible(clip(value, NAME_MAX)) }));
    const rows = poll.answer?.records.map((it, key) => ({ ...it, key }));
    return [
      h(
        "div",
        { class: "buttons" },
        choice("Sink", names, sink, (it) => keep("sink", it)),
        h("button", { onclick: () => this.toggle(path) }, this.isPaused ? "Follow" : "Pause"),
      ),
      quiet(
        "The last records that have reached this sink. Their epoch may not have committed yet.",
      ),
      poll.problem
        ? h("p", { class: "problem", role: "alert" }, sentence(poll.problem.message))
        : null,
      rows ? h("div", { class: poll.problem ? "old" : "" }, this.table.view(rows)) : null,
      asCommand("GET", path, null),
    ];
  }
}
