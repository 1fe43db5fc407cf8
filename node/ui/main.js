/** The frame around all pages: navigation, sign-in, the state of the connection, and keys. */

import { hasEnded } from "./base/apps.js";
import { moment, seconds } from "./base/format.js";
import { remember } from "./base/memory.js";
import { setToken, token } from "./base/rest.js";
import { arrive, hasToken, isEmbedded, link, place, takeToken } from "./base/route.js";
import { drawWith, isOld, isSilent, redraw, setZone, start, store } from "./base/store.js";
import { clip, named, said, sentence, visible } from "./base/text.js";
import { h, render } from "./base/view.js";
import { app } from "./pages/app.js";
import { apps } from "./pages/apps.js";
import { find } from "./pages/find.js";
import { masters } from "./pages/masters.js";
import { node } from "./pages/node.js";
import { nodes } from "./pages/nodes.js";
import { matters, now } from "./pages/now.js";
import { openFile } from "./pages/open.js";
import { submit } from "./pages/submit.js";
import { ask, close, dialog, noticeList } from "./parts/dialog.js";

/**
 * A page. `key` returns true if it has used a key, and `places` are what can be found on it.
 * @typedef {{title: () => string, view: () => import("./base/view.js").NestedChildren,
 *   key?: (event: KeyboardEvent) => boolean, places?: () => import("./pages/find.js").Place[],
 *   close?: () => void}} Page
 */

const THEME = "gear-theme";
const WRONG =
  "The node does not accept this token: it is not complete, was revoked, or belongs to another " +
  "cluster.";
const REVOKED =
  "The node does not accept your token any more: it was revoked, or belongs to another cluster. " +
  "The figures below are old.";
const RETRIES = "The page connects again by itself.";
const LOST_JOB = "The job does not answer. If it has ended, its terminal says how.";
const OF_JOB = "Open the address that the job has printed. It has a new token after each start.";
/** Characters of a reason that appear under the pointer. */
const REASON_MAX = 1000;
/** A key after `g` must follow within this time. */
const SECOND_KEY_MS = 1500;
const PLACES = [
  { id: "", title: "Now", key: "h" },
  { id: "apps", title: "Apps", key: "a" },
  { id: "nodes", title: "Nodes", key: "n" },
  { id: "masters", title: "Masters", key: "m" },
];
const KEYS = [
  ["g h, g a, g n, g m", "go to Now, Apps, Nodes, Masters"],
  ["s", "find an app, a node or a processor"],
  ["/", "filter the table"],
  ["arrows", "in a graph: follow its edges"],
  ["Enter", "in a graph: open the processor"],
  ["c", "in a graph: show the cause"],
  ["f", "in a graph: show all of it"],
  ["u", "change between local time and UTC"],
  ["Esc", "close"],
];

/** The pages without an app of their own. @type {Map<string, () => Page>} */
const MAKERS = new Map([
  ["apps", apps],
  ["nodes", nodes],
  ["masters", masters],
  ["open", openFile],
  ["submit", submit],
]);

/** The pages of one app or node. @type {Map<string, (name: string) => Page>} */
const ONE = new Map([
  ["apps", app],
  ["nodes", node],
]);

/** @type {{at: string, page: Page} | null} */
let open = null;
let typed = "";
let goes = 0;
let again = () => {};

function page() {
  const { path } = place();
  // A job in one process has no other pages.
  const [first = "", second] = store.isJob ? ["apps", String(store.apps?.[0]?.app ?? 1)] : path;
  const one = second ? ONE.get(first) : undefined;
  const at = one ? `${first}/${second}` : first;
  if (open?.at === at) return open.page;
  open?.page.close?.();
  const made = one ? one(second) : (MAKERS.get(first) ?? now)();
  open = { at, page: made };
  return made;
}

function connection() {
  if (store.saved) {
    const at = moment(store.saved * 1000, store.utc);
    return h("span", { class: "sign ended" }, `\u25a0 saved on ${at}`);
  }
  const [job] = (store.isJob && store.apps) || [];
  if (job && hasEnded(job)) return h("span", { class: "sign ended" }, `\u25a0 ${job.state}`);
  if (store.refused) return h("span", { class: "sign failed" }, "\u2715 signed out");
  const age = store.heard > 0 ? `, ${seconds((Date.now() - store.heard) / 1000)} old` : "";
  if (store.lost) {
    return h(
      "span",
      { class: "sign failed", title: visible(clip(store.lost.message, REASON_MAX)) },
      `\u2715 not connected${age}`,
    );
  }
  if (!store.cluster && !job) return h("span", { class: "sign waits" }, "\u25cc connecting");
  if (isSilent()) return h("span", { class: "sign waits" }, `\u25cc waiting for the node${age}`);
  if (store.cluster?.stale || store.waits)
    return h("span", { class: "sign failed" }, "\u2715 no leader");
  return h("span", { class: "sign runs" }, "\u25cf live");
}

