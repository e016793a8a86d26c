// Renders the report's view model: the answer, key metrics, thresholds, warnings, findings and tables. The terminal renders the
// same model, so this module draws no conclusions of its own.

import { DataTable } from "./data-table.js";
import { $, h, show } from "./dom.js";
import { count, moment } from "./format.js";
import { inJob } from "./idle.js";
import { coded, facts, unseen } from "./parts.js";
import { ErrorsSection } from "./run-errors.js";

/** @import { RowOptions, Table } from "./data-table.js" */
/** @import { Example } from "./run-errors.js" */
/** @typedef {{ label: string, value: string }} Item */
/** @typedef {{ step: string, name: string, passed: number, failed: number }} Check */
/** @typedef {{ state: "passed" | "failed" | "inconclusive", label: string, value: string, remark: string }} ThresholdRow */
/** @typedef {{ title: string, details: string[], is_reached: boolean }} Answer */
/**
 * The parts of `ReportView` (in the crate `report`) that follow the headline.
 * @typedef {{ tested: Item[], scope: string | null, key_metrics: Item[], totals: Item[], thresholds: ThresholdRow[], steps: Table,
 *   errors: Table, iteration_errors: Table, checks: Table, datacenters: Table, workers: Table, metrics: string[],
 *   warnings: string[], findings: string[], notes: string[], answer?: Answer | null, preparation?: Table, stages?: Table, statements?: Table,
 *   more_findings?: string[] }} Report
 */
/**
 * @typedef {{ expect: string, where: string, line?: number, since: number | null, during?: [number, number],
 *   notJudged?: string, isImplicit?: boolean }} Threshold
 */
/**
 * @typedef {object} ReportedRun
 * @property {Report} report The final report, or the live one until the run ends.
 * @property {{ steps: { name: string }[], datacenters: { name: string }[] }} plan
 * @property {{ report?: Report, thresholds: Threshold[], examples: Example[], idle: Parameters<typeof inJob>[0],
 *   warmup?: number[], checks?: Check[] }} view
 * @property {{ failures: number }} total
 * @property {{ end: number }} windows
 * @property {number} step
 * @property {number} datacenter
 * @property {(what: string, index: number) => void} select
 * @property {(range: number[]) => void} narrow
 */

// Further entries are collapsed, to keep the warnings on the first screen of a laptop.
const THRESHOLDS_SHOWN = 5;
const WARNINGS_SHOWN = 4;

/** The charts show this many seconds before and after a threshold began to fail. */
const FAILURE_CONTEXT_SECONDS = 30;

const THRESHOLD_STYLES = {
  failed: { rank: 0, sign: "✗", tone: "bad" },
  inconclusive: { rank: 1, sign: "?", tone: "ours" },
  passed: { rank: 2, sign: "✓", tone: "" },
};

export class RunSummary {
  /** @param {ReportedRun} run */
  constructor(run) {
    this.run = run;
    this.steps = new DataTable("steps", selectableRows(run, "step"));
    this.preparation = new DataTable("preparation", selectableRows(run, "step"));
    this.stages = new DataTable("stages");
    this.statements = new DataTable("statements");
    this.errors = new ErrorsSection(run);
    this.iterationErrors = new DataTable("iteration-errors");
    this.failedChecks = new DataTable("failed-checks");
    this.workers = new DataTable("workers");
    this.datacenters = new DataTable("datacenters", selectableRows(run, "datacenter"));
    this.checks = new DataTable("checks");
  }

  update() {
    const { report, view } = this.run;
    show("effective", report.tested.map(({ label, value }) => [h("span", `${label}: `, h("code", value)), " "]));
    drawAnswer(report.answer);
    show("key-metrics", itemList(report.key_metrics));
    show("statistics-scope", report.scope);

    drawShortList("thresholds", thresholdItems(this.run), THRESHOLDS_SHOWN);
    drawShortList("warnings", sentenceItems(report.warnings), WARNINGS_SHOWN);
    drawShortList("findings", sentenceItems(report.findings));
    drawShortList("more-findings", sentenceItems(report.more_findings ?? []));

    this.steps.update(report.steps);
    if (report.preparation) this.preparation.update(report.preparation);
    if (report.stages) this.stages.update(report.stages);
    if (report.statements) this.statements.update(report.statements);
    this.errors.update();
    this.iterationErrors.update(report.iteration_errors);
    this.failedChecks.update(report.checks);
    this.workers.update(report.workers);
    this.datacenters.update(report.datacenters);
    this.checks.update(checkTable(view.checks ?? []));

    show("totals", itemList(report.totals));
    drawShortList("metrics", report.metrics.map(text => h("li", text)));
    drawShortList("notes", sentenceItems(report.notes));
  }
}

