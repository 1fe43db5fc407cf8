/** The graph of an app, with the processor that slows it down. */

import { bytes, percent, rate } from "../base/format.js";
import { keep, keepAll, place } from "../base/route.js";
import { redraw, store } from "../base/store.js";
import { clip, named } from "../base/text.js";
import { h } from "../base/view.js";
import { boxes, flowsOf, ORDER, streams } from "../graph/boxes.js";
import { Focus, WAYS } from "../graph/focus.js";
import { WHOLE_MAX } from "../graph/fold.js";
import { Picture, ZOOM_STEP } from "../graph/picture.js";
import { choice } from "../parts/choice.js";
import { asCommand } from "../parts/command.js";
import { sign, WORDS } from "../parts/signs.js";
import { Table } from "../parts/table.js";
import { Charts } from "./charts.js";
import { Panel } from "./panel.js";

/** @typedef {import("../graph/boxes.js").Row} Row */

const NAME_MAX = 500;
/** The charts below the picture; the page History has all of them. @type
 *   {import("./charts.js").Name[]} */
const SHOWN = ["records_in_per_second", "blocked_most", "queue_bytes"];

export class GraphTab {
  constructor() {
    this.picture = new Picture();
    this.panel = new Panel((id) => this.choose(id));
    /** @type {number | null} */
    this.cause = null;
    this.focus = new Focus();
    this.charts = new Charts();
    /** What the person has pressed in the list to open the panel. @type {HTMLElement | null} */
    this.opener = null;
    /** What was drawn last, so that it is made once for each report. */
    this.drawn = {
      of: /** @type {unknown[]} */ ([]),
      boxes: /** @type {import("../graph/boxes.js").Box[]} */ ([]),
      streams: /** @type {import("../graph/boxes.js").Stream[]} */ ([]),
    };
    /** @type {Table<Row>} */
    this.table = new Table({
      name: "processors",
      sort: "state",
      key: (row) => row.id,
      text: (row) => `${clip(row.name, NAME_MAX)} ${row.kind} ${WORDS[row.state]}`,
      empty: "The graph is not known yet.",
      step: 25,
      columns: [
        {
          id: "name",
          title: "Processor",
          narrow: true,
          value: (row) => clip(row.name, NAME_MAX),
          view: (row) =>
            h(
              "button",
              {
                class: "link",
                onclick: (/** @type {Event} */ event) => this.open(row.id, event.currentTarget),
              },
              named(row.name, 60),
            ),
        },
        {
          id: "state",
          title: "State",
          narrow: true,
          view: (row) => sign(row.state),
          value: (row) => ORDER.indexOf(row.state) * 10_000 + row.id,
          copy: (row) => WORDS[row.state],
        },
        { id: "kind", title: "Kind", value: (row) => row.kind },
        { id: "tasks", title: "Tasks", number: true, value: (row) => row.parallelism },
        {
          id: "in",
          title: "In",
          number: true,
          value: (row) => row.of?.records_in_per_second ?? null,
          view: (row) => rate(row.of?.records_in_per_second),
          help: "Records that its tasks process in a second",
        },
        {
          id: "out",
          title: "Out",
          number: true,
          value: (row) => row.of?.records_out_per_second ?? null,
          view: (row) => (row.kind === "sink" ? null : rate(row.of?.records_out_per_second)),
          help: "Records that its tasks send in a second",
        },
        {
          id: "busy",
          title: "Busy",
          number: true,
          optional: true,
          value: (row) => row.of?.busy_most ?? null,
          view: (row) => percent(row.of?.busy_most),
          help: "Share of an executor's time that its tasks take, where this is highest",
        },
        {
          id: "blocked",
          title: "Held back",
          number: true,
          narrow: true,
          value: (row) => row.of?.blocked_most ?? null,
          view: (row) => percent(row.of?.blocked_most),
          help: "Share of the time in which its slowest task could send nothing",
        },
        {
          id: "queue",
          title: "Queue",
          number: true,
          value: (row) => row.of?.queue_bytes ?? null,
          view: (row) => bytes(row.of?.queue_bytes),
          help: "Data that waits at its inputs",
        },
      ],
    });
  }

  close() {
    this.picture.close();
    this.panel.close();
    this.charts.close();
  }

  /** Opens the panel of a processor, or closes it. @param {number | null} id */
  choose(id) {
    const { query } = place();
    const last = Number(query.get("processor") ?? query.get("group") ?? -1);
    keepAll({ processor: id === null ? "" : String(id), group: "" });
    const { opener } = this;
    this.opener = null;
    if (id !== null) return;
    // The panel can have had the focus, which returns to where the person has opened it.
    requestAnimationFrame(() => {
      if (document.activeElement !== document.body) return;
      if (opener?.isConnected) opener.focus();
      else this.picture.show(last);
    });
  }

  /**
   * Opens the panel of a processor from the list, which can be far below it.
   * @param {number} id @param {EventTarget | null} from
   */
  open(id, from) {
    this.choose(id);
    this.opener = from instanceof HTMLElement ? from : null;
    requestAnimationFrame(() => this.panel.show());
  }

