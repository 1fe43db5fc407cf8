/** Two versions of a graph: one picture of both, and a list of what has changed. */

import { several } from "../base/format.js";
import { named } from "../base/text.js";
import { h } from "../base/view.js";
import { compare } from "../graph/diff.js";
import { graphOf } from "../graph/topology.js";
import { Picture } from "../graph/picture.js";

/** @typedef {import("../base/types.js").Dag} Dag */
/** @typedef {import("../graph/topology.js").Graph} Graph */

/** Changes that are listed at first; a click shows the others. */
const CHANGES_MAX = 20;

/** @param {import("../graph/diff.js").Change[]} changes */
function list(changes) {
  const items = changes.map(({ names, status }) => {
    const [first, second] = names.map((it) => named(it, 60));
    return h("li", null, second ? ["Stream from ", first, " to ", second] : first, `: ${status}`);
  });
  return h("ul", { class: "changes" }, items);
}

/** @param {Graph | null} before @param {Dag} dag */
function compared(before, dag) {
  const after = graphOf(dag);
  const tasks = after.processors.reduce((sum, it) => sum + it.parallelism, 0);
  const size = `${several(after.processors.length, "processor")}, ${several(tasks, "task")}`;
  const { boxes, streams, changes } = compare(before, after);
  const more = changes.slice(CHANGES_MAX);
  const lists = [
    list(changes.slice(0, CHANGES_MAX)),
    more.length > 0
      ? h("details", null, h("summary", null, several(more.length, "more change")), list(more))
      : null,
  ];
  return { of: [before, dag], size, boxes, streams, changed: changes.length, lists };
}

export class Difference {
  constructor() {
    this.picture = new Picture();
    /** The last comparison, which is made once. @type {ReturnType<typeof compared> | null} */
    this.known = null;
  }

  close() {
    this.picture.close();
  }

  /** @param {Graph | null} before null for a graph that is new as a whole @param {Dag} dag */
  view(before, dag) {
    if (this.known?.of[0] !== before || this.known.of[1] !== dag) {
      this.known = compared(before, dag);
    }
    const { boxes, streams, changed, size, lists } = this.known;
    const changes = `${several(changed, "change")} to the graph that runs.`;
    const news = changed > 0 ? changes : "The graph stays as it is.";
    return [
      h("p", { class: "quiet" }, before ? `${size}. ${news}` : `${size}.`),
      this.picture.draw({ boxes, streams, chosen: null, choose: () => {} }),
      lists,
    ];
  }
}
