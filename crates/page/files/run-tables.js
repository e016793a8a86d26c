// The statistics of the selected time range, step and datacenter, and the events of a run.

import { DataTable } from "./data-table.js";
import { $, h, show } from "./dom.js";
import { moment } from "./format.js";
import { SIGNS } from "./lanes.js";
import { coded, spark } from "./parts.js";
import { DETAILED_STEP_COLUMNS, datacenterTable, outcomeTable, stepTable } from "./range-tables.js";
import { selectableRows } from "./run-summary.js";
import { roundTime } from "./scale.js";
import { ALL } from "./windows.js";

export class SelectionTables {
  #wasFiltered = false;

  constructor(run) {
    const stepRows = selectableRows(run, "step");
    const content = (row, column) => {
      if (column < row.length - 1) return stepRows.content(row, column);
      return trend(run, run.plan.steps.findIndex(({ name }) => name === row[0].text));
    };

    this.run = run;
    this.steps = new DataTable("selected-steps", { ...stepRows, content });
    this.errors = new DataTable("selected-errors");
    this.datacenters = new DataTable("selected-datacenters", selectableRows(run, "datacenter"));
    $("selection").ontoggle = () => this.update();
  }

  update() {
    const { run } = this;
    const { plan, view, range, shown: [from, to], step, datacenter } = run;

    // Without a filter, these tables mostly repeat those at the top of the page.
    const isFiltered = range != null || datacenter !== ALL;
    if (isFiltered !== this.#wasFiltered) $("selection").open = isFiltered;
    this.#wasFiltered = isFiltered;
    if (!$("selection").open) return;

    const selection = { from, to, step, datacenter };
    const onlyStep = step === ALL ? "" : `Only the step ${plan.steps[step].name}. `;
    const onlyDatacenter = datacenter === ALL ? "" : `Only the datacenter ${plan.datacenters[datacenter].name}. `;
    const warmup = view.warmup && from < view.warmup[1] ? ", including the warm-up" : "";
    show("selection-say", `From ${moment(from)} to ${moment(to)}${warmup}. Minimums and percentiles are approximate.`);

    const steps = stepTable(run, selection, DETAILED_STEP_COLUMNS);
    this.steps.update({ ...steps, caption: onlyDatacenter + steps.caption });
    this.errors.update({ ...outcomeTable(run, selection), caption: onlyStep + onlyDatacenter });
    this.datacenters.update({ ...datacenterTable(run, selection), caption: onlyStep });
  }
}

const trends = new Map();

/** A step's p95 over time, made anew when another part of that time has passed. */
function trend({ windows, span, shown, datacenter }, step) {
  const size = roundTime(span, 60),
    key = [...span, datacenter, Math.floor(shown[1] / size)].join();
  if (trends.get(step)?.key !== key) {
    const values = windows.parts(...shown, size, step, datacenter).map(m => m.percentile(0.95) ?? 0);
    trends.set(step, { key, line: spark(values) });
  }
  return trends.get(step).line;
}

// ---- What happened ----

export function drawEvents(run) {
  const latestFirst = run.events.toReversed().sort((a, b) => b.at - a.at);
  show("events", latestFirst.map(({ id, at, fault, text, isNote, more }) =>
    h("li", { key: id },
      h("button.plain", { onclick: () => run.around(at) }, moment(at)),
      h("span", { class: fault }, h("span.sign", SIGNS[fault]), isNote ? text : coded(text)),
      h("span.quiet", more))));
}
