/** Two versions of a graph in one picture: what is new, what is gone, and what has changed. */

import { several } from "../base/format.js";

/** @typedef {import("./boxes.js").Box} Box */
/** @typedef {import("./boxes.js").Stream} Stream */
/** @typedef {import("./topology.js").Graph} Graph */
/** @typedef {import("./topology.js").Processor} Processor */
/**
 * `names` has the name of a processor, or those of the two ends of a stream.
 * @typedef {{names: string[], status: string}} Change
 */

const WORDS = { added: "+ new", removed: "\u2212 removed" };

/** @param {Processor} before @param {Processor} after what has changed between them; or nothing */
function differences(before, after) {
  const found = [];
  if (before.parallelism !== after.parallelism) {
    found.push(`${before.parallelism} \u2192 ${several(after.parallelism, "task")}`);
  }
  if (before.kind !== after.kind) found.push(`now a ${after.kind}`);
  else if (before.operators !== after.operators) found.push("other operators");
  return found.join(", ");
}

/**
 * Processors are the same if they have the same name, as their state is.
 * @param {Graph | null} before null for a graph that is new as a whole @param {Graph} after
 * @returns {{boxes: Box[], streams: Stream[], changes: Change[]}}
 */
export function compare(before, after) {
  const old = new Map(before?.processors.map((it) => [it.name, it]));
  const now = new Map(after.processors.map((it) => [it.name, it]));
  const names = [...now.keys(), ...[...old.keys()].filter((it) => !now.has(it))];
  const ids = new Map(names.map((name, id) => [name, id]));
  /** @type {Change[]} */
  const changes = [];
  const boxes = names.map((name, id) => {
    const [was, is] = [old.get(name), now.get(name)];
    const it = is ?? was ?? after.processors[0];
    const change = was && is ? differences(was, is) : "";
    const style = !before ? "unknown" : !was ? "added" : !is ? "removed" : change ? "changed" : "";
    const words = { ...WORDS, changed: `~ ${change}`, unknown: it.operators };
    if (before && style) changes.push({ names: [name], status: words[style] });
    return {
      id,
      count: 1,
      title: name,
      left: it.kind,
      right: several(it.parallelism, "task"),
      status: style ? words[style] : "unchanged",
      style: style || "unknown",
    };
  });
  /** @param {Graph | null} graph */
  const lines = (graph) => {
    const known = new Map(graph?.processors.map((it) => [it.id, ids.get(it.name) ?? 0]));
    const ends = (/** @type {{from: number, to: number}} */ it) =>
      [it.from, it.to].map((end) => known.get(end) ?? 0);
    return new Map(graph?.edges.map((it) => [ends(it).join(" "), it]));
  };
  const [was, is] = [lines(before), lines(after)];
  const streams = [...new Set([...is.keys(), ...was.keys()])].map((ends) => {
    const [from, to] = ends.split(" ").map(Number);
    const edge = is.get(ends) ?? was.get(ends);
    const style = !before ? "" : !was.has(ends) ? "added" : !is.has(ends) ? "removed" : "";
    if (style) changes.push({ names: [names[from], names[to]], status: WORDS[style] });
    return { from, to, style, text: `${edge?.record} by ${edge?.partitioner}` };
  });
  return { boxes, streams, changes };
}
