/** The tasks of an app, or of one of its processors. */

import { hasFailed } from "../base/apps.js";
import { bytes, count, percent, rate, seconds, several } from "../base/format.js";
import { addressOf, nodesOfExecutors } from "../base/names.js";
import { Poll } from "../base/poll.js";
import { keep, link, place } from "../base/route.js";
import { store } from "../base/store.js";
import { clip, named, sentence, visible } from "../base/text.js";
import { h } from "../base/view.js";
import { ORDER, worstFirst } from "../graph/boxes.js";
import { BLOCKED_MIN } from "../graph/cause.js";
import { Looks } from "../graph/figures.js";
import { choice } from "../parts/choice.js";
import { asCommand } from "../parts/command.js";
import { sign, WORDS } from "../parts/signs.js";
import { strip } from "../parts/strip.js";
import { Table } from "../parts/table.js";
import { date } from "../parts/when.js";

/** @typedef {import("../base/types.js").TaskInfo} TaskInfo */
/** @typedef {import("../base/types.js").AppLive} AppLive */
/** @typedef {import("../base/types.js").AppView} AppView */
/** @typedef {import("../graph/explain.js").State} State */
/** @typedef {import("../graph/figures.js").Rates} Rates */
/** @typedef {TaskInfo & {rates: Rates, down: string, isSink: boolean, order: number,
 *   node: string | undefined}} Row */

const EVERY_MS = 2000;
/** An app with more tasks shows them by processor, unless the person wants all. */
const ALL_MAX = 500;
const NAME_MAX = 500;

/** Shades of a figure, from the lowest to the highest. */
const SHADES = 5;
/**
 * What the cells of the tasks can show: their states, or a figure.
 * @type {{id: string, title: string, value?: (row: Row) => number}[]}
 */
const WAYS = [
  { id: "", title: "State" },
  { id: "busy", title: "Busy", value: (row) => row.rates.busy ?? 0 },
  { id: "blocked", title: "Held back", value: (row) => row.rates.blocked ?? 0 },
  { id: "in", title: "Records in", value: (row) => row.rates.in ?? 0 },
  { id: "queue", title: "Queue", value: (row) => row.queue_bytes },
  { id: "bytes", title: "State size", value: (row) => row.state_bytes },
];

/** @param {Row} row @returns {State} */
function state(row) {
  if (row.down) return row.down === "down" ? "failed" : "waits";
  if (row.ended) return "ended";
  if ((row.rates.blocked ?? 0) < BLOCKED_MIN) return "runs";
  // A sink waits for what it writes to, and not for another task.
  return row.isSink ? "cause" : "victim";
}

/**
 * The tasks in the order of their cells, the worst or the highest first, with the style of each.
 * @param {Row[]} rows @param {typeof WAYS[0]} way
 */
function cellsOf(rows, { value }) {
  const of = rows.map((row) => ({
    row,
    rank: value ? -value(row) : ORDER.indexOf(state(row)) - (row.rates.blocked ?? 0),
  }));
  of.sort((a, b) => a.rank - b.rank || a.row.order - b.row.order);
  const most = value ? -of[0].rank : 0;
  const shade = (/** @type {number} */ it) => Math.ceil((it / (most || 1)) * (SHADES - 1));
  return {
    rows: of.map((it) => it.row),
    styles: of.map((it) => (value ? `shade shade-${shade(-it.rank)}` : state(it.row))),
  };
}

/**
 * Records that a task has still to read; null if it does not read, or its source cannot tell.
 * @param {Pick<TaskInfo, "connector">} task
 */
export function lag({ connector = [] }) {
  // Beside this figure, a connector has times and other counts.
  const unread = connector.filter((it) => it.name === "lag_records");
  return unread.length > 0 ? unread.reduce((sum, it) => sum + it.value, 0) : null;
}

