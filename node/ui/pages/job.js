/** A job that is to run: its program, the form of its own options, and its graph. */

import { GIVEN, keyOf, quoted, read, words, write } from "../base/arguments.js";
import { bytes, percent } from "../base/format.js";
import { hex, problemOf, Problem, send, sendFile } from "../base/rest.js";
import { may, noteRefusal, redraw } from "../base/store.js";
import { clip, named, sentence, visible } from "../base/text.js";
import { h } from "../base/view.js";
import { Difference } from "./difference.js";

/** @typedef {import("../base/types.js").JobDescription} JobDescription */
/** @typedef {import("../base/types.js").JobOption} JobOption */
/** @typedef {import("../graph/topology.js").Graph} Graph */

/** Time after the last key until the job is asked for its graph again. */
const TYPING_MS = 600;
/** A browser reads a program as a whole to name it; larger ones are named by the node. */
const DIGEST_MAX = 256 * 1024 * 1024;

const AMBIGUOUS =
  "The form does not know which option has which value: write unknown options as --NAME=VALUE.";

/** The name under which nodes store a program. @param {Blob} file */
const digest = async (file) => hex(await crypto.subtle.digest("SHA-256", await file.arrayBuffer()));

/**
 * Opens a part of a form when it appears. After that, only the person opens and closes it: it must
 * not close while a field in it is emptied.
 * @param {boolean} isOpen
 */
export const openIf = (isOpen) => (/** @type {HTMLDetailsElement} */ node) => {
  node.open = isOpen;
};

export class Job {
  constructor() {
    /** @type {File | null} */
    this.file = null;
    /** The name of the program on the nodes, once it is there. */
    this.binary = "";
    /** The program of a running app, which stays unless the person chooses another. */
    this.usual = "";
    /** @type {Promise<void> | null} */
    this.upload = null;
    /** What happens at the moment. */
    this.step = "";
    this.problem = "";
    /** @type {JobDescription | null} */
    this.description = null;
    /** The arguments as one line, for those who prefer it and if no option is known. */
    this.line = "";
    this.isLine = false;
    this.isTyped = false;
    /** The arguments with which the form began. */
    this.first = "";
    /** @type {import("../base/arguments.js").Values} */
    this.values = {};
    /** Arguments that the fields do not explain. */
    this.other = "";
    /** Counts the questions: only the answer to the last one counts. */
    this.asked = 0;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;
    this.difference = new Difference();
  }

  close() {
    clearTimeout(this.timer);
    this.difference.close();
  }

  get options() {
    return this.description?.options ?? null;
  }

  /** The arguments of its command line. @returns {string[]} */
  get arguments() {
    const { options, isLine } = this;
    return options && !isLine ? write(options, this.values, this.other) : words(this.line);
  }

  /**
   * The chosen file as a command names it. Words stand in for what is not known yet.
   * @returns {{name: string, binary: string}}
   */
  get inCommand() {
    return { name: this.file?.name ?? "PROGRAM", binary: this.binary || "SHA256" };
  }

  /** True if the person has changed the program or its arguments. */
  get isChanged() {
    return this.file !== null || JSON.stringify(this.arguments) !== this.first;
  }

  /** Changes between a form and one line. If the form could mean something else, the line stays. */
  turn() {
    try {
      const given = this.arguments;
      const { isSure, ...fields } = read(this.options ?? [], given);
      if (this.isLine && !isSure) throw new Problem("bad_request", AMBIGUOUS);
      if (this.isLine) Object.assign(this, fields);
      else this.line = given.map(quoted).join(" ");
      this.isLine = !this.isLine;
      this.problem = "";
    } catch (error) {
      this.problem = problemOf(error).message;
    }
    redraw();
  }

  /**
   * Begins with a program that the nodes have.
   * @param {string} binary @param {string[]} given its arguments
   */
  async begin(binary, given) {
    this.usual = binary;
    this.binary = binary;
    this.line = given.map(quoted).join(" ");
    this.first = JSON.stringify(given);
    await this.describe();
  }

