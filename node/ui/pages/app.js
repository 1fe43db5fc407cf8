/** An app: what it does, why it is slow, and what can be done with it. */

import { conditionOf, hasEnded, hasFailed, stall } from "../base/apps.js";
import { bytes, count, exact, moment, rate, seconds } from "../base/format.js";
import { isEmbedded, link, place } from "../base/route.js";
import { isOld, SIGNED_IN, store } from "../base/store.js";
import { clip, named, sentence, visible } from "../base/text.js";
import { h } from "../base/view.js";
import { appSign } from "../parts/signs.js";
import { when } from "../parts/when.js";
import { why } from "../parts/why.js";
import { appActions, missingRole } from "./actions.js";
import { submitted } from "./apps.js";
import { Epochs } from "./epochs.js";
import { GraphTab } from "./graph.js";
import { History } from "./history.js";
import { Logs } from "./logs.js";
import { Metrics } from "./metrics.js";
import { fact } from "./now.js";
import { Output } from "./output.js";
import { Processes } from "./processes.js";
import { Quarantine } from "./quarantine.js";
import { State } from "./state.js";
import { Tasks } from "./tasks.js";
import { Time } from "./time.js";
import { Versions } from "./versions.js";
import { Watch } from "./watch.js";

/**
 * What the tabs of an app show. `view` is the last report of its app master, also after its end.
 * `committed` is the last epoch of the app.
 * @typedef {{watch: Watch, app: number, committed: number,
 *   summary: import("../base/types.js").AppSummary,
 *   view: import("../base/types.js").AppView | null}} Shown
 */
/** @typedef {{view: (shown: Shown) => import("../base/view.js").NestedChildren, close?: () => void,
 *   key?: (event: KeyboardEvent) => boolean}} Tab */

/**
 * A job in one process has no tabs that need a `cluster`. What is on one that `asks` the node
 * itself does not get old with the report of the app master. One that `stays` has a form, and opens
 * again as the person has left it.
 * @type {{id: string, title: string, make: () => Tab, cluster?: boolean, asks?: boolean,
 *   stays?: boolean}[]}
 */
const TABS = [
  { id: "graph", title: "Graph", make: () => new GraphTab() },
  { id: "output", title: "Output", make: () => new Output(), asks: true },
  { id: "tasks", title: "Tasks", make: () => new Tasks() },
  { id: "epochs", title: "Epochs", make: () => new Epochs() },
  { id: "time", title: "Event time", make: () => new Time() },
  { id: "metrics", title: "Metrics", make: () => new Metrics(), asks: true },
  { id: "state", title: "State", make: () => new State(), asks: true, stays: true },
  { id: "quarantine", title: "Quarantine", make: () => new Quarantine(), asks: true },
  { id: "logs", title: "Logs", make: () => new Logs(), cluster: true, asks: true },
  { id: "history", title: "History", make: () => new History() },
  { id: "processes", title: "Processes", make: () => new Processes(), cluster: true, asks: true },
  {
    id: "versions",
    title: "Versions",
    make: () => new Versions(),
    cluster: true,
    asks: true,
    stays: true,
  },
];

/** The last tab that stays, with its key. */
let kept = { key: "", tab: /** @type {Tab | null} */ (null) };

/** @param {string} name @returns {import("../main.js").Page} */
export function app(name) {
  const watch = new Watch(name);
  let key = "";
  /** @type {Tab | null} */
  let tab = null;
  // Some tabs ask only once, and would keep the refusal of the token before.
  addEventListener(SIGNED_IN, () => (key = ""), { signal: watch.cancel.signal });

  /** The open tab, with its key. After an update, a name means another app. @param {number} of */
  const current = (of) => {
    const wanted = place().path[2] ?? "graph";
    const found = TABS.find((it) => it.id === wanted) ?? TABS[0];
    if (`${of} ${found.id}` !== key || !tab) {
      tab?.close?.();
      key = `${of} ${found.id}`;
      tab = (kept.key === key ? kept.tab : null) ?? found.make();
      if (found.stays) kept = { key, tab };
      // On a narrow screen, not all tabs fit.
      requestAnimationFrame(() => {
        const link = document.querySelector(".tabs [aria-current]");
        link?.scrollIntoView({ block: "nearest", inline: "center" });
      });
    }
    return { key, tab, asks: found.asks };
  };

  const view = () => {
    const { summary, problem } = watch;
    if (!summary) {
      return [
        h("h1", null, "App ", named(name)),
        problem
          ? h("p", { class: "problem", role: "alert" }, sentence(problem.message))
          : h("p", { class: "quiet" }, "Asking the app\u2026"),
      ];
    }
    const shown = {
      watch,
      summary,
      view: watch.view,
      app: summary.app,
      // The masters know the last epoch of an app that has ended since the last look.
      committed: Math.max(watch.view?.committed ?? 0, summary.committed),
    };
    const open = current(summary.app);
    const content = h(
      "section",
      { key: open.key, class: (open.asks ? isOld() : watch.isOld) ? "old" : "" },
      open.tab.view(shown),
    );
    if (isEmbedded()) return [title(shown), freshness(watch), why(watch.model.sentences), content];
    return [
      header(shown),
      h(
        "nav",
        { class: "tabs", "aria-label": "Parts of the app" },
        TABS.filter((it) => !it.cluster || !store.isJob).map((it) =>
          h(
            "a",
            {
              key: it.id,
              href: link(["apps", name, it.id]),
              "aria-current": it.id === (place().path[2] ?? "graph") ? "page" : undefined,
            },
            it.title,
          ),
        ),
      ),
      content,
    ];
  };
  return {
    title: () => watch.summary?.name ?? name,
    view,
    key: (event) => tab?.key?.(event) ?? false,
    places: () =>
      watch.model.rows.map((it) => ({
        name: it.name,
        kind: it.kind,
        href: link(["apps", name, "graph"], { processor: String(it.id) }),
      })),
    close: () => {
      tab?.close?.();
      watch.close();
    },
  };
}

