/** Changes an app while it runs: another program or other arguments, and the way back. */

import { conditionOf, hasEnded } from "../base/apps.js";
import { quoted } from "../base/arguments.js";
import { exact, several } from "../base/format.js";
import { Poll } from "../base/poll.js";
import { changeKey, send } from "../base/rest.js";
import { link, openApp } from "../base/route.js";
import { noteRefusal, redraw, store } from "../base/store.js";
import { clip, named, said, sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { asCommand } from "../parts/command.js";
import { tell } from "../parts/dialog.js";
import { appSign } from "../parts/signs.js";
import { Table } from "../parts/table.js";
import { action } from "./actions.js";
import { askForChange, askForScale, EFFECT, follow, Preview } from "./change.js";
import { Job } from "./job.js";

/** @typedef {import("../base/types.js").VersionInfo} VersionInfo */

const EVERY_MS = 2000;
/** Digits of a program's name that tell versions apart. */
const DIGITS = 12;
const FAILURE =
  "If the new version fails before its first epoch, the last one that worked runs again.";
const IN_PART =
  "The app pauses after one last epoch, and continues from there under a new number: each record " +
  "counts once. Operators that you have not named keep their program, their arguments and, " +
  "except for sinks, their memory.";
const ONLY_HELP =
  "By default, the whole app is replaced. Name all operators that differ, also new ones and " +
  "those that are gone. Separate them by commas";
/** Time after the last change of the form until the cluster is asked what it would do. */
const TYPING_MS = 800;

/** @param {VersionInfo} a @param {VersionInfo} b */
const isSame = (a, b) =>
  a.binary === b.binary &&
  a.executors === b.executors &&
  JSON.stringify(a.arguments) === JSON.stringify(b.arguments);

/** Whether a version has committed an epoch of its own. @param {VersionInfo} it */
const worked = (it) => (it.worked ? "yes" : hasEnded(it) ? "no" : "not yet");

/** True if a version has not ended, and was not told to. @param {VersionInfo} it */
const goesOn = ({ state }) => state === "running" || state === "waiting";

/**
 * Says which version comes after an app. It prepares while the app still runs.
 * @param {VersionInfo} next @param {boolean} runs true if the app has not ended yet
 */
function successor({ app }, runs) {
  const name = runs ? `App ${app}` : `app ${app}`;
  const to = h("a", { href: link(["apps", app, "versions"]) }, name);
  return h(
    "p",
    { class: "reason" },
    runs
      ? [to, " prepares to take over from this version."]
      : ["This version was replaced by ", to, "."],
  );
}

export class Versions {
  constructor() {
    /** @type {Poll<VersionInfo[]> | null} */
    this.poll = null;
    this.app = 0;
    /** The present graph. @type {import("../graph/topology.js").Graph} */
    this.graph = { processors: [], edges: [] };
    /** The form of a new version, while it is open. @type {Job | null} */
    this.job = null;
    /** The text in the field for the operators to replace. */
    this.only = "";
    this.preview = new Preview();
    /** The change for which the preview was asked. */
    this.previewed = "";
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;
    this.isBusy = false;
    this.problem = "";
    this.sent = "";
    this.changeKey = "";
    /** @type {Table<VersionInfo>} */
    this.table = new Table({
      name: "versions",
      sort: "-app",
      key: (row) => row.app,
      empty: "The app has no versions.",
      columns: [
        {
          id: "app",
          title: "Version",
          narrow: true,
          value: (row) => row.app,
          view: (row) =>
            row.app === this.app
              ? h("strong", null, `app ${row.app}`)
              : h("a", { href: link(["apps", row.app, "versions"]) }, `app ${row.app}`),
        },
        {
          id: "state",
          title: "State",
          narrow: true,
          value: (row) => row.state,
          view: (row) => appSign(conditionOf(store.apps?.find((it) => it.app === row.app) ?? row)),
        },
        {
          id: "committed",
          title: "Epoch",
          number: true,
          value: (row) => row.committed,
          view: (row) => exact(row.committed),
        },
        {
          id: "worked",
          title: "Worked",
          value: (row) => (row.worked ? 0 : 1),
          copy: worked,
          view: worked,
          help: "Has committed an epoch of its own",
        },
        {
          id: "executors",
          title: "Executors",
          number: true,
          optional: true,
          value: (row) => row.executors ?? null,
        },
        {
          id: "binary",
          title: "Program",
          value: (row) => row.binary,
          view: (row) => h("code", { title: row.binary }, row.binary.slice(0, DIGITS)),
        },
        {
          id: "arguments",
          title: "Arguments",
          value: (row) => clip(row.arguments.join(" "), 500),
          view: (row) => said(row.arguments.map(quoted).join(" "), 300),
        },
        {
          id: "reason",
          title: "Reason",
          value: (row) => clip(row.reason, 500) || null,
          view: (row) => sentence(row.reason, 300),
          optional: true,
        },
        {
          id: "action",
          title: "Action",
          narrow: true,
          value: () => null,
          view: (row) => this.back(row),
        },
      ],
    });
  }

  /** Leaves the form as it is: the page can show it again. */
  close() {
    this.poll?.close();
    this.poll = null;
    this.job?.difference.close();
  }

  /** The operators to replace; empty for the whole app. @returns {string[]} */
  get part() {
    return this.only
      .split(",")
      .map((it) => it.trim())
      .filter(Boolean);
  }

  /** What is different in the form; null if nothing is. @param {Job} job */
  change(job) {
    /** @type {{binary?: string, arguments?: string[], only?: string[]}} */
    const body = {};
    // If a person has chosen the program that runs already, the cluster says so.
    if (job.file) body.binary = job.binary;
    if (JSON.stringify(job.arguments) !== job.first) body.arguments = job.arguments;
    if (Object.keys(body).length === 0) return null;
    if (this.part.length > 0) body.only = this.part;
    return body;
  }

  /** Asks what the change in the form would do. @param {Job} job */
  foresee(job) {
    if (!job.binary || job.step) return;
    const body = this.change(job);
    const text = JSON.stringify(body);
    if (text === this.previewed) return;
    this.previewed = text;
    clearTimeout(this.timer);
    this.preview.forget();
    if (!body) return;
    const { preview } = this;
    const path = `apps/${this.app}/update`;
    this.timer = setTimeout(() => void preview.ask(path, body), TYPING_MS);
  }

  get current() {
    return this.poll?.answer?.find((it) => it.app === this.app);
  }

  /**
   * The button that lets a version run on although the next one prepares to take over.
   * @param {string} text @param {VersionInfo} version @param {VersionInfo} next
   */
  keep(text, { app }, next) {
    return action(text, "operator", () =>
      askForChange({
        title: `Keep the version of app ${app}?`,
        text: `It runs on, and app ${next.app} ends before it takes over.`,
        action: "Keep it",
        path: `apps/${next.app}/rollback`,
        body: { to: app },
        graph: this.graph,
      }),
    );
  }

  /** The button that returns to an earlier version. @param {VersionInfo} version */
  back(version) {
    const { current, app } = this;
    if (!current || version.app >= app) return null;
    if (goesOn(version)) return hasEnded(current) ? null : this.keep("Keep it", version, current);
    if (isSame(version, current)) return null;
    return action("Return to it", "operator", () =>
      askForChange({
        title: `Return to the version of app ${version.app}?`,
        text: `${EFFECT} It does not undo what the later version has written.`,
        action: "Return",
        path: `apps/${app}/rollback`,
        body: { to: version.app },
        graph: this.graph,
      }),
    );
  }

  /** Opens the form with the present program and arguments. @param {VersionInfo} current */
  open({ binary, arguments: given }) {
    this.job = new Job();
    this.only = "";
    this.preview = new Preview();
    this.previewed = "";
    this.problem = "";
    void this.job.begin(binary, given);
    redraw();
  }

  /** @param {Job} job */
  async apply(job) {
    if (this.isBusy) return;
    this.isBusy = true;
    this.problem = "";
    const shown = openApp();
    redraw();
    try {
      await job.ready();
      const body = this.change(job);
      const text = JSON.stringify([this.app, body]);
      if (text !== this.sent) this.changeKey = changeKey();
      this.sent = text;
      const sent = await send("POST", `apps/${this.app}/update`, { body, key: this.changeKey });
      job.close();
      this.job = null;
      tell(await follow(shown, sent));
    } catch (error) {
      this.problem = noteRefusal(error).message;
      // The person looks at something else.
      if (!this.poll) tell(`The app was not changed: ${this.problem}`, false);
    }
    this.isBusy = false;
    redraw();
  }

  /** @param {import("./app.js").Shown} shown */
  view({ watch, app, summary }) {
    this.graph = watch.graph;
    this.app = app;
    this.poll ??= new Poll(`apps/${app}/versions`, EVERY_MS);
    const { answer, problem, isOld } = this.poll;
    const { current, job } = this;
    const next = answer?.find((it) => it.app > app && !hasEnded(it));
    return [
      problem ? h("p", { class: "problem", role: "alert" }, sentence(problem.message)) : null,
      next ? successor(next, current !== undefined && !hasEnded(current)) : null,
      next && current && goesOn(current)
        ? h("div", { class: "buttons" }, this.keep("Keep this version", current, next))
        : null,
      answer ? h("div", { class: isOld ? "old" : "" }, this.table.view(answer)) : null,
      asCommand("GET", `apps/${app}/versions`, `versions ${app}`),
      current && !job && !next
        ? h(
            "div",
            { class: "buttons" },
            action("Change the app", "admin", () => this.open(current), "main"),
            action("Change the number of executors", "operator", () =>
              askForScale({
                title: "How many executors?",
                now: `The app has ${several(summary.executors, "executor")} now.`,
                path: `apps/${app}`,
                body: (executors) => ({ executors }),
                graph: watch.graph,
              }),
            ),
          )
        : null,
      job && current ? this.form(job, watch.graph, summary.name) : null,
    ];
  }

  /** The field for the operators to replace. */
  partField() {
    return h(
      "label",
      { class: "field", key: "only these operators" },
      "Replace only these operators",
      h("input", {
        value: this.only,
        autocomplete: "off",
        spellcheck: "false",
        oninput: (/** @type {Event} */ event) => {
          this.only = /** @type {HTMLInputElement} */ (event.target).value;
          redraw();
        },
      }),
      h("span", { class: "quiet" }, ONLY_HELP),
    );
  }

  /** @param {Job} job @param {import("../graph/topology.js").Graph} graph @param {string} name */
  form(job, graph, name) {
    let given = "--";
    let isChanged = false;
    /** @type {import("../parts/command.js").Sent} */
    let sent = {};
    try {
      const all = job.arguments.map(quoted).join(" ");
      given = all ? `-- ${all}` : "--no-arguments";
      isChanged = job.isChanged;
      const body = this.change(job);
      const program = job.file && job.inCommand;
      sent = { body: program ? { ...body, binary: program.binary } : body, program };
      this.foresee(job);
    } catch {
      // A quote is open while the person types.
    }
    const problem = this.problem || job.problem;
    const program = job.file ? ` ${quoted(job.file.name)}` : "";
    const only = this.part.length > 0 ? ` --only ${quoted(this.part.join(","))}` : "";
    return [
      h("h2", null, "Change ", named(name, 60)),
      h(
        "div",
        { class: "submit with-preview" },
        h(
          "form",
          {
            onsubmit: (/** @type {Event} */ event) => {
              event.preventDefault();
              void this.apply(job);
            },
          },
          job.program("Without another one, the app keeps its program"),
          job.fields(),
          this.partField(),
          this.preview.view(),
          h("p", null, `${only ? IN_PART : EFFECT} ${FAILURE}`),
          problem ? h("p", { class: "problem", role: "alert" }, sentence(problem)) : null,
          h(
            "div",
            { class: "buttons" },
            h(
              "button",
              {
                type: "submit",
                class: "main",
                disabled: !isChanged || this.isBusy || this.preview.isRefused,
              },
              this.isBusy ? job.step || "Waiting for the cluster\u2026" : "Change",
            ),
            h(
              "button",
              {
                type: "button",
                onclick: () => {
                  job.close();
                  this.job = null;
                  redraw();
                },
              },
              "Cancel",
            ),
          ),
        ),
        job.graph(graph.processors.length > 0 ? graph : null),
      ),
      asCommand(
        "POST",
        sent.body ? `apps/${this.app}/update` : null,
        `update ${this.app}${program}${only} ${given}`,
        sent,
      ),
    ];
  }
}
