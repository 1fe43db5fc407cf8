/** Whether each node reaches the others and the store, and how far its clock is off. */

import { seconds, several } from "../base/format.js";
import { isStopped } from "../base/nodes.js";
import { Poll } from "../base/poll.js";
import { link } from "../base/route.js";
import { store } from "../base/store.js";
import { clip, named, sentence, visible } from "../base/text.js";
import { h } from "../base/view.js";
import { sign } from "../parts/signs.js";
import { Table } from "../parts/table.js";

/** @typedef {import("../base/types.js").CheckedNode} CheckedNode */
/** @typedef {import("../base/types.js").ClusterCheckup} ClusterCheckup */
/** @typedef {import("../base/types.js").PeerCheckup} PeerCheckup */
/** @typedef {import("../base/types.js").Reach} Reach */

/** Each answer makes all nodes try each other. */
const EVERY_MS = 10_000;
/** Findings that a page lists; `gear-node doctor` has all of them. */
const FINDINGS_MAX = 20;
/** Characters of an error that appear under the pointer. */
const ERROR_MAX = 500;
/** @type {{id: "node_port" | "rest" | "job_port" | "large_packets", title: string}[]} */
const WAYS = [
  { id: "node_port", title: "Node port" },
  { id: "rest", title: "REST" },
  { id: "job_port", title: "Ports of jobs" },
  { id: "large_packets", title: "Large packets" },
];

/** @param {PeerCheckup} peer */
const isReached = (peer) => !peer.suspected && WAYS.every(({ id }) => !peer[id]?.error);

/** False for a node that was stopped as planned. @param {string} node its number */
const isExpected = (node) => !store.nodes?.some((it) => it.node === node && isStopped(it));

/** A difference of clocks, with its direction. @param {number | null | undefined} offset */
export function offsetText(offset) {
  if (offset === null || offset === undefined) return null;
  const size = seconds(Math.abs(offset));
  return size === seconds(0) ? size : `${size} ${offset > 0 ? "ahead" : "behind"}`;
}

/** @param {Reach | null | undefined} reach */
export function reachSign(reach) {
  if (!reach) return null;
  const title = visible(clip(`${reach.address}: ${reach.error ?? "it answers"}`, ERROR_MAX));
  const time = reach.seconds < 0.001 ? "<1\u202fms" : seconds(reach.seconds);
  return h("span", { title }, reach.error ? sign("failed", "fails") : sign("runs", time));
}

/** Sorts what fails first. @param {Reach | null | undefined} reach */
const reachRank = (reach) => (reach ? (reach.error ? -1 : reach.seconds) : null);

/** @param {Reach | null | undefined} reach */
const reachCopy = (reach) => (reach ? clip(reach.error ?? "works", ERROR_MAX) : null);

/** Asks the nodes for their check-ups while a page is open. */
export class Checkup {
  /** @param {number} [every] milliseconds between two answers */
  constructor(every = EVERY_MS) {
    /** @type {Poll<ClusterCheckup>} */
    this.poll = new Poll("checkup", every);
    /** @type {{of: unknown, nodes: Map<string, CheckedNode>}} */
    this.known = { of: null, nodes: new Map() };
  }

  close() {
    this.poll.close();
  }

  /** The last answer, unless it is old: what has worked then may fail now. */
  get answer() {
    return this.poll.isOld ? null : this.poll.answer;
  }

  /** @param {string} node its number */
  of(node) {
    const { answer } = this;
    if (this.known.of !== answer) {
      this.known = { of: answer, nodes: new Map(answer?.nodes.map((it) => [it.node, it])) };
    }
    return this.known.nodes.get(node)?.checkup ?? null;
  }

  /** How many of its peers a node reaches in all ways. @param {string} node */
  peers(node) {
    const all = (this.of(node)?.peers ?? []).filter((it) => isExpected(it.node));
    return all.length > 0 ? { reached: all.filter(isReached).length, all: all.length } : null;
  }