/**
 * The state of an app. The report of its app master can be newer than the list of apps.
 * @param {import("../base/types.js").AppSummary} summary @param {Watch} watch
 */
function condition(summary, { view, isLive }) {
  const known = conditionOf(summary);
  if (known !== "running" || !view || !isLive || view.regions.length === 0) return appSign(known);
  return appSign(hasFailed(view) ? "recovering" : "starting");
}

/** The name of the app in a frame, as a link to all of its pages. @param {Shown} shown */
function title({ summary, watch }) {
  const all = new URL(`#/apps/${summary.app}`, document.baseURI).href;
  return h(
    "div",
    { class: "heading" },
    h("h1", null, h("a", { href: all, target: "_blank" }, named(summary.name, 80))),
    condition(summary, watch),
  );
}

/**
 * Says how an app goes on that has ended: under another number, or by what a person does.
 * @param {import("../base/types.js").AppSummary} summary
 */
function afterEnd({ app, name, state }) {
  const later = store.apps?.find((it) => it.name === name && it.app > app && !hasEnded(it));
  if (later) {
    const to = h("a", { href: link(["apps", later.app]) }, `App ${later.app}`);
    return h("p", { class: "reason" }, to, " now has this name.");
  }
  if (state !== "failed" || store.isJob) return null;
  return h(
    "p",
    null,
    "When you have corrected the cause, restart the app. The page ",
    h("a", { href: link(["apps", app, "versions"]) }, "Versions"),
    " can change its program and arguments, or return to an earlier version.",
  );
}

/** @param {Shown} shown */
function header({ watch, summary, view, committed }) {
  const clock = view?.min_clock;
  const last = view?.epochs.at(-1);
  const at = last?.epoch === committed ? when(last.committed_at) : null;
  const now = watch.isLive ? view?.records_per_second : null;
  const state = view?.processors.reduce((all, it) => all + it.state_bytes, 0);
  const began = submitted(summary);
  const scaled = watch.autoscaling;
  const decision = scaled?.decisions.at(-1);
  return h(
    "header",
    { class: watch.isOld ? "app old" : "app" },
    h(
      "div",
      { class: "heading" },
      h("h1", null, named(summary.name, 80)),
      condition(summary, watch),
      h("span", { class: "quiet" }, `app ${summary.app}`),
      appActions(summary, () => watch.view?.epochs.at(-1)),
    ),
    missingRole("operator"),
    freshness(watch),
    stall(summary) ? h("p", { class: "problem" }, stall(summary)) : null,
    summary.reason
      ? h(
          "p",
          { class: summary.state === "failed" ? "problem" : "reason" },
          sentence(summary.reason),
        )
      : null,
    hasEnded(summary) ? afterEnd(summary) : null,
    decision &&
      h(
        "p",
        { class: "reason" },
        "Autoscaling, ",
        when(decision.at),
        ": ",
        sentence(decision.text),
      ),
    why(watch.model.sentences),
    h(
      "dl",
      { class: "facts" },
      fact("Records read", view ? count(view.records) : null, view?.records),
      hasEnded(summary) ? null : fact("Now", rate(now), now),
      fact("Last epoch", at ? h("span", null, exact(committed), ", ", at) : exact(committed)),
      fact("State", view ? bytes(state) : null, state),
      store.isJob
        ? null
        : fact(
            "Executors",
            hasEnded(summary)
              ? summary.executors
              : `${summary.executors_running} of ${summary.executors}`,
          ),
      scaled && fact("Range", `${scaled.min} to ${scaled.max}${scaled.held ? ", held" : ""}`),
      store.isJob ? null : fact("Restarts", summary.restarts),
      began ? fact(store.isJob ? "Started" : "Submitted", began) : null,
      summary.ended_at ? fact("Ended", when(summary.ended_at)) : null,
      clock?.event_time_us
        ? fact(
            "Event time",
            h(
              "span",
              {
                title: visible(
                  `The earliest watermark, of a task of ${clip(clock.processor, 200)}`,
                ),
              },
              moment(clock.event_time_us, store.utc),
            ),
          )
        : null,
    ),
  );
}

/** Says how old the figures are, if they are not of this moment. @param {Watch} watch */
function freshness(watch) {
  const { summary, view, problem, at } = watch;
  const old = `The figures are ${seconds((Date.now() - at) / 1000)} old`;
  const age = at > 0 ? `${old}: ` : "";
  // The top of the page has the reason already.
  if (at > 0 && problem?.code === "unreachable" && store.lost?.code === "unreachable") {
    return h("p", { class: "problem" }, `${old}.`);
  }
  if (problem) {
    return h("p", { class: "problem", role: "alert" }, age, sentence(problem.message));
  }
  if (summary && hasEnded(summary)) {
    return view
      ? h("p", { class: "reason" }, "The app has ended. These figures are from shortly before.")
      : null;
  }
  if (watch.isLate && at > 0) return h("p", { class: "reason" }, `${age}asking again\u2026`);
  // The masters have said already why an app has no processes yet.
  if (!watch.missing || (!view && summary?.reason)) return null;
  return h(
    "p",
    { class: "reason" },
    age || "The app master does not answer: ",
    sentence(watch.missing),
  );
}
