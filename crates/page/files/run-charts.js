// The charts of a run: what is drawn in each row, and over all of them.

import { ChartRows } from "./chart-rows.js";
import { $, h, show } from "./dom.js";
import { clock, moment } from "./format.js";
import { limitMark } from "./limit.js";
import { drawMarks, measuresOf } from "./measures.js";
import { isOver, shownLoad } from "./model.js";
import { keys } from "./parts.js";
import { logRange, logTicks, roundTime, roundUp, timeTicks } from "./scale.js";
import { shadeWarmup } from "./warmup.js";
import { ALL, Figures } from "./windows.js";

const DASHED = [3, 2];

/** The scale that has all latencies of some builds. */
function latencyRange(builds) {
  if (!builds.length) return [1, 1000];
  return logRange(Math.min(...builds.map(m => m.percentile(0.0001))), Math.max(...builds.map(m => m.longest)) * 1.2);
}

export class RunCharts {
  constructor(run) {
    this.run = run;
    const rows = measuresOf(run).map(({ height, isLog }, row) => ({
      height,
      isLog,
      range: () => this.ranges[row],
      ticks: () => this.#ticks(row),
      label: value => (this.measures[row].label ?? this.measures[row].show)(value),
      under: (c, isTime) => (isTime ? this.#underTime(c, isLog, row) : this.#underLoad(c, isLog)),
      draw: (c, isTime) => (isTime ? this.#drawTime(c, row) : this.#drawLoad(c, row)),
    }));
    this.rows = new ChartRows($("charts"), rows, {
      span: () => run.span,
      peak: run.peak,
      load: load => shownLoad(run.plan, load),
      last: () => run.shown[1] - 1,
      onPoint: () => this.read(),
      onPick: (from, to) => run.narrow(from == null ? null : [from, to]),
    });
    this.update();
  }

  /** Takes in what is new, then has all drawn again. */
  update() {
    const { span, windows, oldBuild, total, step, datacenter } = this.run,
      size = roundTime(span, 600); // More points would hardly be seen, and take long to draw.
    this.points = windows.parts(span[0] - size, span[1] + size, size, step, datacenter);
    this.oldPoints = oldBuild?.parts(span[0] - size, span[1] + size, size, step, datacenter) ?? [];
    this.byLoad = this.run.byLoad(step, datacenter);
    this.limit = limitMark(this.run.view.ramp);
    this.measures = measuresOf(this.run);
    this.ranges = this.measures.map(({ isLog, top }) => {
      if (isLog) return latencyRange([total, oldBuild?.merge(0, oldBuild.end)].filter(build => build?.longest));
      return [0, roundUp(top([...this.points, ...this.oldPoints, ...this.byLoad])) * 1.04];
    });
    this.rows.redraw();
    this.read();
  }
  #ticks(row) {
    const { ticks, parts, isLog } = this.measures[row],
      range = this.ranges[row];
    if (isLog) return logTicks(range);
    return ticks ?? Array.from({ length: parts + 1 }, (_, i) => ((i / parts) * range[1]) / 1.04);
  }

  #underTime(c, isLog, row) {
    const { plan, view, span, stages } = this.run;
    shadeWarmup(c, view, row === 0);
    if (isLog) c.heat(this.#columns(c.width), plan.buckets);
    for (const [at] of stages) if (at > span[0]) c.upright(at, { tone: "rule" });
  }
  #underLoad(c, isLog) {
    const { plan, range, peak } = this.run,
      loads = this.points.filter(point => point.seconds).map(point => point.load / point.seconds);
    if (isLog) c.heat(this.byLoad, plan.buckets);
    if (range) c.band(Math.min(...loads), Math.max(...loads) + peak / 100, { tone: "data", alpha: 0.14 });
  }
  /** The points merged until they are at least 4 px wide. */
  #columns(width) {
    const { plan, span } = this.run,
      size = Math.ceil(((span[1] - span[0]) / width) * 4),
      columns = [];
    for (const point of this.points) {
      const from = Math.floor(point.from / size) * size;
      if (columns.at(-1)?.from !== from) columns.push(Object.assign(new Figures(plan), { from }));
      columns.at(-1).join(point).to = point.to;
    }
    return columns;
  }

  #drawTime(c, row) {
    const { isLog, marks } = this.measures[row];
    drawMarks(c, marks, this.points, this.#future(), this.oldPoints);
    this.#drawGaps(c, row);
    if (isLog) this.#drawLimit(c);
    for (const { at, fault } of this.run.events)
      if (fault) c.upright(at, { tone: fault === "did" ? "ink" : fault, dash: fault === "bad" ? [] : DASHED });
    if (isLog) this.#drawNames(c, marks);
  }
  #drawLoad(c, row) {
    drawMarks(c, this.measures[row].marks, this.byLoad);
    if (this.limit) c.upright(this.limit.at, { tone: "ink", dash: DASHED });
  }

  /** What is planned from now on, as points like the others. */
  #future() {
    const { view, windows, step, datacenter, span } = this.run;
    if (isOver(view)) return [];
    return timeTicks([windows.end, span[1]], 200).map(x => {
      const planned = this.run.plannedAt(x, step, datacenter, view.scale);
      return { x, seconds: 1, planned, load: planned };
    });
  }

  /** A gap: when, on every chart; how much, on the first. */
  #drawGaps(c, row) {
    const { events, datacenter, windows } = this.run;
    for (const { gap, at, to = null } of events) {
      if (!gap || (datacenter !== ALL && datacenter !== gap.datacenter)) continue;
      const end = to ?? windows.end,
        missing = this.points.filter(({ x }) => x > at && x < end);
      c.hatch(at, end, { tone: "ours", alpha: 0.5, width: 1.4 });
      if (row === 0) c.area(missing, m => m.sent / m.seconds, m => m.planned / m.seconds, { tone: "ours" });
    }
  }

  #drawLimit(c) {
    const { view, step, datacenter } = this.run,
      limit = view.thresholds.find(t => t.figure.startsWith("latency.") && (t.step ?? ALL) === step);
    if (!limit || datacenter !== ALL || limit.limit > c.range()[1]) return;
    c.across(limit.limit, { tone: "bad", dash: [2, 3] });
    c.text(limit.figure.slice("latency.".length) + " threshold", 4, c.y(limit.limit) - 8, { tone: "bad" });
  }

  /** Names behind the lines' ends, if there is room. The margin has them in any case. */
  #drawNames(c, marks) {
    const point = this.points.findLast(point => point.requests && point.x < this.run.shown[1]),
      names = [];
    if (!point) return;
    for (const { name, value } of marks.filter(mark => mark.tone && !mark.isOld)) {
      const y = c.y(value(point)),
        last = names.at(-1);
      if (last && y - last.y < 13) last.name += ", " + name;
      else names.push({ name, y });
    }
    const x = c.x(point.to) + 6;
    if (names.some(({ name }) => x + c.widthOf(name, 600) > c.width)) return;
    for (const { name, y } of names) c.text(name, x, y, { tone: "ink", weight: 600 });
  }

  /** The margin: values under the cursor, of the last second, or of all that is shown. */
  read() {
    const { run, rows } = this,
      { plan, view, windows, range, shown, step, datacenter } = run,
      at = rows.cursor.at,
      point = at != null && this.points.find(({ from, to }) => from <= at && at < to),
      isLive = !point && !range && !isOver(view),
      last = windows.list.at(-1),
      second = point ? point.from : last.end;
    const time = point ? [point.from, point.to] : isLive ? [last.at, last.end] : shown,
      figures = point || windows.merge(...time, step, datacenter),
      oldFigures = run.oldBuild?.merge(...time, step, datacenter);
    show("when",
      h("b", point ? moment(second) : isLive ? "Last second" : range ? "Selected range" : "Whole run"), h("br"),
      h("span.quiet", point || isLive ? clock(plan.started + second * 1000) + " UTC" : view.warmup && shown[0] < view.warmup[1] && "including the warm-up"));
    $("when").ariaLive = point ? "polite" : "off"; // Read aloud what the cursor finds, but not each second.
    rows.margins.forEach((margin, row) => {
      const { title, marks, show: shown } = this.measures[row];
      show(margin, keys(title, marks, mark => (mark.show ?? shown)(mark.value(mark.isOld ? oldFigures : figures))));
    });
    rows.loadCursor.show(point ? point.load / point.seconds : null);
    this.onRead?.();
  }
}