  /** @param {File | null} file */
  choose(file) {
    this.file = file;
    this.binary = file ? "" : this.usual;
    if (!this.usual) this.description = null;
    this.problem = "";
    this.upload = null;
    if (!file) void this.describe();
    // A refusal stands in the form.
    else if (may("admin")) void this.ready().catch(() => {});
    redraw();
  }

  /** Makes sure that the nodes have the program. */
  ready() {
    if (this.binary || !this.file) return Promise.resolve();
    const { file } = this;
    this.upload ??= this.send(file).catch((error) => {
      // The next call tries it once more.
      if (this.file === file) this.upload = null;
      this.problem = noteRefusal(error).message;
      this.step = "";
      redraw();
      throw error;
    });
    return this.upload;
  }

  /** @param {File} file */
  async send(file) {
    const doing = (/** @type {string} */ text) => {
      if (this.file !== file) return;
      this.step = text;
      redraw();
    };
    const sent = (/** @type {number} */ share) =>
      doing(`Uploading ${bytes(file.size)}: ${percent(share)}`);
    let binary;
    if (globalThis.isSecureContext && file.size <= DIGEST_MAX) {
      doing("Reading the program\u2026");
      binary = await digest(file);
      try {
        await send("HEAD", `binaries/${binary}`);
      } catch (error) {
        // The node says with 404 that it does not have the program yet.
        if (noteRefusal(error).code !== "404") throw error;
        sent(0);
        await sendFile("PUT", `binaries/${binary}`, file, sent);
      }
    } else {
      sent(0);
      /** @type {import("../base/types.js").Uploaded} */
      const uploaded = await sendFile("POST", "binaries", file, sent);
      binary = uploaded.sha256;
    }
    if (this.file !== file) return;
    this.binary = binary;
    doing("");
    await this.describe();
  }

  /** Asks the program for its options, and for its graph with these arguments. */
  async describe() {
    if (!this.binary) return;
    const turn = ++this.asked;
    try {
      const given = this.arguments;
      const path = `binaries/${this.binary}/describe`;
      const response = await send("POST", path, { body: { arguments: given } });
      /** @type {JobDescription} */
      const description = await response.json();
      if (turn !== this.asked) return;
      const isFirst = !this.options;
      this.description = description;
      this.problem = "";
      // The line that a person has typed stays, because it can be in use.
      if (isFirst && description.options) {
        const { isSure, ...fields } = read(description.options, given);
        this.isLine = this.isTyped || !isSure;
        if (!this.isLine) {
          Object.assign(this, fields);
          // The form can write the same arguments in another way.
          this.first = JSON.stringify(this.arguments);
        }
      }
    } catch (error) {
      if (turn !== this.asked) return;
      this.problem = noteRefusal(error).message;
    }
    redraw();
  }

  /** @param {() => void} change */
  edit(change) {
    change();
    clearTimeout(this.timer);
    this.timer = setTimeout(() => void this.describe(), TYPING_MS);
    redraw();
  }

  /** The field for the program. @param {string} help */
  program(help) {
    const { file, step } = this;
    return h(
      "label",
      { class: "field" },
      "Program",
      h("input", {
        type: "file",
        onchange: (/** @type {Event} */ event) =>
          this.choose(/** @type {HTMLInputElement} */ (event.target).files?.[0] ?? null),
      }),
      h(
        "span",
        { class: "quiet", role: "status" },
        file ? [named(file.name), `, ${bytes(file.size)}${step ? `. ${step}` : ""}`] : help,
      ),
    );
  }