/** @param {Answer | null | undefined} answer */
function drawAnswer(answer) {
  $("limit")?.toggleAttribute("hidden", !answer);
  show("limit", answer && [h("h2", answer.title), h("p", coded(answer.details.join(" ")))]);
}

/**
 * Makes the name in each row a button that filters the charts.
 * @param {ReportedRun} run
 * @param {"step" | "datacenter"} what
 * @returns {RowOptions}
 */
export function selectableRows(run, what) {
  const choices = what === "step" ? run.plan.steps : run.plan.datacenters;
  return {
    isSelected: ([{ text }]) => choices[run[what]]?.name === text,
    content([{ text }], column) {
      if (column > 0 || !run.windows.end) return null;
      const index = choices.findIndex(({ name }) => name === text);
      const onclick = () => run.select(what, index);
      return index >= 0 && h("button.plain", { onclick, title: `Filter the charts by this ${what}` }, text);
    },
  };
}

/**
 * The view model lists only failed checks. The page has room for those that passed, too.
 * @param {Check[]} checks
 * @returns {Table}
 */
function checkTable(checks) {
  return {
    caption: "",
    columns: [
      { title: "Step", kind: "label" },
      { title: "Check", kind: "label" },
      { title: "Passed", kind: "number" },
      { title: "Failed", kind: "number" },
    ],
    rows: checks.toSorted((a, b) => b.failed - a.failed).map(({ step, name, passed, failed }) => [
      { text: step, value: null },
      { text: name, value: null },
      { text: count(passed), value: passed },
      { text: count(failed), value: failed },
    ]),
  };
}

/** @param {Item[]} items */
const itemList = items => facts(items.map(({ label, value }) => [label, value]));

/** @param {string[]} sentences */
const sentenceItems = sentences => sentences.map(text => h("li", coded(text)));

/** @param {string} id @param {unknown[]} items */
function drawShortList(id, items, limit = Infinity) {
  const rest = items.slice(limit);
  $(id + "-part")?.toggleAttribute("hidden", !items.length);
  show(id,
    h("ul.entries", items.slice(0, limit)),
    rest.length > 0 && h("details", h("summary", `${rest.length} more`), h("ul.entries", rest)));
}

/** Lists the thresholds, failed ones first. @param {ReportedRun} run */
function thresholdItems(run) {
  const rows = run.report.thresholds.map((row, index) => ({ ...row, ...THRESHOLD_STYLES[row.state], index }));

  return rows.sort((a, b) => a.rank - b.rank).map(({ state, label, value, remark, sign, tone, index }) => {
    const threshold = run.view.thresholds[index];
    const code = h("code", label);
    return h("li.threshold", { key: index },
      h("b", { class: tone }, sign, unseen(state)),
      h("span",
        threshold.line ? h("a", { href: "#line-" + threshold.line }, code) : code,
        h("span.quiet", " ", coded(remark ?? ""), " ", run.windows.end > 0 && chartLink(run, threshold))),
      h("b", { class: tone }, value));
  });
}

/**
 * A button that zooms the charts to the time range of a threshold, or to the time at which it began to fail.
 * @param {ReportedRun} run
 * @param {Threshold} threshold
 */
function chartLink(run, { since, during }) {
  /** @param {string} text @param {number[]} range */
  const button = (text, range) => {
    const onclick = () => {
      run.narrow(range);
      $("charts")?.scrollIntoView();
    };
    return h("button.plain.data", { onclick }, text);
  };

  if (during) {
    // Waits and pauses shift the test's time against the time axis of the charts.
    const range = inJob(run.view.idle, ...during).map(Math.round);
    return button(`in the charts ${moment(range[0])} to ${moment(range[1])}`, range);
  }
  return since != null && button("Show in the charts", [since - FAILURE_CONTEXT_SECONDS, since + FAILURE_CONTEXT_SECONDS]);
}
