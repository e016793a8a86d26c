// Renders a table of the report's view model, and lets the reader sort it by any column.

import { $, h, show } from "./dom.js";
import { count } from "./format.js";
import { unseen } from "./parts.js";

/** @typedef {{ text: string, value: number | null, is_failing?: boolean }} Cell */
/** @typedef {{ title: string, kind: "label" | "number" | "extra_number" | "detail" }} Column */
/** @typedef {{ caption: string, columns: Column[], rows: Cell[][] }} Table */
/** @typedef {{ column: number, isDescending: boolean }} SortOrder */
/**
 * @typedef {object} RowOptions
 * @property {(row: Cell[], column: number) => unknown} [content] Replaces a cell's text, unless it returns nothing.
 * @property {(row: Cell[]) => boolean} [isSelected]
 * @property {(row: Cell[]) => unknown} [expansion] Content that spans the table below the row.
 */

/** Longer tables have a button for the other rows, so that the next section stays within reach. */
const ROWS_SHOWN = 25;
const NATURAL_ORDER = new Intl.Collator("en", { numeric: true });

/** @param {Column} column */
const isNumeric = ({ kind }) => kind === "number" || kind === "extra_number";

/**
 * Sorts numbers by their value and labels by their text. Cells without a value come last in both directions.
 * @param {Table} table
 * @param {SortOrder | null} order
 */
export function sortedRows({ columns, rows }, order) {
  if (!order) return rows;
  const { column, isDescending } = order;
  const direction = isDescending ? -1 : 1;

  return rows.toSorted((first, second) => {
    const a = first[column];
    const b = second[column];
    if (!isNumeric(columns[column])) return direction * NATURAL_ORDER.compare(a.text, b.text);
    if (a.value == null || b.value == null) return Number(a.value == null) - Number(b.value == null);
    return direction * (a.value - b.value);
  });
}

/** The table in the element `ID`. If the page has a section `ID-part`, it is hidden while there are no rows. */
export class DataTable {
  /** @type {Table} */
  #table = { caption: "", columns: [], rows: [] };
  /** @type {SortOrder | null} */
  #order = null;
  /** The position of each row on the screen, by its key. @type {Map<string, number>} */
  #positions = new Map();
  #showsAllRows = false;

  /** @param {string} id @param {RowOptions} options */
  constructor(id, options = {}) {
    this.id = id;
    this.options = options;
  }

  /** @param {Table} table */
  update(table) {
    // The final table of a run can have other columns than its live table.
    if (this.#order) {
      const { title } = this.#table.columns[this.#order.column];
      const column = table.columns.findIndex(other => other.title === title);
      this.#order = column < 0 ? null : { ...this.#order, column };
    }
    this.#table = table;

    for (const id of [this.id, this.id + "-part"]) $(id)?.toggleAttribute("hidden", !table.rows.length);
    // Rows must not change places while the reader is about to select one.
    this.#draw({ keepsPositions: Boolean($(this.id)?.querySelector("tbody:hover, tbody:focus-within")) });
  }

  #draw({ keepsPositions = false } = {}) {
    const { caption, columns } = this.#table;
    const rows = this.#keyedRows();
    if (keepsPositions) {
      const position = (/** @type {string} */ key) => this.#positions.get(key) ?? this.#positions.size;
      rows.sort((a, b) => position(a.key) - position(b.key));
    }
    this.#positions = new Map(rows.map(({ key }, position) => [key, position]));

    const visible = this.#showsAllRows ? rows : rows.slice(0, ROWS_SHOWN);
    show(this.id,
      h("caption", caption),
      h("thead", h("tr", columns.map((column, index) => this.#header(column, index)))),
      h("tbody", visible.map(({ key, cells }) => this.#row(key, cells))),
      rows.length > ROWS_SHOWN && this.#footer());
  }

  /** The sorted rows, each with a unique key that stays the same when its numbers change. */
  #keyedRows() {
    const keys = new Set();
    return sortedRows(this.#table, this.#order).map(cells => {
      const labels = cells.filter((_, index) => this.#table.columns[index].kind === "label");
      let key = JSON.stringify(labels.map(({ text }) => text));
      while (keys.has(key)) key += "+";
      keys.add(key);
      return { key, cells };
    });
  }

  /** @param {Column} column @param {number} index */
  #header(column, index) {
    if (column.kind === "detail") return h("th.detail", { scope: "col" }, column.title);

    const order = this.#order?.column === index ? this.#order : null;
    const onclick = () => {
      this.#order = { column: index, isDescending: order ? !order.isDescending : isNumeric(column) };
      this.#draw();
    };
    const direction = order && (order.isDescending ? "descending" : "ascending");
    return h("th", { scope: "col", class: isNumeric(column) && "n", "aria-sort": direction },
      h("button", { onclick, title: "Sort by this column" }, column.title));
  }

  /** @param {string} key @param {Cell[]} cells */
  #row(key, cells) {
    const { columns } = this.#table;
    const { content, isSelected, expansion } = this.options;
    const isFailing = Boolean(cells[0].is_failing);

    const elements = columns.map((column, index) => {
      const inside = content?.(cells, index) || cells[index].text;
      if (index === 0) return h("th.label", { scope: "row" }, inside, isFailing && unseen(" (failing)"));
      return h("td", { class: isNumeric(column) ? "n" : column.kind, "data-title": column.title }, inside);
    });
    const expanded = expansion?.(cells);
    return [
      h("tr", { key, class: isFailing && "failing", "aria-current": isSelected?.(cells) && "true" }, elements),
      expanded && h("tr.expansion", { key: key + " expansion" }, h("td", { colspan: columns.length }, expanded)),
    ];
  }

  #footer() {
    const { columns, rows } = this.#table;
    const onclick = () => {
      this.#showsAllRows = !this.#showsAllRows;
      this.#draw();
    };
    const label = this.#showsAllRows ? `Show the first ${ROWS_SHOWN} rows` : `Show all ${count(rows.length)} rows`;
    return h("tfoot", h("tr", h("td", { colspan: columns.length }, h("button.plain.data", { onclick }, label))));
  }
}
