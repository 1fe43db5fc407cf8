/** Questions before an action, and the notices about what came of it. */

import { noteRefusal, redraw, store } from "../base/store.js";
import { sentence, visible } from "../base/text.js";
import { h } from "../base/view.js";

/** Notices that stay on the page at once. */
const NOTICES_MAX = 4;
/** After this time, a notice about a success goes by itself. */
const NOTICE_MS = 20_000;

/** @typedef {import("../base/view.js").NestedChildren} NestedChildren */
/**
 * One of the `typed` texts must be written before the action is possible, and `isRefused` must not
 * be true. `changed` gets what a person writes into the field, if it fits. `run` returns what was
 * done, as text; without it, the dialog only tells something.
 * @typedef {{title: string, text: NestedChildren | (() => NestedChildren), action?: string,
 *   danger?: boolean, typed?: {label: string, texts: string[]}, isRefused?: () => boolean,
 *   input?: {label: string, help: string, pattern: RegExp}, changed?: (input: string) => void,
 *   run?: (input: string) => Promise<string>}} Question
 */

/**
 * @type {{question: Question, input: string, busy: boolean, problem: string, from: Element | null}
 *   | null}
 */
let open = null;
/** @type {{id: number, good: boolean, text: string}[]} */
let notices = [];
let last = 0;

/** @param {Question} question */
export function ask(question) {
  open = { question, input: "", busy: false, problem: "", from: document.activeElement };
  redraw();
}

/** @param {string} text @param {boolean} [good] */
export function tell(text, good = true) {
  const id = ++last;
  notices = [...notices, { id, good, text }].slice(-NOTICES_MAX);
  if (good) setTimeout(() => forget(id), NOTICE_MS);
  redraw();
}

/** @param {number} id */
function forget(id) {
  notices = notices.filter((it) => it.id !== id);
  redraw();
}

/** Closes the open question. What it has begun goes on. */
export function close() {
  const from = open?.from;
  open = null;
  redraw();
  // The focus returns to where the person was, which can be a box of a graph.
  requestAnimationFrame(() => {
    const canHave = from instanceof HTMLElement || from instanceof SVGElement;
    if (canHave && from.isConnected) from.focus();
  });
}

async function run() {
  const mine = open;
  if (!mine?.question.run || mine.busy || !isReady(mine)) return;
  mine.busy = true;
  mine.problem = "";
  redraw();
  try {
    const done = await mine.question.run(mine.input);
    store.actions += 1;
    tell(done);
    if (open === mine) close();
  } catch (error) {
    const problem = noteRefusal(error);
    if (open === mine) mine.problem = problem.message;
    else tell(`${mine.question.title}: ${problem.message}`, false);
  }
  mine.busy = false;
  redraw();
}

/** @param {NonNullable<typeof open>} of */
function isReady({ question, input }) {
  if (question.isRefused?.()) return false;
  const given = input.trim();
  // The name of an app can consist of spaces.
  if (question.typed) return given !== "" && question.typed.texts.some((it) => it.trim() === given);
  return !question.input || question.input.pattern.test(input);
}

/** The open question, if there is one. */
export function dialog() {
  if (!open) return null;
  const mine = open;
  const { title, text, action, danger, typed, input, run: act } = mine.question;
  const asked = typed ? { label: `To confirm, write ${typed.label}`, help: "" } : input;
  return h(
    "dialog",
    {
      key: title,
      "aria-labelledby": "question",
      ref: (/** @type {HTMLDialogElement} */ node) => node.showModal(),
      oncancel: (/** @type {Event} */ event) => {
        event.preventDefault();
        close();
      },
    },
    h(
      "form",
      {
        method: "dialog",
        onsubmit: (/** @type {Event} */ event) => {
          event.preventDefault();
          void run();
        },
      },
      h("h2", { id: "question" }, visible(title)),
      typeof text === "function" ? text() : text,
      asked
        ? h(
            "label",
            { class: "field" },
            asked.label,
            h("input", {
              value: mine.input,
              autocomplete: "off",
              spellcheck: "false",
              oninput: (/** @type {Event} */ event) => {
                mine.input = /** @type {HTMLInputElement} */ (event.target).value;
                if (input?.pattern.test(mine.input)) mine.question.changed?.(mine.input);
                redraw();
              },
            }),
            asked.help ? h("span", { class: "quiet" }, asked.help) : null,
          )
        : null,
      mine.problem ? h("p", { class: "problem", role: "alert" }, sentence(mine.problem)) : null,
      h(
        "div",
        { class: "buttons" },
        h("button", { type: "button", onclick: close }, mine.busy || !act ? "Close" : "Cancel"),
        act
          ? h(
              "button",
              {
                type: "submit",
                class: danger ? "danger" : "main",
                disabled: mine.busy || !isReady(mine),
              },
              mine.busy ? "Waiting for the cluster\u2026" : action,
            )
          : null,
      ),
    ),
  );
}

/** What came of the last actions. */
export function noticeList() {
  return h(
    "div",
    { class: "notices", role: "status" },
    notices.map(({ id, good, text }) =>
      h(
        "p",
        { key: id, class: good ? "notice" : "notice problem" },
        sentence(text),
        h(
          "button",
          {
            "aria-label": "Close this notice",
            onclick: () => forget(id),
          },
          "\u2715",
        ),
      ),
    ),
  );
}
