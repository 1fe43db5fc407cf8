/** Text of users and programs: it is shown as it is, also where it tries to look like the page. */

import { exact } from "./format.js";
import { h } from "./view.js";

/** Characters of a name that are shown; the rest is in the tooltip, up to [`TOOLTIP_MAX`]. */
export const NAME_MAX = 120;
/** Characters of a reason or a record that are shown at first. */
export const TEXT_MAX = 2000;
/** Characters that a tooltip holds. */
const TOOLTIP_MAX = 1000;

/** Colours and other commands for a terminal, which programs write into their logs. */
// eslint-disable-next-line no-control-regex
const TERMINAL = /\u001b(?:\[[0-9;:?]*[ -/]*[@-~]|\][^\u0007\u001b]*(?:\u0007|\u001b\\))/g;
/** Control characters but tab and line feed, marks that turn the direction, and invisible ones. */
const CONTROLS = new RegExp(
  "[\\u0000-\\u0008\\u000b-\\u001f\\u007f-\\u009f\\u061c\\u200b\\u200e\\u200f" +
    "\\u2028-\\u202e\\u2060-\\u2069\\ufeff]",
  "g",
);

/**
 * A name or a command in backquotes. A backquote within a word, or with a space on its inner side,
 * belongs to no pair: so a single one does not take the first backquote of the next name.
 */
const QUOTED = /(?<![\w`])`([^`\s](?:[^`\n]*[^`\s])?)`(?![\w`])/;
/** After these words, the reason why a process has ended quotes its log (see `children.rs`). */
const LOG_FOLLOWS = "the end of its log: ";

/** @param {string} text */
export function withoutTerminalCodes(text) {
  return text.replace(TERMINAL, "").replace(/\r\n/g, "\n");
}

/** Makes characters visible that would hide or reorder others. @param {string} text */
export function visible(text) {
  return text.replace(CONTROLS, (it) => {
    const code = it.charCodeAt(0);
    if (code < 0x20) return String.fromCharCode(0x2400 + code);
    if (code === 0x7f) return "\u2421";
    return `\u27e8U+${code.toString(16).toUpperCase().padStart(4, "0")}\u27e9`;
  });
}

/** The first characters of a text, without half a pair. @param {string} text @param {number} max */
export function clip(text, max) {
  if (text.length <= max) return text;
  const last = text.charCodeAt(max - 1);
  return text.slice(0, last >= 0xd800 && last < 0xdc00 ? max - 1 : max);
}

/** A name, on one line. @param {string} name @param {number} [max] */
export function named(name, max = NAME_MAX) {
  const shown = visible(clip(name, max)).replace(/[\n\t]/g, " ");
  const title = visible(clip(name, TOOLTIP_MAX));
  const cut = name.length > max;
  return h(
    "bdi",
    { class: "name", title: cut || title !== shown ? title : undefined },
    cut ? `${shown}\u2026` : shown || "(without a name)",
  );
}

/**
 * The parts of a sentence, with its names in backquotes as code. A line of a log stays as it is.
 * @param {string} text
 */
export function withCode(text) {
  if (!text.includes("`")) return text;
  const log = text.indexOf(LOG_FOLLOWS);
  const parts = (log < 0 ? text : text.slice(0, log)).split(QUOTED);
  if (log >= 0) parts[parts.length - 1] += text.slice(log);
  return parts.map((it, at) => (at % 2 === 1 ? h("code", null, it) : it || null));
}

/**
 * A text of any length in which each character counts, such as a record, a line of a log or
 * arguments. For a message, use [`sentence`].
 * @param {string} text @param {number} [max]
 */
export function said(text, max = TEXT_MAX) {
  return beginning(text, max, visible(clip(text, max)));
}

/**
 * A message of any length, from a node or from the page. Its names in backquotes become code.
 * @param {string} text @param {number} [max]
 */
export function sentence(text, max = TEXT_MAX) {
  return beginning(text, max, withCode(visible(clip(text, max))));
}

/**
 * The beginning of a text, and how to get the rest.
 * @param {string} text @param {number} max
 * @param {import("./view.js").NestedChildren} shown its first `max` characters
 */
function beginning(text, max, shown) {
  if (text.length <= max) return h("bdi", { class: "said" }, shown);
  const left = exact(text.length - max);
  return h(
    "span",
    { class: "said" },
    h("bdi", null, shown),
    h(
      "button",
      { class: "link", onclick: () => save("text.txt", text) },
      `\u2026 ${left} more characters: save them all`,
    ),
  );
}

/**
 * Lets the person save a text as a file. A browser never shows it as a page.
 * @param {string} name @param {BlobPart} content
 */
export function save(name, content) {
  const url = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  const link = document.createElement("a");
  link.href = url;
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