/** @type {import("../parts/table.js").Column<Row>[]} */
const COLUMNS = [
  {
    id: "processor",
    title: "Task",
    narrow: true,
    value: (row) => row.order,
    copy: (row) => `${clip(row.processor, NAME_MAX)} ${row.index}`,
    view: (row) => h("span", null, named(row.processor, 40), ` ${row.index}`),
  },
  {
    id: "state",
    title: "State",
    narrow: true,
    view: (row) => sign(state(row)),
    value: (row) => ORDER.indexOf(state(row)),
    copy: (row) => WORDS[state(row)],
  },
  { id: "executor", title: "Executor", number: true, value: (row) => row.executor },
  {
    id: "host",
    title: "Host",
    optional: true,
    value: (row) => (row.node ? addressOf(row.node) : null),
    view: ({ node }) =>
      node ? h("a", { href: link(["nodes", node]) }, named(addressOf(node), 40)) : null,
    help: "The node on which its executor runs",
  },
  {
    id: "in",
    title: "In",
    number: true,
    value: (row) => row.rates.in,
    view: (row) => rate(row.rates.in),
    help: "Records that it processes in a second",
  },
  {
    id: "out",
    title: "Out",
    number: true,
    value: (row) => row.rates.out,
    view: (row) => rate(row.rates.out),
    help: "Records that it sends in a second",
  },
  {
    id: "busy",
    title: "Busy",
    number: true,
    optional: true,
    value: (row) => row.rates.busy,
    view: (row) => percent(row.rates.busy),
    help: "Share of the time in which it worked. The tasks of an executor take turns",
  },
  {
    id: "blocked",
    title: "Held back",
    number: true,
    narrow: true,
    value: (row) => row.rates.blocked,
    view: (row) => percent(row.rates.blocked),
    help: "Share of the time in which it could send nothing",
  },
  {
    id: "queue",
    title: "Queue",
    number: true,
    value: (row) => row.queue_bytes,
    view: (row) => bytes(row.queue_bytes),
    help: "Data that waits at its inputs",
  },
  {
    id: "lag",
    title: "Unread",
    number: true,
    value: lag,
    view: (row) => count(lag(row)),
    help: "Records that wait in the partitions that it reads",
    optional: true,
  },
  {
    id: "bytes",
    title: "State size",
    number: true,
    value: (row) => row.state_bytes,
    view: (row) => bytes(row.state_bytes),
  },
  {
    id: "snapshot",
    title: "Snapshot",
    number: true,
    value: (row) => row.snapshot_seconds,
    view: (row) => seconds(row.snapshot_seconds),
    help: "Duration of its last snapshot",
  },
  {
    id: "stored",
    title: "Stored",
    number: true,
    value: (row) => row.snapshot_bytes,
    view: (row) => bytes(row.snapshot_bytes),
    help: "Size of its last snapshot",
  },
  {
    id: "latency",
    title: "Latency",
    number: true,
    value: (row) => row.latency_p99_seconds ?? null,
    view: (row) => seconds(row.latency_p99_seconds),
    help: "Within this time, 99 % of the barriers came from a source",
    optional: true,
  },
  {
    id: "output",
    title: "Output waits",
    number: true,
    value: (row) => row.output_age_seconds || null,
    view: (row) => seconds(row.output_age_seconds),
    help: "Age of the oldest output that is not visible yet",
    optional: true,
  },
  {
    id: "quarantined",
    title: "Quarantined",
    number: true,
    value: (row) => row.quarantined,
    view: (row) => count(row.quarantined),
    help: "Records that it could not process",
  },
  {
    id: "late",
    title: "Late",
    number: true,
    value: (row) => row.late,
    view: (row) => count(row.late),
    help: "Records that came too late for a window, a join or .in_order(..)",
  },
  {
    id: "watermark",
    title: "Event time",
    value: (row) => row.watermark_us,
    copy: (row) => (row.watermark_us === null ? null : row.watermark_us / 1e6),
    isDate: true,
    view: (row) => date(row.watermark_us),
  },
];

