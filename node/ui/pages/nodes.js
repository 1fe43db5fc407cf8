/** The nodes of the cluster, and which of them are masters. */

import { bytes, percent } from "../base/format.js";
import { isGone, isStopped } from "../base/nodes.js";
import { Poll } from "../base/poll.js";
import { link } from "../base/route.js";
import { store } from "../base/store.js";
import { named, sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { asCommand } from "../parts/command.js";
import { sign } from "../parts/signs.js";
import { Table } from "../parts/table.js";
import { missingRole, nodeAction } from "./actions.js";
import { Checkup } from "./checkup.js";

/** @typedef {import("../base/types.js").NodeEntry} NodeEntry */
/** @typedef {import("../graph/explain.js").State} State */

/** The states of nodes, the worst first. @type {{word: string, state: State}[]} */
const STATES = [
  { word: "lost", state: "failed" },
  { word: "shunned", state: "failed" },
  { word: "stopped", state: "ended" },
  { word: "drained", state: "waits" },
  { word: "joining", state: "waits" },
  { word: "alive", state: "runs" },
];

const EVERY_MS = 3000;

/**
 * The nodes that get no work, because they are half broken.
 * @extends {Poll<import("../base/types.js").ShunnedNode[]>}
 */
export class Shunned extends Poll {
  constructor() {
    super("shunned", EVERY_MS);
  }

  /** Why a node is shunned; undefined if it is not, or no leader says it. @param {NodeEntry} of */
  why(of) {
    return this.problem ? undefined : this.answer?.find((it) => it.node === of.node)?.reason;
  }

  /** A sentence for each of these nodes that is shunned. @param {NodeEntry[]} nodes */
  view(nodes) {
    return nodes.map((node) => {
      const [why, name] = [this.why(node), named(node.listen || node.node)];
      const props = { key: node.node, class: "reason" };
      return why ? h("p", props, "Node ", name, " gets no work: ", sentence(why)) : null;
    });
  }
}

/** The place of a node's state in the list. @param {NodeEntry} node @param {Shunned} shunned */
function rank(node, shunned) {
  const { worker } = node;
  if (isGone(node)) return isStopped(node) ? 2 : 0;
  if (!worker) return 4;
  return worker.drains ? 3 : shunned.why(node) ? 1 : 5;
}

/** @param {NodeEntry} node @param {Shunned} shunned */
export function state(node, shunned) {
  const { state, word } = STATES[rank(node, shunned)];
  return sign(state, word);
}

/** @param {NodeEntry} node */
export function labels(node) {
  const all = Object.entries(node.worker?.labels ?? {}).map(([name, value]) => `${name}=${value}`);
  return all.join(" ");
}

/** @returns {import("../main.js").Page} */
export function nodes() {
  const [checkup, shunned] = [new Checkup(), new Shunned()];
  /** A table looks for its columns when it gets another list. */
  let known = { of: /** @type {unknown[]} */ ([]), rows: /** @type {NodeEntry[]} */ ([]) };
  const rows = () => {
    const of = [store.nodes, checkup.answer, shunned.answer, shunned.problem];
    if (of.some((it, at) => it !== known.of[at])) known = { of, rows: [...(store.nodes ?? [])] };
    return known.rows;
  };
  /** @type {Table<NodeEntry>} */
  const table = new Table({
    name: "nodes",
    sort: "address",
    key: (node) => node.node,
    text: (node) => `${node.node} ${node.listen} ${node.http} ${labels(node)}`,
    empty: "The masters know no node yet.",
    columns: [
      {
        id: "address",
        title: "Address",
        narrow: true,
        value: (node) => node.listen || node.node,
        view: (node) =>
          h(
            "a",
            { href: link(["nodes", node.node]), title: `node ${node.node}` },
            named(node.listen || node.node),
          ),
      },
      {
        id: "state",
        title: "State",
        narrow: true,
        view: (node) => state(node, shunned),
        value: (/** @type {NodeEntry} */ node) => rank(node, shunned),
        copy: (node) => STATES[rank(node, shunned)].word,
      },
      ...checkup.columns(),
      {
        id: "master",
        title: "Master",
        value: (node) => (node.leads ? 0 : node.votes ? 1 : 2),
        copy: (node) => (node.leads ? "leader" : node.votes ? "votes" : ""),
        view: (node) => (node.leads ? "leader" : node.votes ? "votes" : null),
      },
      {
        id: "slots",
        title: "Slots",
        number: true,
        value: (node) => node.worker?.used.slots ?? null,
        view: (node) =>
          node.worker ? `${node.worker.used.slots} of ${node.worker.capacity.slots}` : null,
      },
      {
        id: "memory",
        title: "Memory",
        number: true,
        help: "Memory that processes have reserved",
        value: (node) => node.worker?.used.memory_bytes ?? null,
        view: (node) =>
          node.worker
            ? `${bytes(node.worker.used.memory_bytes)} of ` +
              bytes(node.worker.capacity.memory_bytes)
            : null,
      },
      {
        id: "load",
        title: "Load",
        number: true,
        value: (node) => node.load,
        view: (node) => percent(node.load),
        help: "Load of its processors over the last minute",
      },
      {
        id: "processes",
        title: "Processes",
        number: true,
        value: (node) => node.worker?.processes.length ?? null,
      },
      {
        id: "labels",
        title: "Labels",
        optional: true,
        value: (node) => labels(node) || null,
        view: (node) => (labels(node) ? named(labels(node), 60) : null),
      },
      {
        id: "version",
        title: "Version",
        value: (node) => node.version,
        view: (node) => (node.version ? named(node.version, 20) : null),
      },
      { id: "action", title: "Action", narrow: true, value: () => null, view: nodeAction },
    ],
  });
  return {
    title: () => "Nodes",
    close: () => {
      checkup.close();
      shunned.close();
    },
    view: () => [
      h("h1", null, "Nodes"),
      missingRole("operator"),
      shunned.view(store.nodes ?? []),
      checkup.findings(),
      store.nodes ? table.view(rows()) : null,
      asCommand("GET", "nodes", "nodes"),
    ],
  };
}