  /** The fields of its options. */
  fields() {
    const { options, line, isLine } = this;
    if (!options || isLine) {
      return [
        this.text("Arguments", line, ARGUMENTS_HELP, (text) => {
          this.line = text;
          this.isTyped = text !== "";
        }),
        options ? this.turner("Fill in a form instead") : null,
      ];
    }
    const own = options.filter((it) => !it.runtime);
    const common = options.filter((it) => it.runtime);
    const isSet = common.some((it) => this.values[keyOf(it)]) || this.other !== "";
    return [
      own.length === 0
        ? h("p", { class: "quiet" }, "The job has no options of its own.")
        : own.map((it) => this.field(it)),
      h(
        "details",
        { class: "more", ref: openIf(isSet) },
        h("summary", null, "Options that every job has"),
        common.map((it) => this.field(it)),
        this.text("Other arguments", this.other, ARGUMENTS_HELP, (text) => (this.other = text)),
      ),
      this.turner("Write the arguments as one line instead"),
    ];
  }

  /** @param {string} text */
  turner(text) {
    return h("button", { type: "button", class: "link", onclick: () => this.turn() }, text);
  }

  /** @param {JobOption} option */
  field(option) {
    const { name, help, choices, required, repeats, takes_value: takes } = option;
    const key = keyOf(option);
    const value = this.values[key] ?? "";
    const set = (/** @type {string} */ text) => (this.values[key] = text);
    const usual = option.default.join(" ");
    if (!takes && option.option !== null) {
      return h(
        "label",
        { class: "check", key },
        h("input", {
          type: "checkbox",
          checked: value !== "",
          onchange: () => this.edit(() => set(value ? "" : GIVEN)),
        }),
        h("span", null, visibleName(key), h("span", { class: "quiet" }, sentence(help, 500))),
      );
    }
    if (choices.length > 0 && !repeats) {
      return h(
        "label",
        { class: "field", key },
        visibleName(key),
        h(
          "select",
          {
            onchange: (/** @type {Event} */ event) =>
              this.edit(() => set(/** @type {HTMLSelectElement} */ (event.target).value)),
          },
          // The line of arguments can have had a value that the job does not know.
          [...new Set(["", ...choices, value])].map((it) =>
            h(
              "option",
              { key: it, value: it, selected: it === value },
              it ? shownValue(it) : usual ? `${shownValue(usual)} (default)` : "not given",
            ),
          ),
        ),
        h("span", { class: "quiet" }, sentence(help, 500)),
      );
    }
    const hint = repeats ? ". Separate several by spaces" : "";
    const must = required ? " (needed)" : "";
    return this.text(
      visibleName(key) + must,
      value,
      help + hint,
      set,
      shownValue(usual || name),
      key,
    );
  }

  /**
   * @param {string} title @param {string} value @param {string} help
   * @param {(text: string) => void} set @param {string} [usual] @param {string} [key]
   */
  text(title, value, help, set, usual, key = title) {
    return h(
      "label",
      { class: "field", key },
      title,
      h("input", {
        value,
        autocomplete: "off",
        spellcheck: "false",
        placeholder: usual,
        oninput: (/** @type {Event} */ event) =>
          this.edit(() => set(/** @type {HTMLInputElement} */ (event.target).value)),
      }),
      h("span", { class: "quiet" }, sentence(help, 500)),
    );
  }

  /**
   * Its graph, compared with that of an earlier version.
   * @param {Graph | null} before
   */
  graph(before) {
    const { description } = this;
    if (!description) return null;
    const { name, problems, graph } = description;
    return h(
      "section",
      { class: "preview", "aria-label": "Graph of the job" },
      h("h2", null, named(name, 60)),
      problems.map((it, at) => h("p", { key: at, class: "reason" }, sentence(it, 1000))),
      graph
        ? this.difference.view(before, graph)
        : h("p", { class: "quiet" }, "The graph appears here when the arguments are complete."),
    );
  }
}

const ARGUMENTS_HELP =
  "As on a command line: quote an argument that has spaces. Give files as whole paths.";

/** A value that an option can have. @param {string} text */
const shownValue = (text) => visible(clip(text, 100));

/** @param {string} key */
const visibleName = (key) => visible(clip(key, 60));
