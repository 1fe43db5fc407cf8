/** The graph of an app, as the pages draw it. */

/** @typedef {import("../base/types.js").ProcessorInfo} ProcessorInfo */
/** @typedef {{from: number, to: number, partitioner: string, record: string}} Edge */
/** @typedef {Omit<ProcessorInfo, "operators"> & {operators: string}} Processor */

/** @typedef {{processors: Processor[], edges: Edge[]}} Graph */

/** @param {import("../base/types.js").Dag} dag @returns {Graph} */
export function graphOf({ processors, edges }) {
  const operators = (/** @type {string[]} */ it) => (it.length > 1 ? it.join(" > ") : "");
  return {
    processors: processors.map((it) => ({ ...it, operators: operators(it.operators) })),
    edges,
  };
}