  /** @param {KeyboardEvent} event */
  key({ key }) {
    const { query } = place();
    if (key === "f") this.picture.fit();
    else if (key === "c" && this.cause !== null) this.picture.show(this.cause);
    else if (key === "Escape" && (query.has("processor") || query.has("group"))) this.choose(null);
    else return false;
    return true;
  }

  /** @param {import("./app.js").Shown} shown */
  view(shown) {
    const { watch, app } = shown;
    const { rows, byId, edges, holders, sentences } = watch.model;
    const { query } = place();
    const way = WAYS.find((it) => it.id === query.get("show"))?.id ?? "";
    const row = byId.get(Number(query.get("processor") ?? -1));
    const groups = this.focus.groups(rows, edges, row?.id ?? null, way);
    /** @param {number} id */
    const boxOf = (id) => groups.find((it) => it.members.includes(id));
    const failed = rows.find((it) => it.state === "failed")?.id;
    // The cause that the sentences name first.
    const worst = failed ?? sentences.find((it) => it.about !== undefined)?.about ?? -1;
    this.cause = boxOf(worst)?.id ?? null;
    const chosen = boxOf(row?.id ?? Number(query.get("group") ?? -1));
    const panel = this.side(chosen, row, byId, shown);
    const of = [watch.model, groups];
    // With the second of the first two answers, all boxes of a large graph would be made again.
    const waits = watch.isOpening && rows.length > WHOLE_MAX && this.drawn.boxes.length === 0;
    if (!waits && (this.drawn.of.some((it, at) => it !== of[at]) || this.drawn.of.length === 0)) {
      const held = (/** @type {import("../graph/topology.js").Edge} */ it) =>
        holders.get(it.from) === it.to ? "held" : "";
      const lines = streams(groups, edges, held, flowsOf(edges, byId));
      this.drawn = { of, boxes: boxes(groups, byId), streams: lines };
    }
    return [
      h(
        "div",
        { class: panel ? "picture with-panel" : "picture" },
        rows.length > 0 && !waits
          ? [
              this.tools(rows.length > WHOLE_MAX, way),
              this.picture.draw({
                boxes: this.drawn.boxes,
                streams: this.drawn.streams,
                chosen: chosen?.id ?? null,
                choose: (id) => {
                  const isGroup = (boxOf(id)?.members.length ?? 0) > 1;
                  if (id === chosen?.id) this.choose(null);
                  else if (isGroup) keepAll({ processor: "", group: String(id) });
                  else this.choose(id);
                },
              }),
            ]
          : null,
        panel,
      ),
      h(
        "div",
        { class: "below-picture" },
        h("div", { key: "charts" }, this.charts.view(watch, row?.name ?? null, SHOWN)),
        h("div", { key: "list" }, this.table.view(rows)),
      ),
      asCommand("GET", `apps/${app}/dag`, `app ${app}`),
    ];
  }
  /**
   * What stands beside the picture about the chosen box.
   * @param {import("../graph/fold.js").Group | undefined} group @param {Row | undefined} row
   * @param {Map<number, Row>} rows @param {import("./app.js").Shown} shown
   */
  side(group, row, rows, { watch, app }) {
    if (row) {
      const operators = watch.graph.processors.find((it) => it.id === row.id)?.operators ?? "";
      return this.panel.processor(row, {
        app,
        operators,
        output: watch.output[row.name],
        isRunning: watch.isLive && !store.isJob,
        watch,
      });
    }
    // Only the panel of a processor shows tasks, so their figures are not asked for any more.
    this.panel.close();
    if (!group || group.members.length < 2) return null;
    const members = group.members.flatMap((it) => rows.get(it) ?? []);
    return this.panel.group(group.name, members, () => {
      this.focus.unfold(group.members);
      this.choose(null);
    });
  }

  /** @param {boolean} isLarge @param {import("../graph/focus.js").Way} way */
  tools(isLarge, way) {
    const { picture, focus } = this;
    const ways = WAYS.map((it) => ({ value: it.id, text: it.title }));
    return h(
      "div",
      { class: "tools" },
      isLarge ? choice("Show", ways, way, (value) => keep("show", value)) : null,
      focus.unfolded.size > 0
        ? h(
            "button",
            {
              onclick: () => {
                focus.reset();
                redraw();
              },
            },
            "Fold again",
          )
        : null,
      h("span", { class: "space" }),
      this.cause === null
        ? null
        : h(
            "button",
            {
              onclick: () => this.cause !== null && picture.show(this.cause),
              title: "Key c",
            },
            "Show the cause",
          ),
      h(
        "button",
        { onclick: () => picture.zoom(1 / ZOOM_STEP), "aria-label": "Smaller" },
        "\u2212",
      ),
      h("button", { onclick: () => picture.zoom(ZOOM_STEP), "aria-label": "Larger" }, "+"),
      h("button", { onclick: () => picture.fit(), title: "Key f" }, "Whole graph"),
    );
  }
}