export class Tasks {
  constructor() {
    /** @type {Poll<AppLive | AppView> | null} */
    this.poll = null;
    /** The processor that mattered most when the page was opened. */
    this.first = "";
    /** The last answer that was noted for the rates. @type {unknown} */
    this.noted = null;
    /** The rows, and what they were made from. */
    this.known = { of: /** @type {unknown[]} */ ([]), rows: /** @type {Row[]} */ ([]) };
    /** The cells, and what they were made from. */
    this.drawn = {
      of: /** @type {unknown[]} */ ([]),
      part: /** @type {import("../base/view.js").Part | null} */ (null),
    };
    /** The list of processors, and what it was made from. */
    this.listed = {
      of: /** @type {unknown[]} */ ([]),
      part: /** @type {import("../base/view.js").Part | null} */ (null),
    };
    this.looks = new Looks();
    /** @type {Table<Row>} */
    this.table = new Table({
      name: "tasks",
      sort: "processor",
      key: (row) => row.task,
      text: (row) =>
        `${clip(row.processor, NAME_MAX)} ${row.index} executor ${row.executor} ` +
        (row.node ? addressOf(row.node) : ""),
      empty: "The app master knows no tasks yet.",
      steady: true,
      columns: COLUMNS,
    });
  }

  close() {
    this.poll?.close();
    this.poll = null;
  }

  /** @param {import("./app.js").Shown} shown */
  view({ app, watch }) {
    const { rows } = watch.model;
    const all = rows.reduce((sum, it) => sum + it.parallelism, 0);
    const asked = place().query.get("of");
    const isKnown = asked === "*" || rows.some((it) => it.name === asked);
    const chosen = (isKnown && asked) || (all > ALL_MAX ? this.usual(watch) : "*");
    const { poll, tasks, what } = this.of(watch, chosen === "*" ? null : chosen);
    const problem = watch.isLive ? poll?.problem : null;
    const way = WAYS.find((it) => it.id === place().query.get("by")) ?? WAYS[0];
    const ways = WAYS.map((it) => ({ value: it.id, text: it.title }));
    const none = watch.isLive ? "Asking the app master\u2026" : "Known only while the app runs.";
    const chooseWay = () => choice("Cells show", ways, way.id, (value) => keep("by", value));
    const choose = (/** @type {Row} */ it) => keep("tasks-filter", `${it.processor} ${it.index} `);
    return [
      h(
        "div",
        { class: "buttons" },
        this.list(rows, all, asked, chosen),
        tasks.length > 1 ? chooseWay() : null,
      ),
      problem ? h("p", { class: "problem", role: "alert" }, sentence(problem.message)) : null,
      poll?.answer
        ? h(
            "div",
            { class: poll.isOld ? "old" : "" },
            tasks.length > 1 ? this.strip(tasks, way, choose) : null,
            this.table.view(tasks),
          )
        : h("p", { class: "quiet" }, none),
      asCommand("GET", `apps/${app}/${what}`, `app ${app}`),
    ];
  }

  /**
   * The list of processors. With hundreds of them, it would be a large part of each picture.
   * @param {import("../graph/boxes.js").Row[]} rows @param {number} all tasks of the app
   * @param {string | null} asked what the address says @param {string} chosen
   */
  list(rows, all, asked, chosen) {
    const of = [all, asked, chosen, rows.map((it) => it.name).join("\n")];
    const { part } = this.listed;
    if (part && this.listed.of.every((it, at) => it === of[at])) return part;
    const processors = rows.map((it) => ({ value: it.name, text: visible(clip(it.name, 80)) }));
    const choices = [{ value: "*", text: `All, ${several(all, "task")}` }, ...processors];
    const made = choice("Processor", choices, chosen, (value) => keep("of", value));
    this.listed = { of, part: made };
    return made;
  }

  /**
   * The tasks of a processor, or of all, as far as the node has answered. `what` is the part of the
   * app for which it was asked.
   * @param {import("./watch.js").Watch} watch @param {string | null} processor
   */
  of(watch, processor) {
    const what = processor === null ? "live" : `view?tasks=${encodeURIComponent(processor)}`;
    const path = `${watch.path}/${what}`;
    if (watch.isLive) this.ask(path);
    // After the end of the app, the last answer can be about another processor.
    const poll = this.poll?.path === path ? this.poll : null;
    const tasks = poll?.answer ? this.read(poll.answer, processor, watch) : [];
    return { poll, tasks, what };
  }

