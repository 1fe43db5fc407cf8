/** What the processes of an app have logged last, on all nodes. */

import { quoted } from "../base/arguments.js";
import { addressOf } from "../base/names.js";
import { get } from "../base/rest.js";
import { keep, place } from "../base/route.js";
import { may, noteRefusal, redraw, store } from "../base/store.js";
import { named, save, sentence, visible, withoutTerminalCodes } from "../base/text.js";
import { h } from "../base/view.js";
import { choice } from "../parts/choice.js";
import { asCommand } from "../parts/command.js";
import { readAt } from "../parts/when.js";
import { line } from "./line.js";

/** Bytes from the end of each log. */
const BYTES = 64 * 1024;
/** Time between two looks at logs that are followed. */
const FOLLOW_MS = 3000;
/** A followed log is read alone; with each of these looks, new processes are looked for too. */
const ALL_EVERY = 5;
/** A log that is scrolled to its end, or nearly so, stays there; in pixels. */
const END_PX = 40;

/** @typedef {import("../base/types.js").LogEnd} LogEnd */

/** @param {LogEnd} a @param {LogEnd} b */
const inOrder = (a, b) => a.process.localeCompare(b.process, "en", { numeric: true });

/** @param {LogEnd} log */
const nameOf = (log) => `${log.process} on ${addressOf(log.node)}`;

export class Logs {
  constructor() {
    /** @type {import("../base/types.js").Logs | null} */
    this.logs = null;
    this.problem = "";
    /** When the logs were read, in milliseconds. */
    this.at = 0;
    this.asked = false;
    this.follows = false;
    /** The process whose log is shown, as nodes name it. */
    this.process = "";
    /** Counts the looks at a log that is followed. */
    this.looks = 0;
    this.closed = false;
    /** What shows the lines. @type {Element | null} */
    this.lines = null;
    /** The text on the page, and what it was made from. */
    this.drawn = {
      of: /** @type {unknown[]} */ ([]),
      part: /** @type {import("../base/view.js").Part | null} */ (null),
    };
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;
  }

  close() {
    this.closed = true;
    clearTimeout(this.timer);
  }

  /** @param {number} app */
  async read(app) {
    this.asked = true;
    clearTimeout(this.timer);
    try {
      if (!document.hidden || !this.logs) {
        this.looks += 1;
        const isWhole = !this.follows || this.looks % ALL_EVERY === 0;
        await this.ask(app, isWhole ? "" : this.process);
        this.at = Date.now();
        this.problem = "";
      }
    } catch (error) {
      this.problem = noteRefusal(error).message;
    }
    if (this.closed) return;
    if (this.follows) this.timer = setTimeout(() => void this.read(app), FOLLOW_MS);
    const { lines } = this;
    const isAtEnd = lines && lines.scrollHeight - lines.scrollTop - lines.clientHeight < END_PX;
    redraw();
    // The new lines are in the document after the next frame has begun.
    if (isAtEnd) requestAnimationFrame(() => this.showEnd());
  }

  /**
   * Reads all logs, or that of one process again.
   * @param {number} app @param {string} process
   */
  async ask(app, process) {
    const query = new URLSearchParams({ bytes: String(BYTES) });
    if (process) query.set("process", process);
    /** @type {import("../base/types.js").Logs} */
    const read = await get(`apps/${app}/logs?${query}`);
    const known = process ? (this.logs?.logs ?? []) : [];
    const others = known.filter((it) => it.process !== process);
    this.logs = { missing: read.missing, logs: [...others, ...read.logs].sort(inOrder) };
  }

  showEnd() {
    if (this.lines) this.lines.scrollTop = this.lines.scrollHeight;
  }

  /** @param {import("./app.js").Shown} shown */
  view({ app }) {
    if (!may("operator") && !store.saved) {
      return h(
        "p",
        { class: "quiet" },
        "Logs can have the data of users: only an operator reads them.",
      );
    }
    if (!this.asked) void this.read(app);
    const logs = this.logs?.logs ?? [];
    const { query } = place();
    const chosen = logs.find((it) => nameOf(it) === query.get("process")) ?? logs[0];
    this.process = chosen?.process ?? "";
    const names = logs.map((it) => ({ value: nameOf(it), text: visible(nameOf(it)) }));
    return [
      this.problem ? h("p", { class: "problem", role: "alert" }, sentence(this.problem)) : null,
      this.logs?.missing.map((it) =>
        h("p", { key: it, class: "problem" }, "A node does not answer: ", sentence(it)),
      ),
      h(
        "div",
        { class: "buttons" },
        chosen ? choice("Process", names, nameOf(chosen), (it) => keep("process", it)) : null,
        h(
          "label",
          { class: "filter" },
          "Filter",
          h("input", {
            type: "search",
            "data-filter": "",
            value: query.get("text") ?? "",
            oninput: (/** @type {Event} */ event) =>
              keep("text", /** @type {HTMLInputElement} */ (event.target).value),
          }),
        ),
        h(
          "label",
          { class: "filter" },
          h("input", {
            type: "checkbox",
            checked: this.follows,
            onchange: () => {
              this.follows = !this.follows;
              if (this.follows) this.showEnd();
              void this.read(app);
            },
          }),
          "Follow",
        ),
        h("button", { onclick: () => this.read(app) }, "Read again"),
        chosen ? h("button", { onclick: () => save(`app-${app}.log`, chosen.text) }, "Save") : null,
        readAt(this.at),
      ),
      chosen
        ? this.text(chosen, query.get("text") ?? "")
        : this.logs
          ? h("p", { class: "quiet" }, "The processes of the app have logged nothing yet.")
          : null,
      asCommand(
        "GET",
        `apps/${app}/logs`,
        chosen ? `logs ${app} --process ${quoted(chosen.process)}` : `logs ${app}`,
      ),
    ];
  }

  /**
   * A log can have thousands of lines, so they are made once.
   * @param {LogEnd} log @param {string} filter
   */
  text(log, filter) {
    const of = [log, filter, store.utc];
    if (this.drawn.part && this.drawn.of.every((it, at) => it === of[at])) return this.drawn.part;
    const wanted = filter.toLowerCase();
    const isWanted = (/** @type {string} */ it) => {
      const text = withoutTerminalCodes(it);
      return text !== "" && text.toLowerCase().includes(wanted);
    };
    const lines = log.text.split(/\r?\n/).filter(isWanted);
    const part = h(
      "div",
      null,
      log.cut
        ? h(
            "p",
            { class: "quiet" },
            "Node ",
            named(addressOf(log.node)),
            " has earlier lines. To read them, add ",
            h("code", null, "--bytes 12000000"),
            " to the command below.",
          )
        : null,
      h(
        "pre",
        {
          key: nameOf(log),
          class: "log",
          tabindex: "0",
          "aria-label": "Log",
          // The last lines are what people look for.
          ref: (/** @type {Element} */ node) => {
            this.lines = node;
            this.showEnd();
          },
        },
        lines.length > 0 ? lines.map((it) => line(it, store.utc)) : "No line has this text.",
      ),
    );
    this.drawn = { of, part };
    return part;
  }
}