/** True if no element has the focus: the one that had it may be gone. */
const hasLostFocus = () => document.activeElement === document.body;

/** Why the page asks for a token. */
function needed() {
  if (store.isJob) return OF_JOB;
  if (!token()) return "This cluster needs a token.";
  return store.cluster ? REVOKED : WRONG;
}

function signIn() {
  if (!store.refused) return null;
  return h(
    "form",
    {
      class: "sign-in",
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        setToken(typed.trim());
        typed = "";
        again();
      },
    },
    h("p", { role: "alert" }, needed()),
    h(
      "label",
      { class: "field" },
      "Token",
      h("input", {
        type: "password",
        value: typed,
        autocomplete: "off",
        required: true,
        // A browser refuses to send other characters, and would call the node unreachable.
        pattern: "\\s*[!-~]+\\s*",
        title: "A token has letters, digits and signs without spaces.",
        ref: (/** @type {HTMLElement} */ node) => hasLostFocus() && node.focus(),
        oninput: (/** @type {Event} */ event) => {
          typed = /** @type {HTMLInputElement} */ (event.target).value;
        },
      }),
    ),
    h("button", { class: "main", type: "submit" }, "Sign in"),
    store.isJob
      ? null
      : h(
          "p",
          { class: "quiet" },
          "An admin creates one with ",
          h("code", null, "gear-node token create --role viewer --name YOU"),
          ". Sign out when you leave: a browser can reopen a closed tab with its token.",
        ),
  );
}

/** What every page must say about the cluster. */
function banners() {
  const { cluster, version, lost, waits, apps, isJob } = store;
  if (store.saved) {
    return h(
      "p",
      { key: "file", class: "banner" },
      "You see the state of an app as it was saved. ",
      h("button", { onclick: () => location.reload() }, "Close the file"),
    );
  }
  // The process of a job ends with it.
  if (isJob && apps?.some(hasEnded)) return [];
  return [
    cluster?.warning
      ? h("p", { key: "warning", class: "banner" }, sentence(cluster.warning))
      : null,
    cluster && version !== cluster.version
      ? h(
          "p",
          { key: "version", class: "banner" },
          "The node was updated while this page was open. ",
          h("button", { onclick: () => location.reload() }, "Load the page again"),
        )
      : null,
    cluster?.stale
      ? h(
          "p",
          { key: "stale", class: "banner", role: "alert" },
          "The masters have no leader: what you see may be out of date.",
        )
      : null,
    lost && !store.refused
      ? h(
          "p",
          { key: "lost", class: "banner", role: "alert" },
          isJob
            ? LOST_JOB
            : [
                sentence(lost.message),
                lost.code === "not_a_node" ? null : [h("br", null), RETRIES],
              ],
        )
      : null,
    !lost && waits && !cluster?.stale
      ? h("p", { key: "waits", class: "banner", role: "alert" }, sentence(waits))
      : null,
  ];
}

/** The last defect of a page, so that the browser's console has it once. */
let defect = "";

/**
 * What a page shows. If it has a defect, its last figures must not stay as if they were new.
 * @param {Page} page
 */
function content(page) {
  try {
    return page.view();
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    if (message !== defect) {
      setTimeout(() => {
        throw error;
      });
    }
    defect = message;
    return h(
      "p",
      { class: "problem", role: "alert" },
      "The dashboard has a defect and cannot show this page. Report it with these words: ",
      said(message),
    );
  }
}

function theme() {
  const root = document.documentElement;
  const isDark = root.dataset.theme
    ? root.dataset.theme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
  remember("local", THEME, root.dataset.theme);
}

function help() {
  ask({
    title: "Keys",
    text: h(
      "dl",
      { class: "keys" },
      KEYS.map(([key, text]) =>
        h("div", null, h("dt", null, h("kbd", null, key)), h("dd", null, text)),
      ),
    ),
  });
}