  /**
   * The processor whose tasks a large app shows at first. It stays, so that the page does not jump.
   * @param {import("./watch.js").Watch} watch
   */
  usual({ isLive, model: { rows, edges } }) {
    const most = [...rows].sort(worstFirst)[0]?.name ?? "*";
    // Without the graph, the cause is not known.
    if (!rows.some((it) => it.name === this.first)) this.first = "";
    if (isLive && edges.length > 0) this.first ||= most;
    return this.first || most;
  }

  /**
   * The states of a processor's tasks at a glance. A click leads to the task.
   * @param {import("./watch.js").Watch} watch @param {string} processor
   */
  states(watch, processor) {
    const { poll, tasks } = this.of(watch, processor);
    const go = (/** @type {Row} */ { processor: of, index }) => {
      location.hash = link(["apps", watch.summary?.app ?? watch.name, "tasks"], {
        of: clip(of, NAME_MAX),
        "tasks-filter": `${clip(of, NAME_MAX)} ${index} `,
      });
    };
    if (tasks.length < 2) return null;
    return h("div", { class: poll?.isOld ? "old" : "" }, this.strip(tasks, WAYS[0], go));
  }

  /** @param {string} path */
  ask(path) {
    if (this.poll?.path === path) return;
    this.poll?.close();
    this.poll = new Poll(path, EVERY_MS);
    this.looks = new Looks();
  }

  /**
   * @param {Row[]} tasks @param {typeof WAYS[0]} way @param {(row: Row) => void} choose
   */
  strip(tasks, way, choose) {
    const of = [tasks, way];
    if (this.drawn.part && this.drawn.of.every((it, at) => it === of[at])) return this.drawn.part;
    const { rows, styles } = cellsOf(tasks, way);
    const part = strip(
      `${several(tasks.length, "task")} by ${way.title.toLowerCase()}`,
      styles,
      (at) => visible(`${clip(rows[at].processor, 200)} ${rows[at].index}: ${shown(rows[at])}`),
      (at) => choose(rows[at]),
    );
    this.drawn = { of, part };
    return part;
  }

  /**
   * The rows of all tasks, or of those of a processor. They are made once for each answer.
   * @param {AppLive | AppView} answer @param {string | null} processor
   * @param {import("./watch.js").Watch} watch
   */
  read(answer, processor, watch) {
    const { tasks, regions, term, recoveries } = answer;
    if (answer !== this.noted) this.looks.add(tasks, `${term} ${recoveries}`, Date.now());
    this.noted = answer;
    const of = [answer, processor, store.nodes === null];
    if (this.known.of.length > 0 && this.known.of.every((it, at) => it === of[at])) {
      return this.known.rows;
    }
    /** @type {Map<string, string>} */
    const stopped = new Map();
    for (const { state, tasks } of regions) {
      // A view only counts the tasks of a region, and each task has its state.
      if (state !== "running" && typeof tasks !== "number") {
        for (const task of tasks) stopped.set(task, state);
      }
    }
    const processors = new Map(watch.model.rows.map((it) => [it.name, it]));
    const nodes = nodesOfExecutors(watch.summary?.app ?? 0);
    const wanted = processor === null ? tasks : tasks.filter((it) => it.processor === processor);
    const rows = wanted.map((task) => {
      const state = stopped.get(task.task) ?? (task.state || "running");
      const down = hasFailed(answer) ? state : "deploying";
      const of = processors.get(task.processor);
      return {
        ...task,
        rates: this.looks.of(task.task),
        down: state === "running" ? "" : down,
        node: nodes.get(task.executor),
        isSink: of?.kind === "sink",
        order: (of?.id ?? 0) * 1e6 + task.index,
      };
    });
    this.known = { of, rows };
    return rows;
  }
}

/** What stands beside the name of a task when the pointer is above its cell. @param {Row} row */
const shown = (row) =>
  `${WORDS[state(row)]}, held back ${percent(row.rates.blocked)}, ${bytes(row.queue_bytes)} queued`;
