/** Uploads a job's program, and starts it with arguments. */

import { quoted, words } from "../base/arguments.js";
import { changeKey, Problem, send } from "../base/rest.js";
import { link, place } from "../base/route.js";
import { may, noteRefusal, redraw } from "../base/store.js";
import { sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { asCommand } from "../parts/command.js";
import { tell } from "../parts/dialog.js";
import { missingRole } from "./actions.js";
import { Job, openIf } from "./job.js";

/**
 * A field of the form. `id` is that of the request, and `option` that of `gear-node submit`. `read`
 * turns the text into what the request has.
 * @typedef {{id: string, option: string, title: string, help: string,
 *   read?: (text: string) => unknown}} Field
 */

/** @type {Field[]} */
const FIELDS = [
  { id: "name", option: "name", title: "Name", help: "By default, that of the job" },
  {
    id: "executors",
    option: "executors",
    title: "Executors",
    help: "By default, as many as the job has parallel tasks, up to the slots of the cluster",
    read: numberOf,
  },
  {
    id: "from",
    option: "from",
    title: "Savepoint",
    help: "To start from one: its folder, from the page Epochs",
  },
];

/** What few jobs need. @type {Field[]} */
const PLACES = [
  {
    id: "slots",
    option: "slots",
    title: "Slots",
    help: "Slots that each executor takes; by default 1",
    read: numberOf,
  },
  {
    id: "memory_bytes",
    option: "memory",
    title: "Memory",
    help: "Memory of each executor, such as 2G; by default its share of a node",
    read: sizeOf,
  },
  {
    id: "labels",
    option: "label",
    title: "Labels",
    help: "Only on nodes with these labels, such as zone=a. Separate several by spaces",
    read: labelsOf,
  },
  {
    id: "strategy",
    option: "strategy",
    title: "Placement",
    help: "spread over the nodes, pack onto few nodes, or locality: near the input",
  },
  {
    id: "priority",
    option: "priority",
    title: "Priority",
    help: "If slots are short, apps with a higher number get them first; by default 0",
    read: numberOf,
  },
];

/** @param {string} text */
function numberOf(text) {
  if (/^\s*-?\d{1,9}\s*$/.test(text)) return Number(text);
  throw new Problem("bad_request", `${text} is not a whole number.`);
}

/** A number of bytes, as `gear-node` reads it. @param {string} text */
function sizeOf(text) {
  const [, number, unit = ""] = /^(\d+)([KMG]?)(?:iB)?$/i.exec(text.trim()) ?? [];
  if (number) return Number(number) * 1024 ** " KMG".indexOf(unit.toUpperCase() || " ");
  const detail = `${text} is not a size: write a number and K, M or G, such as 512M.`;
  throw new Problem("bad_request", detail);
}

/** @param {string} text */
function labelsOf(text) {
  /** @type {Record<string, string>} */
  const labels = {};
  for (const it of words(text)) {
    const at = it.indexOf("=");
    if (at < 1) throw new Problem("bad_request", `Write the label ${it} as KEY=VALUE.`);
    labels[it.slice(0, at)] = it.slice(at + 1);
  }
  return labels;
}

/** The options of `gear-node submit` for a field. @param {Field} field @param {string} text */
function optionOf({ id, option }, text) {
  const parts = id === "labels" ? words(text) : [text];
  return parts.map((it) => `--${option} ${quoted(it)}`).join(" ");
}

/**
 * The form, which stays while the person looks at other pages: an upload goes on meanwhile.
 * @type {import("../main.js").Page | null}
 */
let kept = null;

/** @returns {import("../main.js").Page} */
export const submit = () => (kept ??= form());

/** @returns {import("../main.js").Page} */
function form() {
  const job = new Job();
  /** The text in each field. @type {Record<string, string>} */
  const values = {};
  let isBusy = false;
  let problem = "";
  let sent = "";
  let key = "";
  let linked = "";

  const isOpen = () => place().path[0] === "submit";

  /** The request without its program. Throws if a field is not valid. */
  const request = () => {
    /** @type {Record<string, unknown>} */
    const body = { arguments: job.arguments };
    for (const { id, read } of [...FIELDS, ...PLACES]) {
      const text = values[id] ?? "";
      if (text) body[id] = read ? read(text) : text;
    }
    return body;
  };

  const run = async () => {
    if (!job.file || isBusy) return;
    problem = "";
    isBusy = true;
    redraw();
    try {
      const body = request();
      await job.ready();
      body.binary = job.binary;
      // If the answer is lost and the person tries again, one app starts.
      if (JSON.stringify(body) !== sent) key = changeKey();
      sent = JSON.stringify(body);
      const response = await send("POST", "apps", { body, key });
      /** @type {import("../base/types.js").Submitted} */
      const { app, name, note } = await response.json();
      // The next job begins with an empty form.
      job.close();
      kept = null;
      tell([`${name} is app ${app}.`, note].filter(Boolean).join(" "));
      if (isOpen()) location.hash = link(["apps", app]);
    } catch (error) {
      problem = noteRefusal(error).message;
      if (!isOpen()) tell(`The job was not submitted: ${problem}`, false);
    }
    isBusy = false;
    redraw();
  };

  /** @param {Field} field */
  const input = ({ id, title, help, read }) =>
    h(
      "label",
      { class: "field", key: id },
      title,
      h("input", {
        value: values[id] ?? "",
        autocomplete: "off",
        spellcheck: "false",
        inputmode: read === numberOf ? "numeric" : undefined,
        oninput: (/** @type {Event} */ event) => {
          values[id] = /** @type {HTMLInputElement} */ (event.target).value;
          redraw();
        },
      }),
      h("span", { class: "quiet" }, help),
    );

  const command = () => {
    const program = quoted(job.inCommand.name);
    try {
      const given = [...FIELDS, ...PLACES].filter((it) => values[it.id]);
      const options = given.map((it) => optionOf(it, values[it.id]));
      const line = job.arguments.map(quoted).join(" ");
      return ["submit", ...options, program, line && `-- ${line}`].filter(Boolean).join(" ");
    } catch {
      // A quote is open while the person types.
      return `submit ${program}`;
    }
  };

  const commands = () => {
    const program = job.inCommand;
    try {
      const body = { binary: program.binary, ...request() };
      return asCommand("POST", "apps", command(), { body, program });
    } catch {
      // A field is not valid while the person types.
      return asCommand("POST", null, command());
    }
  };

  return {
    title: () => "Submit a job",
    view: () => {
      // A link from a savepoint names it. Another one does not take it from a job that is prepared.
      const from = place().query.get("from") ?? "";
      if (from !== linked && (from || !job.file)) values.from = from;
      linked = from;
      return [
        h("h1", null, "Submit a job"),
        missingRole("admin"),
        h(
          "div",
          { class: job.description ? "submit with-preview" : "submit" },
          h(
            "form",
            {
              onsubmit: (/** @type {Event} */ event) => {
                event.preventDefault();
                void run();
              },
            },
            job.program("The job's binary, built for the machines of the nodes"),
            job.fields(),
            FIELDS.map(input),
            h(
              "details",
              { class: "more", ref: openIf(PLACES.some((it) => values[it.id])) },
              h("summary", null, "Where its processes run"),
              PLACES.map(input),
            ),
            problem || job.problem
              ? h("p", { class: "problem", role: "alert" }, sentence(problem || job.problem))
              : null,
            h(
              "button",
              {
                type: "submit",
                class: "main",
                disabled: !job.file || isBusy || !may("admin"),
              },
              isBusy ? job.step || "Starting the job\u2026" : "Submit",
            ),
          ),
          job.graph(null),
        ),
        commands(),
      ];
    },
  };
}
