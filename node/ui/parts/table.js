/** Tables that sort, filter and stay usable with thousands of rows. */

import { exact } from "../base/format.js";
import { keep, place } from "../base/route.js";
import { redraw, store } from "../base/store.js";
import { h } from "../base/view.js";
import { asText, columnList, copyTable, hidden } from "./columns.js";

/** Rows that are in the document at first, and with each "more", unless a table says otherwise. */
const ROWS_STEP = 100;
/** Sorts texts with their numbers. Comparing without it takes ten times as long. */
const { compare: compareTexts } = new Intl.Collator("en", { numeric: true });

/** Tables with fewer rows have no filter. */
const FILTER_FROM = 6;
/** Tables with fewer columns fit on any screen. */
const CHOICE_FROM = 6;
/** The signs of the column that sorts first, and of the one that decides among equal rows. */
const MARKS = [
  { ascending: " \u25b4", descending: " \u25be" },
  { ascending: " \u25b5", descending: " \u25bf" },
];

/**
 * `value` sorts, `view` shows, and `copy` is for a spreadsheet if the value is not. Both are in
 * seconds since 1970 for a column with `isDate`. A column with `narrow` stays on small screens. One
 * that is `optional` is left out while no row has a value.
 * @template T
 * @typedef {{id: string, title: string, value: (row: T) => string | number | null,
 *   view?: (row: T) => import("../base/view.js").Child, copy?: (row: T) => string | number | null,
 *   isDate?: boolean, number?: boolean, narrow?: boolean, optional?: boolean, help?: string}}
 *   Column
 */

/** @param {string | number | null} a @param {string | number | null} b */
function compare(a, b) {
  if (a === null || b === null) return a === b ? 0 : a === null ? 1 : -1;
  if (typeof a === "number" && typeof b === "number") return a - b;
  return compareTexts(String(a), String(b));
}

/** @template T */
export class Table {
  /**
   * @param {{name: string, columns: Column<T>[], key: (row: T) => string | number,
   *   text?: (row: T) => string, sort: string, empty: import("../base/view.js").Child,
   *   step?: number, slim?: boolean, steady?: boolean}} options
   *   `name` stands for the table in the address. `text` is what the filter searches. `sort` is a
   *   column, with `-` before it to begin with the highest. A `slim` table has few short columns.
   *   The cells of a `steady` one follow from its rows and the zone alone, and show no ages.
   */
  constructor(options) {
    this.options = options;
    /** True while the person chooses columns. */
    this.isChoosing = false;
    /** The rows in their last order. @type {T[]} */
    this.placed = [];
    /** @type {Element | null} */
    this.body = null;
    /** The last result, with what it was made from. @type {{of: unknown[], rows: T[]} | null} */
    this.known = null;
    /** The rows of a `steady` table as they were drawn last, and what they were made from. */
    this.drawn = {
      of: /** @type {unknown[]} */ ([]),
      part: /** @type {import("../base/view.js").Part | null} */ (null),
    };
    /** The columns that have values, made once for the same rows. */
    this.filled = {
      of: /** @type {unknown} */ (null),
      columns: /** @type {Column<T>[]} */ ([]),
    };
  }

  /** The columns that have something to show. @param {T[]} rows */
  columns(rows) {
    if (this.filled.of !== rows) {
      const isThere = (/** @type {Column<T>} */ it) =>
        !it.optional || rows.some((row) => it.value(row) !== null);
      this.filled = { of: rows, columns: this.options.columns.filter(isThere) };
    }
    return this.filled.columns;
  }

  /** The order, the filter and the number of rows, which are in the address. */
  asked() {
    const { name, sort, step = ROWS_STEP } = this.options;
    const { query } = place();
    return {
      sort: query.get(`${name}-sort`) ?? sort,
      filter: query.get(`${name}-filter`) ?? "",
      most: Math.max(step, Number.parseInt(query.get(`${name}-rows`) ?? "", 10) || 0),
    };
  }