  /** @returns {import("../parts/table.js").Column<{node: string}>[]} */
  columns() {
    const storeOf = (/** @type {string} */ node) => this.of(node)?.store;
    const offset = (/** @type {string} */ node) => this.of(node)?.clock_offset_seconds ?? null;
    return [
      {
        id: "peers",
        title: "Peers",
        optional: true,
        value: ({ node }) => this.peers(node)?.reached ?? null,
        view: ({ node }) => {
          const { reached = 0, all = 0 } = this.peers(node) ?? {};
          return all > 0 ? sign(reached < all ? "failed" : "runs", `${reached} of ${all}`) : null;
        },
        help: "Other nodes that it reaches on all ports, and with large packets",
      },
      {
        id: "store",
        title: "Store",
        optional: true,
        value: ({ node }) => reachRank(storeOf(node)),
        copy: ({ node }) => reachCopy(storeOf(node)),
        view: ({ node }) => reachSign(storeOf(node)),
        help: "Whether it reaches the checkpoint store, and how fast",
      },
      {
        id: "clock",
        title: "Clock",
        number: true,
        optional: true,
        value: ({ node }) => offset(node),
        view: ({ node }) => offsetText(offset(node)),
        help: "How far its clock is from the median of all nodes",
      },
    ];
  }

  /** What is wrong, and what to do. @param {string} [node] only what concerns this node */
  findings(node) {
    const { problem, isUnknown } = this.poll;
    if (problem && !isUnknown && problem.code !== "file") {
      return h("p", { class: "reason" }, "The nodes were not checked: ", sentence(problem.message));
    }
    // What does not answer takes seconds to fail, and meanwhile everything would look well.
    if (!problem && !this.poll.answer) {
      return h("p", { class: "reason" }, "The nodes are checking their peers and the store.");
    }
    const found = (this.answer?.findings ?? []).filter(
      ({ nodes }) => nodes.every(isExpected) && (!node || nodes.includes(node)),
    );
    const more = found.length - FINDINGS_MAX;
    return [
      h(
        "ul",
        { class: "why" },
        found
          .slice(0, FINDINGS_MAX)
          .map((it, at) =>
            h(
              "li",
              { key: at },
              sign(it.severity === "error" ? "failed" : "cause", ""),
              h("span", null, findingText(it)),
            ),
          ),
      ),
      more > 0
        ? h("p", null, sentence(`${several(more, "more finding")}: \`gear-node doctor\``))
        : null,
    ];
  }
}

/** @param {import("../base/types.js").Finding} finding */
export const findingText = ({ what, advice }) =>
  sentence(advice ? `${what}. To do: ${advice}` : what, 1000);

/** The ways from one node to the others. */
export function peerTable() {
  /** @type {Table<PeerCheckup>} */
  const table = new Table({
    name: "peers",
    sort: "peer",
    key: (peer) => peer.node,
    empty: "The cluster has no other node.",
    columns: [
      {
        id: "peer",
        title: "Peer",
        narrow: true,
        value: (peer) => peer.address,
        view: (peer) => h("a", { href: link(["nodes", peer.node]) }, named(peer.address)),
      },
      {
        id: "gossip",
        title: "Gossip",
        value: (peer) => (peer.suspected ? "silent" : "heard"),
        view: (peer) => (peer.suspected ? sign("failed", "silent") : sign("runs", "heard")),
      },
      ...WAYS.map(({ id, title }) => ({
        id,
        title,
        narrow: id === "node_port" || id === "job_port",
        value: (/** @type {PeerCheckup} */ peer) => reachRank(peer[id]),
        copy: (/** @type {PeerCheckup} */ peer) => reachCopy(peer[id]),
        view: (/** @type {PeerCheckup} */ peer) => reachSign(peer[id]),
      })),
      {
        id: "offset",
        title: "Clock",
        number: true,
        value: (peer) => peer.clock_offset_seconds,
        view: (peer) => offsetText(peer.clock_offset_seconds),
        help: "How far the clock of the peer is from that of this node",
      },
    ],
  });
  return table;
}
