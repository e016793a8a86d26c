// The page of a run. It takes the run's stream, and has drawn again what can be seen.

import { paintUnseen, painter } from "./chart.js";
import { $, h, show } from "./dom.js";
import { failed, onKeys, query, remember, report } from "./frame.js";
import { timeOrigin } from "./format.js";
import { chapters, inJob, testTime } from "./idle.js";
import { drawLanes } from "./lanes.js";
import { liveReport } from "./live-report.js";
import { hasLoadAxis, isOver, peakRate, plannedRate } from "./model.js";
import { facts } from "./parts.js";
import { drawActions, note, pause } from "./run-actions.js";
import { drawBaseline } from "./run-baseline.js";
import { drawCapacity } from "./run-capacity.js";
import { TargetCharts, drawCauses } from "./run-causes.js";
import { RunCharts } from "./run-charts.js";
import { drawHead, drawScope } from "./run-head.js";
import { OverviewChart } from "./run-overview.js";
import { RunSummary } from "./run-summary.js";
import { SelectionTables, drawEvents } from "./run-tables.js";
import { roundTime } from "./scale.js";
import { short } from "./shaper.js";
import { strip } from "./strip.js";
import { ALL, Windows, byLoad } from "./windows.js";

const PARTS = ".block, #timeline, .part";

/** What the page knows of a run, and what it shows of it: a range, a step, a datacenter. */
class Run {
  events = [];
  view = null;
  peakVus = 0;
  lost = null; // The last connection, while there is none.
  #known = {}; // What several parts of the page ask for, since the last change.

  constructor(plan, redraw) {
    const named = (list, name) => list.findIndex(item => item.name === name);
    Object.assign(this, { plan, redraw, windows: new Windows(plan), peak: peakRate(plan) });
    this.oldBuild = plan.isPaired ? new Windows(plan) : null;
    this.step = named(plan.steps, query.get("step"));
    this.datacenter = named(plan.datacenters, query.get("datacenter"));
    this.range = query.has("from") ? [+query.get("from"), +query.get("to")] : null;
  }
  take(kind, data) {
    if (kind === "window") {
      this.windows.add(data);
      this.oldBuild?.add({ ...data, cells: data.oldBuild });
      this.peakVus = Math.max(this.peakVus, data.users.reduce((sum, vus) => sum + vus, 0));
    }
    if (kind === "view") {
      this.view = data;
      this.events = this.events.filter(({ gap }) => !gap || gap.index < (data.gapCount ?? Infinity));
      if (isOver(data)) paintUnseen();
      if (data.whole) this.windows.whole = data.whole;
    }
    if (kind === "link") this.lost = data;
    if (kind === "event") this.events = [...this.events.filter(event => event.id !== data.id), data];
    this.changed();
  }
  /** A note on a run that has ended: no event will tell of it. */
  note(at, text) {
    if (isOver(this.view)) this.take("event", { id: `note ${at} ${text}`, at, fault: "did", text, isNote: true, more: "", short: short(text, "note") });
  }
  changed() {
    this.#known = {};
    timeOrigin.seconds = this.view?.origin ?? 0;
    this.redraw();
  }

