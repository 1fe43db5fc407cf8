/** What an operator keeps for a key, as of the last committed epoch or of a savepoint. */

import { quoted } from "../base/arguments.js";
import { exact } from "../base/format.js";
import { send } from "../base/rest.js";
import { may, noteRefusal, redraw, store } from "../base/store.js";
import { named, said, sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { asCommand } from "../parts/command.js";
import { indented } from "./record.js";

/** Characters of an answer that the page shows. */
const SHOWN_MAX = 100_000;

export class State {
  constructor() {
    /** What the person has typed. Keys are the users' data, so they stay out of the address. */
    this.form = { operator: "", key: "", savepoint: "" };
    /** @type {{key: string, state: import("../base/types.js").KeyState, text: string} | null} */
    this.found = null;
    this.problem = "";
    /** Counts the requests, so that only the answer to the last one is shown. */
    this.asked = 0;
    this.isBusy = false;
  }

  /** @param {number} app */
  path(app) {
    const { operator, key, savepoint } = this.form;
    const query = new URLSearchParams(savepoint ? { key, savepoint } : { key });
    return `apps/${app}/state/${encodeURIComponent(operator)}?${query}`;
  }

  /** @param {number} app */
  async read(app) {
    const number = (this.asked += 1);
    const { key } = this.form;
    this.isBusy = true;
    redraw();
    let [found, problem] = [/** @type {State["found"]} */ (null), ""];
    try {
      // The text is shown as it is: to parse it would change long numbers.
      const text = await (await send("GET", this.path(app))).text();
      found = {
        key,
        state: JSON.parse(text),
        text: text.slice(text.indexOf('"entries":') + 10, -1),
      };
    } catch (error) {
      problem = noteRefusal(error).message;
    }
    if (number !== this.asked) return;
    Object.assign(this, { found, problem, isBusy: false });
    redraw();
  }

  /**
   * @param {"operator" | "key" | "savepoint"} name @param {string} title
   * @param {import("../base/view.js").Props} props
   */
  field(name, title, props) {
    const oninput = (/** @type {Event} */ event) => {
      this.form[name] = /** @type {HTMLInputElement} */ (event.target).value;
      redraw();
    };
    const common = { value: this.form[name], autocomplete: "off", spellcheck: "false", oninput };
    return h("label", { class: "field" }, title, h("input", { type: "text", ...common, ...props }));
  }

  /** @param {import("./app.js").Shown} shown */
  view({ app, watch }) {
    if (!may("operator")) {
      return h("p", { class: "quiet" }, "State is the users' data, so it needs the role operator.");
    }
    const names = watch.model.rows.filter((it) => it.kind === "operator").map((it) => it.name);
    const { operator, key, savepoint } = this.form;
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      void this.read(app);
    };
    const of = savepoint ? ` --savepoint ${quoted(savepoint)}` : "";
    const command = `state ${app} ${quoted(operator)} --key ${quoted(key)}${of}`;
    return [
      h(
        "form",
        { class: "lookup", onsubmit },
        this.field("operator", "Operator", { list: "state-operators", required: true }),
        h(
          "datalist",
          { id: "state-operators" },
          names.map((name) => h("option", { key: name, value: name })),
        ),
        this.field("key", "Key", { placeholder: '42, a text, or JSON such as [7,"de"]' }),
        store.isJob
          ? null
          : this.field("savepoint", "Savepoint", { placeholder: "the last epoch" }),
        h("button", { type: "submit", disabled: this.isBusy }, "Show state"),
      ),
      this.problem ? h("p", { class: "problem", role: "alert" }, sentence(this.problem)) : null,
      this.found ? this.answer(this.found) : null,
      operator ? asCommand("GET", this.path(app), command) : null,
    ];
  }

  /** @param {NonNullable<State["found"]>} found */
  answer({ key, state, text }) {
    const has = state.entries.length > 0;
    return [
      h(
        "p",
        { role: "status" },
        named(state.operator),
        has ? " has this state for the key " : " has no state for the key ",
        named(key),
        ` in epoch ${exact(state.epoch)}${has ? ":" : "."}`,
      ),
      has ? h("pre", { tabindex: "0" }, said(indented(text.slice(0, SHOWN_MAX)), SHOWN_MAX)) : null,
    ];
  }
}
