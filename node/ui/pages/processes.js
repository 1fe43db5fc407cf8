/** Where the processes of an app run, and what was submitted. */

import { quoted } from "../base/arguments.js";
import { bytes, exact, several } from "../base/format.js";
import { addressOf } from "../base/names.js";
import { Poll } from "../base/poll.js";
import { clip, named, said, sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { asCommand } from "../parts/command.js";
import { sign } from "../parts/signs.js";
import { Table } from "../parts/table.js";
import { fact } from "./now.js";

/** @typedef {import("../base/types.js").PlacedProcess} PlacedProcess */

/** @typedef {import("../base/types.js").LinkInfo} LinkInfo */

/** The answer has all tasks of the app, so it is asked for less often than figures. */
const EVERY_MS = 5000;

/** @param {PlacedProcess} of */
export const nameOf = (of) => (of.executor === null ? "app master" : `executor ${of.executor}`);

export class Processes {
  constructor() {
    /** @type {Poll<import("../base/types.js").AppDetail> | null} */
    this.poll = null;
    /** @type {Table<LinkInfo>} */
    this.links = new Table({
      name: "links",
      sort: "process",
      key: (row) => `${row.process} ${row.peer}`,
      empty: "The app has one process.",
      step: 10,
      columns: [
        {
          id: "process",
          title: "From",
          narrow: true,
          value: (row) => row.process,
          view: (row) => named(row.process),
        },
        {
          id: "peer",
          title: "To",
          narrow: true,
          value: (row) => row.peer,
          view: (row) => named(row.peer),
        },
        {
          id: "bytes",
          title: "Sent",
          number: true,
          narrow: true,
          value: (row) => row.bytes_out,
          view: (row) => bytes(row.bytes_out),
        },
        {
          id: "reconnects",
          title: "Connected again",
          number: true,
          value: (row) => row.reconnects,
          view: (row) => exact(row.reconnects),
        },
        {
          id: "checked",
          title: "Checks",
          number: true,
          value: (row) => row.audit.checked,
          view: (row) => exact(row.audit.checked),
        },
        {
          id: "gaps",
          title: "Gaps",
          number: true,
          value: (row) => row.audit.gaps,
          view: (row) => exact(row.audit.gaps),
        },
      ],
    });
    /** @type {Table<PlacedProcess>} */
    this.table = new Table({
      name: "processes",
      sort: "process",
      key: (row) => `${row.executor} ${row.term}`,
      empty: "The app has no processes.",
      columns: [
        { id: "process", title: "Process", narrow: true, value: nameOf },
        {
          id: "state",
          title: "State",
          narrow: true,
          value: (row) => row.state,
          view: (row) =>
            sign(
              row.state === "running" ? "runs" : row.state === "exited" ? "failed" : "waits",
              row.state,
            ),
        },
        {
          id: "node",
          title: "Node",
          narrow: true,
          value: (row) => addressOf(row.node),
          view: (row) => named(addressOf(row.node)),
        },
        {
          id: "detail",
          title: "Address, or why it has exited",
          value: (row) => clip(row.detail ?? "", 500),
          view: (row) => (row.detail ? sentence(row.detail, 500) : null),
        },
      ],
    });
  }

  close() {
    this.poll?.close();
  }

  /** @param {import("./app.js").Shown} shown */
  view({ app, watch }) {
    this.poll ??= new Poll(watch.path, EVERY_MS);
    const { answer, problem, isOld } = this.poll;
    if (!answer)
      return h("p", { class: "quiet" }, sentence(problem?.message ?? "Asking the masters\u2026"));
    const { spec, processes, live } = answer;
    const given = spec.arguments.map(quoted).join(" ");
    const labels = Object.entries(spec.labels)
      .map(([name, value]) => `${name}=${value}`)
      .join(" ");
    return [
      problem ? h("p", { class: "problem", role: "alert" }, sentence(problem.message)) : null,
      h(
        "div",
        { class: isOld ? "old" : "" },
        this.table.view(processes),
        live ? this.delivery(live) : null,
      ),
      h("h2", null, "What was submitted"),
      h(
        "dl",
        { class: "facts wide" },
        fact("Arguments", spec.arguments.length > 0 ? said(given) : "none"),
        fact("Binary", h("span", { title: spec.binary }, `${spec.binary.slice(0, 12)}\u2026`)),
        fact(
          "Executors",
          `${spec.executors}, each with ${several(spec.executor.slots, "slot")} and ` +
            bytes(spec.executor.memory_bytes),
        ),
        fact("Placement", spec.strategy),
        fact("Priority", spec.priority),
        labels ? fact("Only on nodes with", said(labels)) : null,
        fact("State folder", named(spec.state)),
        spec.from ? fact("Started from", named(spec.from)) : null,
      ),
      asCommand("GET", `apps/${app}`, `app ${app}`),
    ];
  }

  /**
   * The proof that nothing was lost between the processes.
   * @param {import("../base/types.js").AppLive} live
   */
  delivery({ audit, links }) {
    const { checked, gaps, duplicates } = audit;
    const doubles = duplicates > 0 ? `${several(duplicates, "double")} dropped` : "no doubles";
    return [
      h("h2", null, "Delivery"),
      h(
        "p",
        null,
        gaps > 0
          ? sign("failed", several(gaps, "gap"))
          : sign("runs", checked > 0 ? "Nothing is missing" : "Nothing was compared yet"),
        `. ${several(checked, "check")} of what was sent with what arrived: ` +
          `${gaps > 0 ? several(gaps, "gap") : "no gaps"}, ${doubles}.`,
      ),
      this.links.view(links),
    ];
  }
}