  /** What can be shown: nothing yet, the plan of a run that waits, a summary without charts, or all metrics. */
  get phase() {
    if (this.view?.state === "waiting") return "plan";
    if (this.view && isOver(this.view) && !this.windows.end) return "summary";
    return this.view && this.windows.end ? "figures" : null;
  }
  get link() {
    return this.lost && { ...this.lost, age: Math.round((Date.now() - this.lost.since) / 1000) };
  }
  get end() {
    const [, planned] = inJob(this.view.idle, 0, this.plan.seconds);
    return isOver(this.view) ? this.windows.end : Math.max(Math.round(planned), this.windows.end);
  }
  /** The plan's stages, with waits and pauses, in the job's time. */
  get stages() {
    return (this.#known.stages ??= chapters(this.view.idle, this.plan.stages));
  }
  /** `plannedRate` at a time of the job. */
  plannedAt(at, ...selection) {
    const time = testTime(this.view.idle, at);
    return time == null ? 0 : plannedRate(this.plan, time, ...selection);
  }
  /** The time that the charts span, and the part of it that has figures. */
  get span() {
    return this.range ?? [0, this.end];
  }
  get shown() {
    return [this.span[0], Math.min(this.span[1], this.windows.end)];
  }
  /** All steps in all datacenters, from the first second on. */
  get total() {
    return (this.#known.total ??= this.windows.merge(0, this.windows.end));
  }
  /** The view model: that of the result, or a provisional one until the run ends. */
  get report() {
    return this.view.report ?? (this.#known.report ??= liveReport(this));
  }
  /** Figures by planned load: always those of the whole run, a range is only marked in them. */
  byLoad(step, datacenter) {
    const size = roundTime([0, this.windows.end], 600),
      warmupEnd = this.view.warmup?.[1] ?? 0, // A cold target would look like one that is slow at low load.
      parts = () => this.windows.parts(0, this.end, size, step, datacenter).filter(({ x }) => x > warmupEnd);
    return (this.#known[`${step} ${datacenter}`] ??= byLoad(parts(), this.peak / 30));
  }

  /** Narrows the charts to a range, or to none. */
  narrow(range) {
    const [from, to] = range ? [Math.max(0, Math.floor(range[0])), Math.min(this.end, Math.ceil(range[1]))] : [];
    if (range && to - from < 3) return;
    this.range = range && [from, to];
    remember({ from, to });
    this.changed();
  }
  around(at) {
    this.narrow([at - 20, at + 40]);
    $("charts").scrollIntoView({ block: "nearest" });
  }
  /** Selects a step or a datacenter, or all again if it is selected already. */
  select(what, index) {
    this[what] = this[what] === index ? ALL : index;
    remember({ step: this.plan.steps[this.step]?.name, datacenter: this.plan.datacenters[this.datacenter]?.name });
    this.changed();
  }
}

export function page(source) {
  let run = null,
    phase = null,
    parts = [];
  const redraw = () => parts.forEach(draw => draw());

  async function follow() {
    const patience = setTimeout(() => phase || show("because", "Loading the metrics"), 2000);
    try {
      for await (const [kind, data] of source.run(query.get("run"))) {
        if (kind === "plan") run ??= new Run(data, redraw);
        else run?.take(kind, data);
        // Between the end of a wait and the first figures, the plan stays.
        if (run?.phase && run.phase !== phase) {
          phase = run.phase;
          parts = partsOf(run, source);
          redraw();
        }
      }
    } catch (error) {
      clearTimeout(patience);
      // The head is drawn again and again, and would replace the message.
      if (phase) return report(error, ["Try again", follow]);
      for (const part of document.querySelectorAll(PARTS)) part.hidden = true;
      show("verdict", "Cannot show this run");
      failed("because", () => location.reload())(error);
    }
  }
  follow();
  setInterval(() => run?.lost && run.changed(), 1000); // Figures that grow old say so.
}

/** Each part of the page, as a function that has it drawn. */
function partsOf(run, source) {
  const { name, file, facts: rows } = run.plan,
    isWaiting = run.phase === "plan";
  document.title = `${name} · Hyperscale`;
  show("name", name);
  const lines = (file ?? "This run came from a script or a URL. Only YAML test files are stored with the results.").trimEnd().split("\n");
  show("file", lines.map((line, i) => h("span", { id: "line-" + (i + 1) }, line + "\n")));
  show("tested", facts(rows));
  for (const part of document.querySelectorAll(PARTS))
    part.hidden = part.id.endsWith("-part") || (isWaiting && !part.contains($("file")));
  const head = painter($("head"), () => {
    drawHead(run);
    show("actions", source.act && drawActions(run, source));
  });
  if (isWaiting) return [head];

  const summary = new RunSummary(run),
    withoutCharts = [
      head,
      painter(document.body, () => summary.update()),
      () => drawCapacity(run, source),
      () => drawBaseline(run),
      () => drawCauses(run),
      painter($("events"), () => drawEvents(run)),
    ];
  $("timeline").hidden = run.phase === "summary";
  if (run.phase === "summary") return withoutCharts;

  const charts = new RunCharts(run),
    overview = new OverviewChart(run),
    selection = new SelectionTables(run),
    { cursor } = charts.rows,
    others = ["own", "target"].map(part => new TargetCharts(run, cursor, part)),
    canAct = () => source.act && !isOver(run.view);
  charts.onRead = () => others.forEach(part => part.read());
  const drawCharts = () => {
    charts.update();
    drawLanes(run, charts);
  };
  chooseColumn(charts, "time");
  for (const id of ["charts", "own", "target"]) $(id).classList.toggle("steady", !hasLoadAxis(run.plan));
  onKeys({
    Escape() {
      cursor.show(null);
      run.narrow(null);
    },
    m: () => source.act && cursor.at != null && note(run, source, Math.floor(cursor.at)),
    p: () => canAct() && pause(run, source),
  });
  addEventListener("resize", () => run.changed());
  return [
    ...withoutCharts,
    painter($("overview-chart"), () => overview.update()),
    strip(run).redraw,
    painter($("scope"), () => drawScope(run)),
    painter($("charts"), drawCharts),
    painter($("selection"), () => selection.update()),
    () => others.forEach(part => part.update()),
  ];
}

/** On phones one column of charts is shown at a time. */
function chooseColumn(charts, column) {
  const button = (name, text) => {
    const onclick = () => chooseColumn(charts, name);
    return h("button", { "aria-pressed": String(name === column), onclick }, text);
  };
  $("charts").dataset.view = column;
  show("columns", button("time", "Over time"), button("load", "By load"));
  charts.rows.redraw();
}
