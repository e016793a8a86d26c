// The errors table of a run. A row expands to the full requests and responses that were kept as its examples.

import { DataTable } from "./data-table.js";
import { h, show } from "./dom.js";
import { count, moment } from "./format.js";

/** @import { Cell } from "./data-table.js" */
/** @import { ReportedRun } from "./run-summary.js" */
/**
 * @typedef {{ step: string, outcome: string, cause?: string, message?: string, at: number, error: string, request?: string,
 *   answer?: string, screenshot?: string }} Example
 */

/**
 * Older releases did not record an example's cause. Such an example matches no row, because its outcome alone would
 * put a 502 under the row of the 503s.
 * @param {Example} example
 * @param {Cell[]} row
 */
export function isExampleOf(example, [step, error]) {
  const { outcome, cause, message } = example;
  const name = message ? `${cause}: ${message}` : cause;
  // A row begins with the outcome, unless its cause implies that.
  return example.step === step.text && Boolean(cause) && [name, `${outcome}: ${name}`].includes(error.text);
}

/** @param {Example} example */
function exampleFigure({ step, outcome, cause, at, request, answer, error, screenshot }) {
  return h("figure.example",
    h("figcaption", `${step} at ${moment(at)}: ${cause || outcome}`),
    h("pre", request && request.trimEnd() + "\n\n", error && [h("b.bad", error), "\n"], answer?.trimEnd()),
    screenshot && h("img", { src: "data:image/jpeg;base64," + screenshot, alt: "Screenshot of the browser at the error" }));
}

/** @param {Cell[]} row */
const errorKey = ([step, cause]) => JSON.stringify([step.text, cause.text]);

export class ErrorsSection {
  /** The keys of the expanded rows. @type {Set<string>} */
  #expanded = new Set();
  #table = new DataTable("errors", {
    content: (row, column) => column === row.length - 1 && this.#exampleCell(row, row[column].text),
    expansion: row => this.#expanded.has(errorKey(row)) && h("div.examples", this.#examplesOf(row).map(exampleFigure)),
  });

  /** @param {ReportedRun} run */
  constructor(run) {
    this.run = run;
  }

  update() {
    const { report: { errors, totals }, view } = this.run;
    const statuses = totals.find(({ label }) => label === "Status codes");
    show("errors-say", !errors.rows.length && this.#emptyText() + "\n", statuses && `Status codes: ${statuses.value}`);
    this.#table.update(errors);

    // The examples of a running job are single lines, which its table already has.
    const examples = view.report || !errors.rows.length ? view.examples : [];
    const unmatched = examples.filter(example => !errors.rows.some(row => isExampleOf(example, row)));
    const title = unmatched.length < examples.length ? "More examples of errors" : "Examples of errors";
    show("other-examples", unmatched.length > 0 &&
      h("details", h("summary", `${title} (${count(unmatched.length)})`), h("div.examples", unmatched.map(exampleFigure))));
  }

  #emptyText() {
    const { view } = this.run;
    if (view.report) return view.warmup ? "No request failed after the warm-up." : "No request failed.";
    return "No request has failed so far.";
  }

  /** @param {Cell[]} row */
  #examplesOf(row) {
    return this.run.view.examples.filter(example => isExampleOf(example, row));
  }

  /** @param {Cell[]} row @param {string} text */
  #exampleCell(row, text) {
    if (!this.#examplesOf(row).length) return text;

    const key = errorKey(row);
    const isExpanded = this.#expanded.has(key);
    const onclick = () => {
      if (isExpanded) this.#expanded.delete(key);
      else this.#expanded.add(key);
      this.update();
    };
    const attributes = { onclick, "aria-expanded": String(isExpanded), title: "Show the request and the response" };
    return h("button.plain.data", attributes, text || "Show the example");
  }
}
