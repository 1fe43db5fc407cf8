/** Finds the processor that slows an app down. */

/** @typedef {import("../base/types.js").ProcessorView} ProcessorView */
/** @typedef {import("./topology.js").Edge} Edge */
/** @typedef {import("./explain.js").State} State */

/** A processor that is blocked for a smaller share of the time is not held back. */
export const BLOCKED_MIN = 0.1;
/** A processor that takes a smaller share of each executor's time does not set the pace. */
export const BUSY_MIN = 0.25;
/** One that takes this share is named instead of a reader that only waits for it. */
const BUSY_SURE = 0.5;
/** One that takes this share can hardly go faster. */
const BUSY_FULL = 0.8;

/**
 * The numbers at one end of the edges, by those at the other.
 * @param {Edge[]} edges @param {"from" | "to"} one @param {"from" | "to"} other
 */
function ends(edges, one, other) {
  /** @type {Map<number, number[]>} */
  const found = new Map();
  for (const edge of edges) {
    const known = found.get(edge[one]);
    if (known) known.push(edge[other]);
    else found.set(edge[one], [edge[other]]);
  }
  return found;
}

/** The processors with their streams, and where their time goes. */
class Flow {
  /** @param {ProcessorView[]} processors @param {Edge[]} edges */
  constructor(processors, edges) {
    this.of = new Map(processors.map((it) => [it.id, it]));
    this.readers = ends(edges, "from", "to");
    this.writers = ends(edges, "to", "from");
    /** @type {Map<number, number>} */
    this.loads = new Map();
  }

  /** @param {number} id */
  blocked(id) {
    return this.of.get(id)?.blocked_most ?? 0;
  }

  /** @param {number} id */
  busy(id) {
    return this.of.get(id)?.busy_most ?? 0;
  }

  /** True if a processor is known to have time left. @param {number} id */
  isIdle(id) {
    return (this.of.get(id)?.busy_most ?? 1) < BUSY_MIN;
  }

  /**
   * How much a processor can hold back its writers: the highest share of busy time in it, or in
   * those that it waits for. For a sink, the time counts in which it waits for what it writes to.
   * @param {number} id @returns {number}
   */
  load(id) {
    const known = this.loads.get(id);
    if (known !== undefined) return known;
    const [readers, blocked] = [this.readers.get(id), this.blocked(id)];
    this.loads.set(id, this.busy(id));
    if (blocked >= BLOCKED_MIN) {
      const behind = readers?.map((it) => this.load(it)) ?? [blocked];
      this.loads.set(id, Math.max(this.busy(id), ...behind));
    }
    return this.loads.get(id) ?? 0;
  }

  /**
   * The reader that holds a processor back. If none is busy, or the job does not report this, it is
   * the one with the fullest queue.
   * @param {number} id @returns {number | undefined}
   */
  holder(id) {
    const readers = (this.readers.get(id) ?? []).map((to) => ({
      to,
      load: this.load(to) >= BUSY_MIN ? this.load(to) : 0,
      queue: this.of.get(to)?.queue_most_bytes ?? 0,
      free: this.blocked(to) >= BLOCKED_MIN ? 0 : 1,
    }));
    readers.sort((a, b) => b.load - a.load || b.queue - a.queue || b.free - a.free);
    return readers[0]?.to;
  }

  /**
   * A slow processor on another way to this one. An input that has brought the end of an epoch is
   * not read until the others have brought it, too. So a slow way to a processor also holds back
   * what comes over the others.
   * @param {number} id @param {Map<number, State>} states
   */
  slowBefore(id, states) {
    const ways = new Set([id]);
    // A set also visits what is added meanwhile.
    for (const at of ways) {
      for (const from of this.writers.get(at) ?? []) {
        const state = states.get(from);
        if (state === "cause" || (state === "runs" && this.busy(from) >= BUSY_SURE)) return from;
        // What is held back does not keep its readers waiting.
        if (state === "runs") ways.add(from);
      }
    }
    return undefined;
  }
}

/**
 * What the figures say about the processors. `states` has the state of each. `holders` says for
 * those that are held back which reader does it. `slower` says for some of these readers which
 * other processor they wait for, or may wait for if it is not known how busy they are.
 * @param {ProcessorView[]} processors @param {Edge[]} edges
 * @param {{haveRun?: boolean, isKnown?: boolean}} [about] `haveRun` is false if the tasks that are
 *   down have not failed. `isKnown` is false if the figures came before the graph
 */
export function judge(processors, edges, { haveRun = true, isKnown = edges.length > 0 } = {}) {
  const flow = new Flow(processors, edges);
  const states = new Map(processors.map((it) => [it.id, plain(it, haveRun)]));
  const holders = /** @type {Map<number, number>} */ (new Map());
  for (const { id } of processors) {
    const [blocked, busy] = [flow.blocked(id), flow.busy(id)];
    if (blocked < BLOCKED_MIN || states.get(id) !== "runs") continue;
    const holder = flow.holder(id);
    if (holder === undefined) {
      // A sink that is blocked waits for what it writes to.
      states.set(id, isKnown ? "cause" : "victim");
    } else if (busy < BUSY_SURE || busy <= flow.load(holder)) {
      // Otherwise its tasks only wait for each other, or for readers that share their executors.
      states.set(id, "victim");
      holders.set(id, holder);
    }
  }
  const last = [...new Set(holders.values())].filter((id) => states.get(id) === "runs");
  for (const id of last) if (!flow.isIdle(id)) states.set(id, "cause");
  const slower = /** @type {Map<number, number>} */ (new Map());
  for (const id of last) {
    if (flow.busy(id) >= BUSY_MIN) continue;
    const other = flow.of.get(id)?.crowded_by ?? flow.slowBefore(id, states);
    const isSlow = other !== undefined && ["runs", "cause"].includes(states.get(other) ?? "");
    if (isSlow) slower.set(id, other);
    states.set(isSlow && flow.isIdle(id) ? other : id, "cause");
  }
  for (const { id } of processors) {
    if (states.get(id) === "runs" && flow.busy(id) >= BUSY_FULL) states.set(id, "busy");
  }
  return { states, holders, slower };
}

/** @param {ProcessorView} of @param {boolean} haveRun @returns {State} */
function plain(of, haveRun) {
  // The tasks of a lost executor are down, and do not report.
  if (of.down > 0) return haveRun ? "failed" : "waits";
  if (of.deploying > 0) return "waits";
  if (of.tasks === 0) return "unknown";
  return of.ended === of.tasks ? "ended" : "runs";
}
