/** All apps of the cluster. */

import { conditionOf, hasEnded, reasonOf } from "../base/apps.js";
import { count, exact, rate, seconds } from "../base/format.js";
import { link, place } from "../base/route.js";
import { store } from "../base/store.js";
import { clip, named, visible, withCode } from "../base/text.js";
import { h } from "../base/view.js";
import { asCommand } from "../parts/command.js";
import { appSign, OF_APP } from "../parts/signs.js";
import { Table } from "../parts/table.js";
import { when } from "../parts/when.js";
import { together } from "./together.js";

/** Characters of a name or reason that the filter searches. */
const SEARCHED_MAX = 1000;
/** What needs attention comes first. */
const ORDER = [...OF_APP.keys()];

/**
 * What the app masters report.
 * @type {import("../parts/table.js").Column<import("../base/types.js").AppSummary>[]}
 */
export const FIGURES = [
  {
    id: "records",
    title: "Records",
    number: true,
    optional: true,
    value: (app) => app.records_per_second ?? null,
    view: (app) => rate(app.records_per_second),
    help: "Records that its sources read in a second",
  },
  {
    id: "lag",
    title: "Behind",
    number: true,
    optional: true,
    value: (app) => app.clock_lag_seconds ?? null,
    view: (app) => seconds(app.clock_lag_seconds),
    help: "How far its event time is behind the clock",
  },
  {
    id: "quarantined",
    title: "Quarantined",
    number: true,
    optional: true,
    value: (app) => app.quarantined ?? null,
    view: (app) => count(app.quarantined),
    help: "Records that could not be processed",
  },
];

/**
 * When an app was submitted, and by whom; null if that is not known.
 * @param {import("../base/types.js").AppSummary} app
 */
export function submitted({ submitted_at: at, by }) {
  return at ? h("span", null, when(at), by ? [" by ", named(by, 30)] : null) : null;
}

/** @returns {import("../main.js").Page} */
export function apps() {
  /** @type {Table<import("../base/types.js").AppSummary>} */
  const table = new Table({
    name: "apps",
    sort: "state",
    key: (app) => app.app,
    text: (app) =>
      `${app.app} ${clip(app.name, SEARCHED_MAX)} ${conditionOf(app)} ` +
      clip(reasonOf(app), SEARCHED_MAX),
    empty: h(
      "span",
      null,
      "No app has been submitted yet: ",
      h("code", null, "gear-node submit PROGRAM -- ARGUMENTS"),
    ),
    columns: [
      { id: "app", title: "App", number: true, value: (app) => app.app },
      {
        id: "name",
        title: "Name",
        narrow: true,
        value: (app) => clip(app.name, SEARCHED_MAX),
        view: (app) => h("a", { href: link(["apps", app.app]) }, named(app.name, 60)),
      },
      {
        id: "state",
        title: "State",
        narrow: true,
        value: (app) => ORDER.indexOf(conditionOf(app)),
        copy: conditionOf,
        view: (app) => appSign(conditionOf(app)),
      },
      {
        id: "executors",
        title: "Executors",
        number: true,
        value: (app) => app.executors_running,
        view: (app) => (hasEnded(app) ? null : `${app.executors_running} of ${app.executors}`),
      },
      ...FIGURES,
      {
        id: "committed",
        title: "Epoch",
        number: true,
        value: (app) => app.committed,
        view: (app) => exact(app.committed),
        help: "The last committed epoch",
      },
      {
        id: "restarts",
        title: "Restarts",
        number: true,
        value: (app) => app.restarts,
        help: "Processes that had to be replaced",
      },
      {
        id: "submitted",
        title: "Submitted",
        optional: true,
        value: (app) => app.submitted_at ?? null,
        isDate: true,
        view: submitted,
      },
      {
        id: "ended",
        title: "Ended",
        optional: true,
        value: (app) => app.ended_at ?? null,
        isDate: true,
        view: (app) => when(app.ended_at),
      },
      {
        id: "reason",
        title: "Reason",
        value: (app) => clip(reasonOf(app), SEARCHED_MAX),
        view: (app) =>
          reasonOf(app)
            ? h(
                "span",
                { class: "clipped", title: visible(clip(reasonOf(app), SEARCHED_MAX)) },
                h("bdi", null, withCode(visible(clip(reasonOf(app), 200)))),
              )
            : null,
      },
    ],
  });
  return {
    title: () => "Apps",
    view: () => {
      const chosen = place().query.get("apps-filter") ? table.filtered(store.apps ?? []) : [];
      return [
        h(
          "div",
          { class: "heading" },
          h("h1", null, "Apps"),
          h(
            "div",
            { class: "buttons" },
            together(chosen),
            h("a", { class: "button", href: link(["submit"]) }, "Submit a job"),
          ),
        ),
        store.apps ? table.view(store.apps) : null,
        asCommand("GET", "apps", "apps --all"),
      ];
    },
  };
}
