/** The epochs of an app: how long they take, what holds the open one up, and savepoints. */

import { hasEnded } from "../base/apps.js";
import { bytes, exact, seconds, several } from "../base/format.js";
import { get, send } from "../base/rest.js";
import { link } from "../base/route.js";
import { noteRefusal, redraw, store } from "../base/store.js";
import { named, sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { taskPlace } from "../graph/explain.js";
import { asCommand } from "../parts/command.js";
import { ask } from "../parts/dialog.js";
import { Table } from "../parts/table.js";
import { readAt, when } from "../parts/when.js";
import { action } from "./actions.js";
import { epochBars } from "./charts.js";
import { fact } from "./now.js";

/** Tasks of an open epoch that are named. */
const WAITING_MAX = 12;

export class Epochs {
  constructor() {
    /** @type {import("../base/types.js").SavepointInfo[] | null} */
    this.savepoints = null;
    this.problem = "";
    /** When the list of savepoints was read, in milliseconds, and after how many actions. */
    this.at = 0;
    this.seen = -1;
    /** @type {Table<import("../base/types.js").EpochInfo>} */
    this.table = new Table({
      name: "epochs",
      sort: "-epoch",
      key: (row) => row.epoch,
      empty: "No epoch has been committed yet.",
      step: 10,
      slim: true,
      columns: [
        { id: "epoch", title: "Epoch", number: true, narrow: true, value: (row) => row.epoch },
        {
          id: "duration",
          title: "Duration",
          number: true,
          narrow: true,
          value: (row) => row.duration_seconds,
          view: (row) => seconds(row.duration_seconds),
          help: "From its start to its commit",
        },
        {
          id: "bytes",
          title: "Stored",
          number: true,
          narrow: true,
          value: (row) => row.bytes,
          view: (row) => h("span", { title: `${exact(row.bytes)} bytes` }, bytes(row.bytes)),
        },
        {
          id: "at",
          title: "Committed",
          value: (row) => row.committed_at ?? null,
          isDate: true,
          view: (row) => when(row.committed_at),
        },
      ],
    });
    /** @type {Table<import("../base/types.js").SavepointInfo>} */
    this.kept = new Table({
      name: "savepoints",
      sort: "name",
      key: (row) => row.name,
      empty: "The app has no savepoints.",
      columns: [
        {
          id: "name",
          title: "Savepoint",
          narrow: true,
          value: (row) => row.name,
          view: (row) => named(row.name),
        },
        {
          id: "bytes",
          title: "Size",
          number: true,
          narrow: true,
          value: (row) => row.bytes,
          view: (row) => bytes(row.bytes),
        },
        {
          id: "from",
          title: "Folder",
          value: (row) => row.from,
          view: (row) => named(row.from),
        },
        {
          id: "action",
          title: "Action",
          narrow: true,
          value: () => null,
          view: (row) => this.actions(row),
        },
      ],
    });
    this.app = 0;
  }

  /** @param {import("../base/types.js").SavepointInfo} savepoint */
  actions({ name, from, complete }) {
    return h(
      "div",
      { class: "row-actions" },
      complete === false
        ? h("span", { class: "quiet" }, "not complete")
        : h("a", { class: "button", href: link(["submit"], { from }) }, "Start an app from it"),
      action("Delete", "operator", () =>
        ask({
          title: "Delete the savepoint?",
          text: h("p", null, named(name), ": apps that have started from it go on."),
          action: "Delete",
          danger: true,
          run: async () => {
            const path = `apps/${this.app}/savepoints/${encodeURIComponent(name)}`;
            const response = await send("DELETE", path);
            return String((await response.json()).done);
          },
        }),
      ),
    );
  }

  /** @param {number} app */
  async read(app) {
    this.seen = store.actions;
    this.app = app;
    try {
      this.savepoints = await get(`apps/${app}/savepoints`);
      this.at = Date.now();
      this.problem = "";
    } catch (error) {
      this.problem = noteRefusal(error).message;
    }
    redraw();
  }

  /** @param {import("./app.js").Shown} shown */
  view({ watch, app, summary, view, committed }) {
    const epochs = view?.epochs ?? [];
    const durations = epochs.map((it) => it.duration_seconds).sort((a, b) => a - b);
    return [
      hasEnded(summary) && !view
        ? h("p", { class: "quiet" }, "The durations of epochs are known only while the app runs.")
        : null,
      view
        ? h(
            "dl",
            { class: "facts" },
            fact("Committed", committed > 0 ? `epoch ${exact(committed)}` : "no epoch yet"),
            fact(
              "Continued from",
              view.recovered > 0 ? `epoch ${exact(view.recovered)}` : "the start",
            ),
            fact("Usual duration", seconds(durations[Math.floor(durations.length / 2)])),
            fact("Roll-backs", exact(view.recoveries)),
          )
        : null,
      view && watch.isLive ? this.open(view) : null,
      epochs.length > 1 ? h("div", { class: "wide-chart" }, epochBars(epochs)) : null,
      view ? this.table.view(epochs) : null,
      asCommand("GET", `apps/${app}/live`, `app ${app}`),
      store.isJob ? null : this.savepointList(app),
    ];
  }

  /** @param {number} app */
  savepointList(app) {
    if (this.seen !== store.actions) void this.read(app);
    return [
      h("h2", null, "Savepoints"),
      this.problem ? h("p", { class: "problem" }, sentence(this.problem)) : null,
      this.savepoints ? this.kept.view(this.savepoints) : null,
      h(
        "div",
        { class: "buttons" },
        h("button", { onclick: () => this.read(app) }, "Read the list again"),
        readAt(this.at),
      ),
      asCommand("GET", `apps/${app}/savepoints`, `savepoint ${app}`),
    ];
  }

  /** @param {import("../base/types.js").AppView} view */
  open({ open, processors }) {
    if (!open) return h("p", { class: "quiet" }, "No epoch is open at the moment.");
    const waiting = open.waiting.slice(0, WAITING_MAX).map((task) => {
      const { processor, index } = taskPlace(task);
      return h(
        "li",
        { key: task },
        named(processors.find((it) => it.id === processor)?.name ?? task, 60),
        ` ${index}`,
      );
    });
    const all = open.waiting_tasks ?? open.waiting.length;
    const left = all - waiting.length;
    return h(
      "div",
      { class: "open-epoch" },
      h(
        "p",
        null,
        `Epoch ${exact(open.epoch)} has been open for ${seconds(open.age_seconds)}. `,
        all > 0
          ? `It waits for the snapshots of ${several(all, "task")}:`
          : "All tasks have stored their snapshots; the commit is being written.",
      ),
      h(
        "ul",
        { class: "tags" },
        waiting,
        left > 0 ? h("li", { key: "more" }, `and ${exact(left)} more`) : null,
      ),
    );
  }
}
