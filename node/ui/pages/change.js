/** Questions before a running app changes, with what the cluster foresees. */

import { bytes, several } from "../base/format.js";
import { EPOCH_MS, changeKey, send } from "../base/rest.js";
import { link, openApp, place } from "../base/route.js";
import { noteRefusal, redraw } from "../base/store.js";
import { sentence } from "../base/text.js";
import { h } from "../base/view.js";
import { ask } from "../parts/dialog.js";
import { Difference } from "./difference.js";

/** @typedef {import("../base/types.js").ChangePreview} ChangePreview */
/** @typedef {import("../graph/topology.js").Graph} Graph */

export const EFFECT =
  "The app stops after one last epoch, and continues from there under a new number: each record " +
  "counts once.";

const PAUSE =
  "What changes pauses after an epoch, and continues from there: each record counts once.";
/** What is true of both. */
const EITHER =
  "The app pauses after an epoch, as a whole or in part, and continues from there: each record " +
  "counts once.";
/** Time after the last key until the cluster is asked what the change would do. */
const TYPING_MS = 500;

/** Asks the cluster what a change would do, without doing it. */
export class Preview {
  constructor() {
    /** @type {ChangePreview | null} */
    this.answer = null;
    this.problem = "";
    this.asked = 0;
    this.difference = new Difference();
  }

  get isRefused() {
    return this.problem !== "" || (this.answer?.problems.length ?? 0) > 0;
  }

  /** Forgets what another change would have done. */
  forget() {
    this.asked += 1;
    this.answer = null;
    this.problem = "";
  }

  /** @param {string} path @param {unknown} body */
  async ask(path, body) {
    const turn = ++this.asked;
    try {
      const response = await send("POST", `${path}/preview`, { body });
      const answer = await response.json();
      if (turn !== this.asked) return;
      this.answer = answer;
      this.problem = "";
    } catch (error) {
      if (turn !== this.asked) return;
      this.problem = noteRefusal(error).message;
    }
    redraw();
  }

  /** @param {Graph} [before] the present graph, if the new one is to be shown beside it */
  view(before) {
    const { answer, problem } = this;
    const kept = answer?.state.filter((it) => it.kept) ?? [];
    const size = kept.reduce((sum, it) => sum + it.bytes, 0);
    const of = `${bytes(size)} of state of ${several(kept.length, "processor")}`;
    const isKnown = before !== undefined && before.processors.length > 0;
    return [
      problem ? h("p", { class: "problem", role: "alert" }, sentence(problem, 1000)) : null,
      answer?.problems.map((it, at) =>
        h("p", { key: `problem ${at}`, class: "problem", role: "alert" }, sentence(it, 1000)),
      ),
      isKnown && answer?.dag ? this.difference.view(before, answer.dag) : null,
      kept.length > 0 ? h("p", null, `The new version takes over ${of}.`) : null,
      answer && answer.notes.length > 0
        ? h(
            "ul",
            { class: "notes" },
            answer.notes.map((it, at) => h("li", { key: at }, sentence(it, 1000))),
          )
        : null,
    ];
  }
}

/**
 * Asks before an app is replaced by another version of it.
 * @param {{title: string, text: string, action: string, path: string, body: unknown,
 *   graph: Graph}} change `text` says what happens, and `graph` is the present one
 */
export function askForChange({ title, text, action, path, body, graph }) {
  // If the answer is lost and the person tries again, the app changes once.
  const key = changeKey();
  const preview = new Preview();
  void preview.ask(path, body);
  ask({
    title,
    text: () => [h("p", null, text), preview.view(graph)],
    action,
    isRefused: () => preview.isRefused,
    run: async () => follow(openApp(), await send("POST", path, { body, key })),
  });
}

/**
 * Asks for a new number of tasks or executors.
 * @param {{title: string, now: string, path: string, body: (number: number) => unknown,
 *   graph: Graph}} change `now` says which number there is, and `path` is that of the app
 */
export function askForScale({ title, now, path, body, graph }) {
  /** The keys of the numbers that were sent: another number is another change. */
  const keys = /** @type {Map<string, string>} */ (new Map());
  const preview = new Preview();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  const effect = () => {
    if (!preview.answer) return EITHER;
    return preview.answer.stays ? PAUSE : EFFECT;
  };
  ask({
    title,
    text: () => [h("p", null, `${now} ${effect()}`), preview.view(graph)],
    action: "Change",
    input: { label: "New number", help: "", pattern: /^[1-9]\d{0,4}$/ },
    changed: (input) => {
      preview.forget();
      clearTimeout(timer);
      timer = setTimeout(() => void preview.ask(`${path}/scale`, body(+input)), TYPING_MS);
    },
    isRefused: () => preview.isRefused,
    run: async (input) => {
      const key = keys.get(input) ?? changeKey();
      keys.set(input, key);
      const options = { body: body(+input), key, within: EPOCH_MS };
      return follow(openApp(), await send("POST", `${path}/scale`, options));
    },
  });
}

/**
 * Shows the new version, unless the person looks at another app by now.
 * @param {string} shown what `openApp` has said before the change @param {Response} response
 */
export async function follow(shown, response) {
  /** @type {import("../base/types.js").Submitted} */
  const { app, name, note } = await response.json();
  if (shown && openApp() === shown) {
    location.hash = link(["apps", app, place().path[2] ?? "graph"]);
  }
  return [`${name} continues as app ${app}.`, note].filter(Boolean).join(" ");
}