  /** Shows more rows. @param {number} most how many there are now */
  more(most) {
    const { name, step = ROWS_STEP } = this.options;
    // The next step is larger, for those who look for the last row.
    const next = most > step ? Math.max(step, ROWS_STEP) : step;
    keep(`${name}-rows`, String(most + next));
  }

  /** The rows that the filter leaves. @param {T[]} rows */
  filtered(rows) {
    const { sort, filter } = this.asked();
    return this.found(rows, sort, filter);
  }

  /** @param {T[]} rows */
  view(rows) {
    const { name, text, empty, slim } = this.options;
    const { sort, filter, most } = this.asked();
    const found = this.found(rows, sort, filter);
    const all = this.columns(rows);
    const without = hidden(name);
    const columns = all.filter((it, at) => at === 0 || !without.has(it.id));
    const [first] = sort.replace("-", "").split(",");
    return h(
      "div",
      {
        class: ["table", slim && "slim", columns.some((it) => it.id === "action") && "acting"]
          .filter(Boolean)
          .join(" "),
      },
      h(
        "div",
        { class: "table-tools" },
        text && (rows.length >= FILTER_FROM || filter)
          ? this.filter(filter, rows.length, found.length)
          : null,
        all.length >= CHOICE_FROM ? this.tools(without.size, columns, found) : null,
      ),
      this.isChoosing ? columnList(name, all, without) : null,
      h(
        "div",
        { class: "scroll", tabindex: "0", role: "region", "aria-label": name },
        h(
          "table",
          null,
          h(
            "thead",
            null,
            h(
              "tr",
              null,
              columns.map((it) => this.head(it, sort)),
            ),
          ),
          this.rows(found, most, columns, first),
        ),
      ),
      found.length === 0
        ? h("p", { class: "quiet" }, filter ? "No row has this text." : empty)
        : null,
      found.length > most
        ? h(
            "button",
            { onclick: () => this.more(most) },
            `Show more: ${most} of ${exact(found.length)}`,
          )
        : null,
    );
  }

  /**
   * The first rows of those that were found.
   * @param {T[]} found @param {number} most @param {Column<T>[]} columns
   * @param {string} first the column that sorts
   */
  rows(found, most, columns, first) {
    const { key, steady } = this.options;
    const of = [found, most, first, store.utc, columns.map((it) => it.id).join()];
    const { part } = this.drawn;
    if (steady && part && this.drawn.of.every((it, at) => it === of[at])) return part;
    const made = h(
      "tbody",
      { ref: (/** @type {Element} */ node) => (this.body = node) },
      found.slice(0, most).map((row) =>
        h(
          "tr",
          { key: key(row) },
          columns.map((it) => cell(it, row, it.id === first)),
        ),
      ),
    );
    if (steady) this.drawn = { of, part: made };
    return made;
  }

  /**
   * The rows that have the text of the filter, in order. The same rows are sorted once.
   * @param {T[]} rows @param {string} sort @param {string} filter
   */
  found(rows, sort, filter) {
    const of = [rows, sort, filter];
    if (this.known?.of.every((it, at) => it === of[at])) return this.known.rows;
    const { text } = this.options;
    const wanted = filter.toLowerCase();
    const found =
      wanted && text ? rows.filter((row) => text(row).toLowerCase().includes(wanted)) : rows;
    this.known = { of, rows: this.sorted(found, sort) };
    return this.known.rows;
  }

  /**
   * What a person can do with a table that has many columns.
   * @param {number} hidden @param {Column<T>[]} columns @param {T[]} rows
   */
  tools(hidden, columns, rows) {
    const turn = () => {
      this.isChoosing = !this.isChoosing;
      redraw();
    };
    const copy = () => copyTable(this.options.name, asText(columns, rows));
    return [
      h(
        "button",
        { class: "link wide", "aria-expanded": String(this.isChoosing), onclick: turn },
        hidden > 0 ? `Columns, ${hidden} hidden` : "Columns",
      ),
      h("button", { class: "link wide", onclick: copy }, "Copy"),
    ];
  }