const search = () => find(open?.page.places?.() ?? []);

function draw() {
  const current = page();
  const [first = ""] = place().path;
  const problems = matters().filter((it) => it.state === "failed").length;
  document.title = `${visible(clip(current.title(), 60))} \u00b7 Gear`;
  const { whoami } = store;
  const isAppPage = open?.at.startsWith("apps/");
  const main = h(
    "main",
    { id: "main", key: "main", tabindex: "-1" },
    signIn(),
    banners(),
    h(
      "div",
      { key: open?.at ?? "", class: isOld() && !isAppPage ? "page old" : "page" },
      store.refused && !store.cluster && !store.apps ? null : content(current),
    ),
  );
  document.body.classList.toggle("embedded", isEmbedded());
  document.body.classList.toggle("job", store.isJob);
  if (isEmbedded()) return render(document.body, [main, noticeList(), dialog()]);
  render(document.body, [
    h(
      "a",
      {
        class: "skip",
        href: "#main",
        onclick: (/** @type {Event} */ event) => {
          event.preventDefault();
          document.getElementById("main")?.focus();
        },
      },
      "Skip to the page",
    ),
    h(
      "header",
      { class: "top" },
      h("a", { class: "logo", href: "#/" }, "Gear"),
      connection(),
      h("span", { class: "space" }),
      whoami?.name
        ? h("span", { class: "quiet who" }, named(whoami.name, 30), `, ${whoami.role}`)
        : null,
      h("button", { class: "wide", onclick: search, title: "Key s" }, "Find"),
      token()
        ? h(
            "button",
            {
              onclick: () => {
                setToken("");
                location.reload();
              },
            },
            "Sign out",
          )
        : null,
      h(
        "button",
        {
          onclick: () => setZone(!store.utc),
          title: "Times in your zone or in UTC",
        },
        store.utc ? "UTC" : "Local time",
      ),
      h(
        "button",
        { onclick: theme, "aria-label": "Dark or light", title: "Dark or light" },
        "\u25d0",
      ),
      h("button", { class: "wide", onclick: help, "aria-label": "Keys", title: "Keys" }, "?"),
    ),
    !store.isJob &&
      h(
        "nav",
        { class: "places", "aria-label": "Pages" },
        PLACES.map(({ id, title }) =>
          h(
            "a",
            {
              key: id,
              href: link([id]),
              "aria-current": first === id ? "page" : undefined,
            },
            title,
            id === "" && problems > 0 ? h("span", { class: "badge bad" }, problems) : null,
          ),
        ),
      ),
    main,
    noticeList(),
    dialog(),
  ]);
}

/** @param {KeyboardEvent} event */
function key(event) {
  const target = event.target instanceof Element ? event.target : null;
  if (event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented) return;
  if (target?.closest("input, select, textarea, dialog")) return;
  const isSecond = performance.now() - goes < SECOND_KEY_MS;
  goes = 0;
  const to = isSecond && !store.isJob ? PLACES.find((it) => it.key === event.key) : undefined;
  if (to) location.hash = link([to.id]);
  else if (event.key === "g") goes = performance.now();
  else if (event.key === "?") help();
  else if (event.key === "u") setZone(!store.utc);
  else if (event.key === "s") search();
  else if (event.key === "/") {
    const filter = document.querySelector("[data-filter]");
    if (filter instanceof HTMLElement) filter.focus();
    else search();
  } else if (!open?.page.key?.(event)) return;
  event.preventDefault();
}

const given = takeToken();
if (given) setToken(given);
drawWith(draw);
document.body.replaceChildren();
document.addEventListener("keydown", key);
// The browser would scroll before the page has its new content.
history.scrollRestoration = "manual";
arrive(0);
addEventListener("hashchange", () => {
  // It can belong to a job that was started again, and the page knows only the earlier run.
  if (hasToken()) return location.reload();
  // An open question was about the page that the person has left.
  close();
  const top = arrive(document.documentElement.scrollTop);
  redraw();
  requestAnimationFrame(() => {
    scrollTo(0, top);
    // From a link that is gone, the next Tab leads into the new page.
    if (hasLostFocus()) document.getElementById("main")?.focus({ preventScroll: true });
  });
});
again = start(isEmbedded());
// A page asks for its figures as soon as it is made, which is before the browser is ready to draw.
page();
redraw();
