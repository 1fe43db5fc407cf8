/** What the tasks of a processor did lately, from the counters of several looks at an app. */

/** @typedef {import("../base/types.js").ProcessorView} ProcessorView */
/** @typedef {import("../base/types.js").TaskInfo} TaskInfo */
/**
 * Records and bytes in a second, and the shares of the time in which a task could send nothing, and
 * in which it worked.
 * @typedef {{in: number | null, out: number | null, bytes_in: number | null,
 *   bytes_out: number | null, blocked: number | null, busy: number | null}} Rates
 */
/**
 * @typedef {"records_in" | "records_out" | "bytes_in" | "bytes_out" | "blocked_seconds"} Counter
 */
/** @typedef {Pick<TaskInfo, Counter | "busy_seconds"> & {attempt: string | undefined}} Counters */
/** @typedef {{at: number, era: string, tasks: Map<string, Counters>}} Look */

/**
 * Rates are over this time. A node reports each second, so shorter spans would be off by the
 * moment of the report.
 */
const SPAN_MS = 10_000;
/** A shorter span says nothing. */
const SPAN_MIN_MS = 1_500;
/** After a longer pause, a mean over it would hide what happens now: rates begin again. */
export const PAUSE_MAX_MS = 30_000;
/** Looks that are kept at most. */
const LOOKS_MAX = 32;
const UNKNOWN = { in: null, out: null, bytes_in: null, bytes_out: null, blocked: null, busy: null };

/** Keeps the last looks at the tasks of an app, and derives rates from them. */
export class Looks {
  constructor() {
    /** @type {Look[]} */
    this.looks = [];
  }

  /**
   * @param {TaskInfo[]} tasks
   * @param {string} era counters begin again with another one
   * @param {number} at milliseconds
   */
  add(tasks, era, at) {
    const last = this.looks.at(-1);
    if (last?.era !== era || at - last.at > PAUSE_MAX_MS) this.looks = [];
    this.looks.push({
      at,
      era,
      tasks: new Map(
        tasks.map((it) => [
          it.task,
          {
            records_in: it.records_in,
            records_out: it.records_out,
            bytes_in: it.bytes_in,
            bytes_out: it.bytes_out,
            blocked_seconds: it.blocked_seconds,
            busy_seconds: it.busy_seconds,
            attempt: it.attempt,
          },
        ]),
      ),
    });
    while (this.looks.length > LOOKS_MAX || at - (this.looks[1]?.at ?? at) >= SPAN_MS) {
      this.looks.shift();
    }
  }

  /** The rates of a task; null while they are not known. @param {string} task @returns {Rates} */
  of(task) {
    const [first, last] = [this.looks[0], this.looks.at(-1)];
    if (!first || !last || last.at - first.at < SPAN_MIN_MS) return UNKNOWN;
    const [before, now] = [first.tasks.get(task), last.tasks.get(task)];
    if (!before || !now || before.attempt !== now.attempt) return UNKNOWN;
    if (now.records_in < before.records_in || now.records_out < before.records_out) return UNKNOWN;
    const seconds = (last.at - first.at) / 1000;
    const rate = (/** @type {Counter} */ it) => Math.max(0, now[it] - before[it]) / seconds;
    const busy = (now.busy_seconds ?? NaN) - (before.busy_seconds ?? NaN);
    return {
      busy: busy >= 0 ? Math.min(1, busy / seconds) : null,
      in: rate("records_in"),
      out: rate("records_out"),
      bytes_in: rate("bytes_in"),
      bytes_out: rate("bytes_out"),
      blocked: Math.min(1, rate("blocked_seconds")),
    };
  }
}

/** @param {(number | null)[]} values */
function total(values) {
  const known = values.filter((it) => it !== null);
  return known.length > 0 ? known.reduce((all, it) => all + it, 0) : null;
}

/** @param {(number | null)[]} values */
function greatest(values) {
  const known = values.filter((it) => it !== null);
  return known.length > 0 ? known.reduce((all, it) => Math.max(all, it), 0) : null;
}

/**
 * The figures of several processors together. How even their work is says nothing.
 * @param {ProcessorView[]} of
 * @returns {ProcessorView}
 */
export function sum(of) {
  /** @type {(value: (it: ProcessorView) => number) => number} */
  const add = (value) => of.reduce((all, it) => all + value(it), 0);
  /** @type {(value: (it: ProcessorView) => number) => number} */
  const most = (value) => of.reduce((all, it) => Math.max(all, value(it)), 0);
  const blocked = of.map((it) => it.blocked).filter((it) => it !== null);
  return {
    ...of[0],
    parallelism: add((it) => it.parallelism),
    tasks: add((it) => it.tasks),
    ended: add((it) => it.ended),
    down: add((it) => it.down),
    deploying: add((it) => it.deploying),
    records_in_per_second: total(of.map((it) => it.records_in_per_second)),
    records_out_per_second: total(of.map((it) => it.records_out_per_second)),
    bytes_in_per_second: total(of.map((it) => it.bytes_in_per_second)),
    bytes_out_per_second: total(of.map((it) => it.bytes_out_per_second)),
    blocked: blocked.length > 0 ? (total(blocked) ?? 0) / blocked.length : null,
    blocked_most: greatest(of.map((it) => it.blocked_most)),
    blocked_task: null,
    busy: null,
    busy_most: greatest(of.map((it) => it.busy_most ?? null)),
    skew: null,
    lasting_skew: null,
    queue_bytes: add((it) => it.queue_bytes),
    queue_most_bytes: most((it) => it.queue_most_bytes),
    state_bytes: add((it) => it.state_bytes),
    output_age_seconds: most((it) => it.output_age_seconds),
    quarantined: add((it) => it.quarantined),
    late: add((it) => it.late),
    watermark_us: null,
    latency_p50_seconds: null,
    latency_p99_seconds: greatest(of.map((it) => it.latency_p99_seconds)),
  };
}
