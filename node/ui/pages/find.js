/** Finds apps, nodes, and the processors of the open app by a part of their names. */

import { link } from "../base/route.js";
import { redraw, store } from "../base/store.js";
import { clip, named } from "../base/text.js";
import { h } from "../base/view.js";
import { ask, close } from "../parts/dialog.js";

/** What can be found: its name, what it is, and its address. @typedef {{name: string, kind: string,
 *   href: string}} Place */

/** Places that are listed at once. */
const PLACES_MAX = 12;
/** Characters of a name that are searched. */
const NAME_MAX = 500;

/** @returns {Place[]} */
function places() {
  const apps = (store.apps ?? []).map(({ app, name, state }) => ({
    name,
    kind: `app ${app}, ${state}`,
    href: link(["apps", app]),
  }));
  const nodes = (store.nodes ?? []).map(({ node, listen }) => ({
    name: listen || node,
    kind: "node",
    href: link(["nodes", node]),
  }));
  return [...apps, ...nodes];
}

/**
 * The places that have a text in their names, those that begin with it first.
 * @param {Place[]} all @param {string} text
 */
function matching(all, text) {
  const wanted = text.trim().toLowerCase();
  if (!wanted) return [];
  const found = all.map((place) => ({
    place,
    at: `${clip(place.name, NAME_MAX)} ${place.kind}`.toLowerCase().indexOf(wanted),
  }));
  const rank = (/** @type {{at: number}} */ { at }) => Math.min(at, 1);
  return found
    .filter(({ at }) => at >= 0)
    .sort((a, b) => rank(a) - rank(b))
    .map(({ place }) => place);
}

/** Asks what to find. @param {Place[]} own what the open page adds */
export function find(own) {
  let text = "";
  // Enter can come before the next frame shows what was typed, and the lists can arrive later.
  const matches = () => matching([...own, ...places()], text);
  /** @param {Place | undefined} place */
  const go = (place) => {
    if (!place) return;
    close();
    location.hash = place.href;
  };
  /** Moves between the field and what was found. @param {KeyboardEvent} event */
  const move = (event) => {
    const way = { ArrowDown: 1, ArrowUp: -1 }[event.key] ?? 0;
    const all = [...document.querySelectorAll("dialog input, dialog .found a")];
    const next = all[all.findIndex((it) => it === document.activeElement) + way];
    if (way === 0 || !(next instanceof HTMLElement)) return;
    event.preventDefault();
    next.focus();
  };
  ask({
    title: "Find",
    text: () => {
      const found = matches();
      const more = found.length - PLACES_MAX;
      const none = text && found.length === 0 ? "Nothing has this name." : "";
      return h(
        "div",
        { onkeydown: move },
        h(
          "label",
          { class: "field" },
          store.isJob ? "A processor" : "An app, a node, or a processor of the open app",
          h("input", {
            type: "search",
            value: text,
            autocomplete: "off",
            oninput: (/** @type {Event} */ event) => {
              text = /** @type {HTMLInputElement} */ (event.target).value;
              redraw();
            },
            onkeydown: (/** @type {KeyboardEvent} */ event) => {
              if (event.key === "Enter") go(matches()[0]);
            },
          }),
        ),
        h(
          "ul",
          { class: "found" },
          found
            .slice(0, PLACES_MAX)
            .map((it) =>
              h(
                "li",
                { key: it.href },
                h("a", { href: it.href, onclick: close }, named(it.name, 60)),
                h("span", { class: "quiet" }, ` ${it.kind}`),
              ),
            ),
        ),
        h("p", { class: "quiet", role: "status" }, more > 0 ? `and ${more} more` : none),
      );
    },
  });
}
