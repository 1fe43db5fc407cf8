/** What has happened lately, to one app or on the whole cluster. */

import { addressOf, nameOfApp } from "../base/names.js";
import { Poll } from "../base/poll.js";
import { link } from "../base/route.js";
import { clip, named, sentence, visible } from "../base/text.js";
import { h } from "../base/view.js";
import { asCommand } from "../parts/command.js";
import { sign } from "../parts/signs.js";
import { Table } from "../parts/table.js";
import { when } from "../parts/when.js";

/** @typedef {import("../base/types.js").Incident} Incident */
/** @typedef {Incident & {key: string}} Row */
/** @typedef {import("../graph/explain.js").State} State */

/** Each answer asks all nodes. */
const EVERY_MS = { app: 10_000, cluster: 30_000 };
/** Characters of a text that its mark in a chart has. */
const MARK_MAX = 200;
/** @type {Map<string, {state: State, word: string}>} */
const KINDS = new Map([
  ["exit", { state: "failed", word: "process ended" }],
  ["roll_back", { state: "cause", word: "rolled back" }],
  ["action", { state: "runs", word: "action" }],
  ["autoscaling", { state: "runs", word: "autoscaling" }],
  ["leader", { state: "waits", word: "new leader" }],
]);
/** @param {Incident} it @returns {{state: State, word: string}} */
const kindOf = (it) =>
  it.planned
    ? { state: "ended", word: "ended as planned" }
    : (KINDS.get(it.kind) ?? { state: "unknown", word: it.kind });

/** @type {import("../parts/table.js").Column<Row>} */
const APP = {
  id: "app",
  title: "App",
  value: (row) => row.app,
  view: (row) =>
    row.app === null
      ? null
      : h(
          "a",
          { href: link(["apps", row.app, "history"]) },
          named(nameOfApp(row.app) ?? `app ${row.app}`, 60),
        ),
};

/** @type {import("../parts/table.js").Column<Row>[]} */
const COLUMNS = [
  {
    id: "at",
    title: "When",
    narrow: true,
    value: (row) => row.at,
    isDate: true,
    view: (row) => when(row.at),
  },
  {
    id: "kind",
    title: "What",
    narrow: true,
    value: (row) => row.kind,
    copy: (row) => kindOf(row).word,
    view: (row) => sign(kindOf(row).state, visible(clip(kindOf(row).word, 40))),
  },
  {
    id: "text",
    title: "Why",
    narrow: true,
    value: (row) => clip(row.text, 500),
    // In one line with the process, a long reason would run into the next column.
    view: (row) =>
      h(
        "div",
        null,
        row.process ? h("div", null, named(row.process, 40), ": ") : null,
        sentence(row.text, 500),
      ),
  },
  {
    id: "by",
    title: "By",
    value: (row) => row.by,
    view: (row) => (row.by ? named(row.by, 30) : null),
    help: "The name of the token",
  },
  {
    id: "node",
    title: "Node",
    value: (row) => addressOf(row.node),
    view: (row) => named(addressOf(row.node)),
  },
];

export class IncidentList {
  /** @param {number | null} app null for the whole cluster */
  constructor(app) {
    this.app = app;
    const path = app === null ? "incidents" : `incidents?app=${app}`;
    /** @type {Poll<import("../base/types.js").Incidents>} */
    this.poll = new Poll(path, app === null ? EVERY_MS.cluster : EVERY_MS.app);
    /** What was made from the last answer. */
    this.made = {
      of: /** @type {unknown} */ (null),
      marks: /** @type {import("../parts/chart.js").Mark[]} */ ([]),
      rows: /** @type {Row[]} */ ([]),
    };
    const [at, kind, ...others] = COLUMNS;
    /** @type {Table<Row>} */
    this.table = new Table({
      name: "incidents",
      sort: "-at",
      key: (row) => row.key,
      text: (row) => `${clip(row.text, 500)} ${row.process ?? ""} ${row.by ?? ""}`,
      empty: "Nothing has happened since the nodes started.",
      step: app === null ? 10 : 25,
      columns: app === null ? [at, kind, APP, ...others] : COLUMNS,
    });
  }

  close() {
    this.poll.close();
  }

  /** The rows, and their marks in a chart. A page is drawn again each time a cursor moves. */
  get all() {
    const { answer } = this.poll;
    if (this.made.of !== answer) {
      const list = answer?.incidents ?? [];
      const marks = list
        // The charts mark the decisions of autoscaling themselves.
        .filter((it) => !it.planned && it.kind !== "autoscaling")
        .map((it) => ({
          at: it.at,
          text: visible(clip(it.text, MARK_MAX)),
          style: kindOf(it).state,
        }));
      const rows = list.map((it, at) => ({ ...it, key: String(list.length - at) }));
      this.made = { of: answer, marks, rows };
    }
    return this.made;
  }

  /** @param {string} title */
  view(title) {
    const { answer, problem, isUnknown, isOld, path } = this.poll;
    // A file has only what has happened to its app.
    if (isUnknown || problem?.code === "file") return null;
    return [
      h("h2", null, title),
      problem ? h("p", { class: "problem", role: "alert" }, sentence(problem.message)) : null,
      answer?.missing.map((it) =>
        h("p", { key: it, class: "reason" }, "A node does not answer: ", sentence(it)),
      ),
      answer ? h("div", { class: isOld ? "old" : "" }, this.table.view(this.all.rows)) : null,
      asCommand("GET", path, this.app === null ? "incidents" : `incidents ${this.app}`),
    ];
  }
}
