/** What the picture of a graph says about its processors and about the streams between them. */

import { bytes, count, percent, rate, several } from "../base/format.js";
import { clip, visible } from "../base/text.js";
import { SHAPES, WORDS } from "../parts/signs.js";

/** @typedef {import("./topology.js").Edge} Edge */
/** @typedef {import("./explain.js").State} State */
/** @typedef {import("./fold.js").Group} Group */
/**
 * A processor with what it does at the moment. `of` is undefined while that is not known.
 * @typedef {{id: number, name: string, kind: string, parallelism: number, state: State,
 *   of: import("../base/types.js").ProcessorView | undefined}} Row
 */
/**
 * A box of the picture. It shows `title`, and below it `left`, `right` and `status`. `count` is the
 * number of its processors, and `style` the class of its colours.
 * @typedef {{id: number, count: number, title: string, left: string, right: string,
 *   status: string, style: string}} Box
 */
/**
 * A line between two boxes. `bytes` are those that it carries in a second, if that is known.
 * @typedef {{from: number, to: number, style: string, text: string, bytes?: number | null}} Stream
 */

/** In larger graphs, the texts of streams have no figures: all would change with each report. */
const FIGURES_MAX = 100;

/** The states in the order in which they matter. @type {State[]} */
export const ORDER = ["failed", "cause", "busy", "waits", "victim", "runs", "ended", "unknown"];

/** Sorts rows by how much their states matter. @param {Row} a @param {Row} b */
export function worstFirst(a, b) {
  return (
    ORDER.indexOf(a.state) - ORDER.indexOf(b.state) ||
    (b.of?.blocked_most ?? 0) - (a.of?.blocked_most ?? 0) ||
    a.id - b.id
  );
}

/**
 * @param {Group[]} groups @param {Map<number, Row>} rows
 * @returns {Box[]}
 */
export function boxes(groups, rows) {
  return groups.map(({ id, name, members }) => {
    const of = members.flatMap((member) => rows.get(member) ?? []).sort(worstFirst);
    const [worst] = of;
    const state = worst?.state ?? "unknown";
    const isSource = of.every((it) => it.kind === "source");
    const flows = of.map(
      (it) => (isSource ? it.of?.records_out_per_second : it.of?.records_in_per_second) ?? null,
    );
    const isKnown = flows.some((it) => it !== null);
    const time = state === "busy" ? worst.of?.busy_most : worst?.of?.blocked_most;
    const held = state === "victim" || state === "busy" ? ` ${percent(time)}` : "";
    const alike = of.filter((it) => it.state === state).length;
    const share = alike < of.length ? `${alike} of ${of.length}: ` : "";
    return {
      id,
      count: members.length,
      title: name,
      left:
        members.length === 1
          ? `${worst?.kind} \u00d7${count(worst?.parallelism)}`
          : several(members.length, "processor"),
      right: isKnown ? rate(flows.reduce((sum, it) => (sum ?? 0) + (it ?? 0), 0)) : "",
      status: `${SHAPES[state]} ${share}${WORDS[state]}${held}`,
      style: state,
    };
  });
}

/**
 * How many bytes each edge carries in a second. Processors count those of all inputs together, and
 * those of all outputs. So this is null for an edge that is the only one of neither end.
 * @param {Edge[]} edges @param {Map<number, Row>} rows
 * @returns {(edge: Edge) => number | null}
 */
export function flowsOf(edges, rows) {
  /** @type {Map<number, number>} */
  const inputs = new Map();
  /** @type {Map<number, number>} */
  const outputs = new Map();
  for (const { from, to } of edges) {
    outputs.set(from, (outputs.get(from) ?? 0) + 1);
    inputs.set(to, (inputs.get(to) ?? 0) + 1);
  }
  return ({ from, to }) => {
    if (inputs.get(to) === 1) return rows.get(to)?.of?.bytes_in_per_second ?? null;
    if (outputs.get(from) === 1) return rows.get(from)?.of?.bytes_out_per_second ?? null;
    return null;
  };
}

/**
 * The lines between the boxes: one for all edges from one box to another.
 * @param {Group[]} groups @param {Edge[]} edges
 * @param {(edge: Edge) => string} style what the line of an edge looks like; empty if plain
 * @param {(edge: Edge) => number | null} [flow] bytes that an edge carries in a second
 * @returns {Stream[]}
 */
export function streams(groups, edges, style, flow = () => null) {
  const box = new Map(groups.flatMap((it) => it.members.map((member) => [member, it.id])));
  /** @type {Map<string, {stream: Stream, edges: number}>} */
  const found = new Map();
  for (const edge of edges) {
    const [from, to] = [box.get(edge.from), box.get(edge.to)];
    if (from === undefined || to === undefined || from === to) continue;
    const known = found.get(`${from} ${to}`);
    if (known) {
      known.edges += 1;
      known.stream.style ||= style(edge);
      const [sum, more] = [known.stream.bytes ?? null, flow(edge)];
      known.stream.bytes = sum === null || more === null ? null : sum + more;
      continue;
    }
    const text = `${visible(clip(edge.record, 200))} by ${visible(clip(edge.partitioner, 200))}`;
    const stream = { from, to, style: style(edge), text, bytes: flow(edge) };
    found.set(`${from} ${to}`, { stream, edges: 1 });
  }
  return [...found.values()].map(({ stream, edges }) => {
    const what = edges > 1 ? several(edges, "stream") : stream.text;
    const isShown = typeof stream.bytes === "number" && found.size <= FIGURES_MAX;
    return { ...stream, text: isShown ? `${what}, ${bytes(stream.bytes)}/s` : what };
  });
}
