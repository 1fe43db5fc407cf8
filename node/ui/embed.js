/**
 * Elements for the pages of other sites: `<gear-graph app="12">`, `<gear-why>`, `<gear-charts>` and
 * `<gear-epochs>`. The node must name the site with `--http-origin`.
 *
 * They only read. All elements of a page belong to one cluster, and the first `token` counts.
 */

import { lend } from "./base/rest.js";
import { drawWith, redraw } from "./base/store.js";
import { sentence } from "./base/text.js";
import { h, render } from "./base/view.js";
import { boxes, streams } from "./graph/boxes.js";
import { Focus } from "./graph/focus.js";
import { Picture } from "./graph/picture.js";
import { Charts, epochBars } from "./pages/charts.js";
import { Watch } from "./pages/watch.js";
import { why } from "./parts/why.js";

/** @typedef {import("./base/view.js").NestedChildren} NestedChildren */
/** @typedef {{view: (watch: Watch) => NestedChildren, close?: () => void}} Content */

const FOLDER = new URL("..", import.meta.url).href;
const STYLES = ["base", "parts", "graph", "charts"];
/** Characters that are shown of the reason why there are no figures. */
const REASON_MAX = 300;
/** @type {Set<GearElement>} */
const shown = new Set();
let lentToken = "";

class GearElement extends HTMLElement {
  constructor() {
    super();
    /** @type {Watch | null} */
    this.watch = null;
    /** @type {Content | null} */
    this.content = null;
    this.place = document.createElement("div");
    const root = this.attachShadow({ mode: "open" });
    for (const name of STYLES) {
      const style = document.createElement("link");
      style.rel = "stylesheet";
      style.href = `${FOLDER}ui/style/${name}.css`;
      root.append(style);
    }
    root.append(this.place);
  }

  /** What the element shows. @returns {Content} */
  make() {
    return { view: (watch) => why(watch.model.sentences) };
  }

  connectedCallback() {
    lentToken ||= this.getAttribute("token") ?? "";
    lend(FOLDER, lentToken);
    this.content = this.make();
    this.watch = new Watch(this.getAttribute("app") ?? "");
    shown.add(this);
    redraw();
  }

  disconnectedCallback() {
    this.watch?.close();
    this.content?.close?.();
    shown.delete(this);
  }

  draw() {
    const { watch, content, place } = this;
    if (!watch || !content) return;
    const { problem, missing, view, isOld } = watch;
    const reason = problem?.message ?? missing;
    render(place, [
      reason ? h("p", { class: "reason" }, sentence(reason, REASON_MAX)) : null,
      view || watch.graph.processors.length > 0
        ? h("div", { class: isOld ? "old" : "" }, content.view(watch))
        : null,
    ]);
  }
}

/** The graph. A click opens the processor in the dashboard. */
class GearGraph extends GearElement {
  make() {
    const picture = new Picture();
    const focus = new Focus();
    return {
      view: (/** @type {Watch} */ watch) => {
        const { rows, byId, edges, holders } = watch.model;
        const groups = focus.groups(rows, edges, null, "");
        return picture.draw({
          boxes: boxes(groups, byId),
          streams: streams(groups, edges, (it) => (holders.get(it.from) === it.to ? "held" : "")),
          chosen: null,
          choose: (id) => {
            const name = (groups.find((it) => it.id === id)?.members.length ?? 1) > 1;
            const query = `${name ? "group" : "processor"}=${id}`;
            const app = encodeURIComponent(watch.name);
            globalThis.open(`${FOLDER}#/apps/${app}/graph?${query}`, "_blank", "noopener");
          },
        });
      },
      close: () => picture.close(),
    };
  }
}

/** What the app did in the last 15 minutes, or one of its processors. */
class GearCharts extends GearElement {
  make() {
    const charts = new Charts();
    charts.hasSpans = false;
    return {
      view: (/** @type {Watch} */ watch) => charts.view(watch, this.getAttribute("processor")),
      close: () => charts.close(),
    };
  }
}

/** How long the last epochs took. */
class GearEpochs extends GearElement {
  make() {
    return { view: (/** @type {Watch} */ watch) => epochBars(watch.view?.epochs ?? []) };
  }
}

drawWith(() => shown.forEach((it) => it.draw()));
customElements.define("gear-why", GearElement);
customElements.define("gear-graph", GearGraph);
customElements.define("gear-charts", GearCharts);
customElements.define("gear-epochs", GearEpochs);