  /** @param {string} filter @param {number} all @param {number} found */
  filter(filter, all, found) {
    const { name } = this.options;
    return h(
      "label",
      { class: "filter" },
      "Filter",
      h("input", {
        type: "search",
        value: filter,
        "aria-label": `Filter ${name}`,
        "data-filter": "",
        oninput: (/** @type {Event} */ event) =>
          keep(`${name}-filter`, /** @type {HTMLInputElement} */ (event.target).value),
      }),
      h(
        "span",
        { class: "quiet", role: "status" },
        filter ? `${exact(found)} of ${exact(all)}` : "",
      ),
    );
  }

  /** @param {Column<T>} column @param {string} sort */
  head({ id, title, number, narrow, help }, sort) {
    const keys = sort.split(",");
    const at = keys.findIndex((it) => it.replace("-", "") === id);
    const way = at < 0 ? "none" : keys[at].startsWith("-") ? "descending" : "ascending";
    const mark = way === "none" ? "" : MARKS[Math.min(at, 1)][way];
    // Numbers are looked at from the highest.
    const [usual, other] = number ? [`-${id}`, id] : [id, `-${id}`];
    /** @param {MouseEvent} event */
    const choose = ({ shiftKey }) => {
      // The order may have changed since this heading was drawn.
      const now = this.asked().sort.split(",");
      const next = now.includes(usual) ? other : usual;
      const isSecond = shiftKey && now[0] !== usual && now[0] !== other;
      keep(`${this.options.name}-sort`, isSecond ? `${now[0]},${next}` : next);
    };
    return h(
      "th",
      {
        "aria-sort": at === 0 ? way : "none",
        class: classes(number, narrow || at === 0),
        scope: "col",
      },
      h("button", { title: help, onclick: choose }, `${title}${mark}`),
    );
  }

  /**
   * Rows keep their places while one of them has the focus.
   * @param {T[]} rows
   * @param {string} sort
   */
  sorted(rows, sort) {
    const { columns, key } = this.options;
    const isUsed = this.body?.isConnected && this.body.contains(document.activeElement);
    const order = isUsed ? new Map(this.placed.map((row, at) => [key(row), at])) : null;
    const by = sort.split(",").map((it) => ({
      descends: it.startsWith("-"),
      column: columns.find(({ id }) => id === it.replace("-", "")) ?? columns[0],
    }));
    const decorated = rows.map((row) => ({
      row,
      values: by.map(({ column }) => column.value(row)),
    }));
    decorated.sort((a, b) => {
      if (order) {
        const [first, second] = [order.get(key(a.row)), order.get(key(b.row))];
        if (first !== undefined && second !== undefined) return first - second;
      }
      for (let at = 0; at < by.length; at++) {
        const [one, two] = [a.values[at], b.values[at]];
        const found = compare(one, two);
        // Rows without a value are always last.
        if (found !== 0) return by[at].descends && one !== null && two !== null ? -found : found;
      }
      return compare(key(a.row), key(b.row));
    });
    this.placed = decorated.map((it) => it.row);
    return this.placed;
  }
}

/** @param {boolean | undefined} number @param {boolean | undefined} narrow */
function classes(number, narrow) {
  return [number && "number", narrow ? null : "wide"].filter(Boolean).join(" ");
}

/**
 * @template T
 * @param {Column<T>} column @param {T} row @param {boolean} sorts
 */
function cell({ title, value, view, number, narrow }, row, sorts) {
  const found = value(row);
  const shown = view ? view(row) : found;
  // A number with a unit has three digits.
  const whole = number && view && typeof found === "number" ? exact(found) : undefined;
  return h(
    "td",
    { class: classes(number, narrow || sorts), "data-label": title, title: whole },
    shown === null || shown === "" ? "\u2013" : shown,
  );
}
