/** The processors of an app with their states, as its pages show them. */

import { hasFailed } from "../base/apps.js";
import { judge } from "./cause.js";
import { explain } from "./explain.js";

/** @typedef {import("../base/types.js").AppView} AppView */
/** @typedef {import("./boxes.js").Row} Row */
/** @typedef {import("./topology.js").Edge} Edge */
/** @typedef {import("./explain.js").State} State */
/**
 * `holders` says for each processor that is held back which one does it.
 * @typedef {{rows: Row[], byId: Map<number, Row>, edges: Edge[], holders: Map<number, number>,
 *   sentences: import("./explain.js").Sentence[]}} Model
 */

/**
 * @param {import("./topology.js").Graph} graph @param {AppView | null} view
 * @param {State | null} idle the state of all processors while no app master reports
 * @returns {Model}
 */
export function model(graph, view, idle) {
  const processors = view && view.processors.length > 0 ? view.processors : graph.processors;
  const known = new Set(processors.map((it) => it.id));
  /** @param {Edge} it */
  const isKnown = (it) => known.has(it.from) && known.has(it.to);
  // The same list again says that the graph has not changed.
  const edges = graph.edges.every(isKnown) ? graph.edges : graph.edges.filter(isKnown);
  const judged = judge(view?.processors ?? [], edges, {
    haveRun: view !== null && hasFailed(view),
    isKnown: graph.processors.length > 0,
  });
  const of = new Map(view?.processors.map((it) => [it.id, it]));
  const rows = processors.map(({ id, name, kind, parallelism }) => ({
    id,
    name,
    kind,
    parallelism,
    state: idle ?? judged.states.get(id) ?? "unknown",
    of: of.get(id),
  }));
  return {
    rows,
    byId: new Map(rows.map((it) => [it.id, it])),
    edges,
    holders: idle ? new Map() : judged.holders,
    sentences: view && !idle ? explain(view, judged) : [],
  };
}
