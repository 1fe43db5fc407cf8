/** One node: its resources, and the processes that run there. */

import { bytes, moment, percent } from "../base/format.js";
import { nameOfApp } from "../base/names.js";
import { Poll } from "../base/poll.js";
import { link } from "../base/route.js";
import { store } from "../base/store.js";
import { clip, named, sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { PAUSE_MAX_MS } from "../graph/figures.js";
import { asCommand } from "../parts/command.js";
import { sign } from "../parts/signs.js";
import { Table } from "../parts/table.js";
import { missingRole, nodeAction } from "./actions.js";
import { Checkup, offsetText, peerTable, reachSign } from "./checkup.js";
import { labels, Shunned, state } from "./nodes.js";
import { fact } from "./now.js";
import { nameOf } from "./processes.js";

/** @typedef {import("../base/types.js").NodeProcesses} NodeProcesses */
/** @typedef {import("../base/types.js").PlacedProcess} PlacedProcess */
/** What a process uses; `cores` is null until two answers are known. @typedef {{memory: number,
 *   cores: number | null}} Use */
/** @typedef {PlacedProcess & {use: Use | undefined}} Row */

const EVERY_MS = 5000;
/** @type {PlacedProcess[]} */
const NONE = [];

/** @param {{app: number | null, executor: number | null}} of */
const keyOf = (of) => `${of.app} ${of.executor}`;

/**
 * What each process uses, from the last two answers.
 * @param {NodeProcesses | null} before @param {NodeProcesses} now
 */
export function uses(before, now) {
  const known = new Map(before?.processes.map((it) => [it.pid, it.cpu_seconds]));
  const seconds = now.at - (before?.at ?? now.at);
  const isKnown = seconds > 0 && seconds <= PAUSE_MAX_MS / 1000;
  return new Map(
    now.processes.map((it) => {
      const first = known.get(it.pid);
      const cores =
        first === undefined || !isKnown ? null : Math.max(0, it.cpu_seconds - first) / seconds;
      return [keyOf(it), { memory: it.memory_bytes, cores }];
    }),
  );
}

/** The processes of the node. */
function processTable() {
  /** @type {Table<Row>} */
  const table = new Table({
    name: "processes",
    sort: "app",
    key: (row) => `${row.app} ${row.executor} ${row.term}`,
    text: (row) => `${clip(nameOfApp(row.app) ?? "", 500)} app ${row.app} ${nameOf(row)}`,
    empty: "No process runs on this node.",
    columns: [
      {
        id: "app",
        title: "App",
        narrow: true,
        value: (row) => row.app,
        view: (row) =>
          h(
            "a",
            { href: link(["apps", row.app, "processes"]) },
            named(nameOfApp(row.app) ?? `app ${row.app}`, 60),
          ),
      },
      { id: "process", title: "Process", narrow: true, value: (row) => nameOf(row) },
      {
        id: "state",
        title: "State",
        narrow: true,
        value: (row) => row.state,
        view: (row) => sign(row.state === "running" ? "runs" : "waits", row.state),
      },
      {
        id: "memory",
        title: "Memory",
        number: true,
        optional: true,
        value: (row) => row.use?.memory ?? null,
        view: (row) => bytes(row.use?.memory),
      },
      {
        id: "cores",
        title: "Cores",
        number: true,
        optional: true,
        value: (row) => row.use?.cores ?? null,
        view: (row) => row.use?.cores?.toFixed(2) ?? null,
        help: "Processor cores that it keeps busy",
      },
      {
        id: "detail",
        title: "Address",
        value: (row) => clip(row.detail ?? "", 500),
        view: (row) => (row.detail ? sentence(row.detail, 500) : null),
      },
    ],
  });
  return table;
}

/** @param {string} name its number or an address @returns {import("../main.js").Page} */
export function node(name) {
  const [table, peers, checkup] = [processTable(), peerTable(), new Checkup()];
  const shunned = new Shunned();
  const find = () =>
    store.nodes?.find((it) => it.node === name || it.listen === name || it.http === name);
  /** @type {Poll<NodeProcesses> | null} */
  let poll = null;
  /** What the processes use, as of the last answer. @type {ReturnType<typeof uses> | null} */
  let used = null;
  /** @type {{answer: NodeProcesses | null, of: unknown[], rows: Row[]}} */
  let known = { answer: null, of: [], rows: [] };

  /** @param {PlacedProcess[]} processes */
  const rows = (processes) => {
    const answer = poll?.answer ?? null;
    const of = [processes, answer];
    if (of.some((it, at) => it !== known.of[at])) {
      // An event about the nodes can come between two answers.
      if (answer && answer !== known.answer) used = uses(known.answer, answer);
      const all = processes.map((it) => ({ ...it, use: used?.get(keyOf(it)) }));
      known = { answer, of, rows: all };
    }
    return known.rows;
  };
  return {
    close: () => {
      poll?.close();
      checkup.close();
      shunned.close();
    },
    title: () => find()?.listen || `Node ${name}`,
    view: () => {
      const found = find();
      if (!found) {
        return [
          h("h1", null, "Node ", named(name)),
          store.nodes ? h("p", { class: "quiet" }, "The cluster has no node of this name.") : null,
        ];
      }
      const { worker } = found;
      poll ??= new Poll(`nodes/${encodeURIComponent(found.node)}/processes`, EVERY_MS);
      const { answer, problem, isOld } = poll;
      const checked = checkup.of(found.node);
      return [
        h(
          "div",
          { class: "heading" },
          h("h1", null, named(found.listen || found.node)),
          state(found, shunned),
          h("span", { class: "quiet" }, `node ${found.node}`),
          h("div", { class: "buttons" }, nodeAction(found)),
        ),
        missingRole("operator"),
        shunned.view([found]),
        checkup.findings(found.node),
        h(
          "dl",
          { class: "facts" },
          fact("Slots", worker ? `${worker.used.slots} of ${worker.capacity.slots}` : null),
          fact(
            "Reserved memory",
            worker
              ? `${bytes(worker.used.memory_bytes)} of ${bytes(worker.capacity.memory_bytes)}`
              : null,
          ),
          fact("Load", percent(found.load)),
          checked ? fact("Store", reachSign(checked.store)) : null,
          checked ? fact("Clock", offsetText(checked.clock_offset_seconds)) : null,
          fact("Master", found.leads ? "leader" : found.votes ? "votes" : "does not vote"),
          fact("Version", found.version ? named(found.version, 20) : null),
          fact("REST", found.http ? named(found.http) : null),
          found.certificate_expires_at
            ? fact("Certificate expires", moment(found.certificate_expires_at * 1e6, store.utc))
            : null,
          labels(found) ? fact("Labels", named(labels(found))) : null,
        ),
        asCommand("GET", `nodes/${encodeURIComponent(found.node)}`, "nodes"),
        problem
          ? h(
              "p",
              { class: "problem", role: "alert" },
              `Memory and cores are ${answer ? "old" : "not known"}: `,
              sentence(problem.message),
            )
          : null,
        h("div", { class: isOld ? "old" : "" }, table.view(rows(worker?.processes ?? NONE))),
        asCommand("GET", poll.path, null),
        checked && [
          h("h2", null, "Ways to other nodes"),
          peers.view(checked.peers),
          asCommand("GET", "checkup", "doctor"),
        ],
      ];
    },
  };
}
