// Why a run was slow: the parts of each step's time, its slowest requests, and the target's own metrics.

import { Chart, GUTTER } from "./chart.js";
import { $, h, show } from "./dom.js";
import { digits, duration, moment, share, timeOrigin } from "./format.js";
import { latency, rowHead, svg, table } from "./parts.js";
import { roundUp, momentTicks } from "./scale.js";
import { chartRows } from "./target-charts.js";
import { shadeWarmup } from "./warmup.js";

/** @typedef {Record<string, number>} Phases In microseconds. */
/**
 * @typedef {{ at_ms: number, latency_us: number, phases_us: Phases, outcome: string, status: number | null, request: string,
 *   trace_id: string | null, trace_link: string | null, server_timing_us: [string, number][], largest_part?: string }} Slow
 */
/** @typedef {{ name: string, mean_us: number, max_us: number }} ServerPart */
/** @typedef {{ name: string, phases_us?: Phases, server_timing?: ServerPart[], slowest?: Slow[] }} StepTimes */
/** @typedef {import("./target-charts.js").TargetMetrics} TargetMetrics */
/** @typedef {import("./target-charts.js").ChartRow} ChartRow */
/**
 * @typedef {{ view: { times?: StepTimes[], target?: TargetMetrics | null, own?: TargetMetrics | null,
 *   warmup?: [number, number] | null }, step: number,
 *   plan: { steps: { name: string }[] }, span: number[], around: (at: number) => void, changed: () => void }} Explained
 */
/** @typedef {{ x: number, value: number | null }} TargetPoint */

/** Each phase with its color and opacity. */
const PHASE_LOOKS = /** @type {const} */ ([
  ["delay", "ours", 0.8], ["connect", "ink", 0.7], ["tls", "ink", 0.35], ["wait", "data", 1], ["receive", "data", 0.35],
]);
const SLOWEST_SHOWN = 10,
  CHARTS_PER_AXIS = 6;

/** @param {Phases} phases */
const wholeOf = phases => PHASE_LOOKS.reduce((sum, [name]) => sum + phases[name], 0);
/** @param {number} us */
const timeCell = us => (us > 0 ? latency(us / 1000) : h("span.quiet", "–"));

/** @param {Phases} phases @param {number} longest What fills the whole width. */
function phaseBar(phases, longest) {
  let x = 0;
  return svg(220, 10, null, PHASE_LOOKS.map(([name, tone, opacity]) => {
    const width = (220 * phases[name]) / (longest || 1);
    x += width;
    return h("rect", { x: x - width, width, height: 10, fill: `var(--${tone})`, opacity });
  }));
}

/** @param {Explained} run */
export function drawCauses(run) {
  const { times = [] } = run.view,
    chosen = run.plan.steps[run.step]?.name,
    steps = times.filter(({ name }) => !chosen || name === chosen);
  drawPhases(steps.flatMap(({ name, phases_us: phases, server_timing: server = [] }) => (phases ? [{ name, phases, server }] : [])));
  drawSlowest(run, steps.flatMap(({ name, slowest = [] }) => slowest.map(slow => ({ name, ...slow }))));
}

/** @param {{ name: string, phases: Phases, server: ServerPart[] }[]} steps */
function drawPhases(steps) {
  /** @typedef {typeof steps[number]} Row */
  /** @typedef {ServerPart & { step: string, whole: number }} Part */
  const longest = Math.max(...steps.map(({ phases }) => wholeOf(phases))),
    parts = steps.flatMap(({ name, phases, server }) => server.map(part => ({ ...part, step: name, whole: wholeOf(phases) })));
  const columns = PHASE_LOOKS.map(([name, tone, opacity]) => [
    h("span.phase", svg(8, 8, null, h("rect", { width: 8, height: 8, fill: `var(--${tone})`, opacity })), name === "tls" ? "TLS" : name),
    name === "wait" || name === "receive" ? "n" : "n w2",
    (/** @type {Row} */ { phases }) => timeCell(phases[name]),
  ]);
  $("phases-part")?.toggleAttribute("hidden", !steps.length);
  show("phases", table([
    ["step", "", (/** @type {Row} */ { name }) => rowHead(name)],
    ...columns,
    ["mean", "n", (/** @type {Row} */ { phases }) => timeCell(wholeOf(phases))],
    ["breakdown", "w1", (/** @type {Row} */ { phases }) => phaseBar(phases, longest)],
  ], steps));
  show("server-timing", parts.length > 0 && table([
    ["Server-Timing", "", (/** @type {Part} */ { name }) => rowHead(h("code", name))],
    ["step", "wraps", (/** @type {Part} */ { step }) => step],
    ["per response", "n", (/** @type {Part} */ part) => timeCell(part.mean_us)],
    ["of the latency", "n w2", (/** @type {Part} */ part) => share(part.mean_us / part.whole)],
    ["max", "n w2", (/** @type {Part} */ part) => timeCell(part.max_us)],
  ], parts));
}

/** @param {Explained} run @param {(Slow & { name: string })[]} all */
function drawSlowest(run, all) {
  /** @typedef {typeof all[number]} Row */
  const rows = all.toSorted((a, b) => b.latency_us - a.latency_us).slice(0, SLOWEST_SHOWN);
  /** @param {Row} row */
  const trace = ({ trace_id: id, trace_link: href }) =>
    href && /^https?:\/\//.test(href) ? h("a", { href, target: "_blank", rel: "noreferrer" }, h("code", id)) : h("code", id);
  /** @param {Row} row */
  const mostly = ({ phases_us: phases, server_timing_us: server, largest_part: largest }) => {
    const [[phase, time]] = Object.entries(phases).sort((a, b) => b[1] - a[1]),
      part = server.find(([name]) => name === largest) ?? server.toSorted((a, b) => b[1] - a[1]).at(0);
    return [`${phase} ${duration(time / 1000)}`, part && [" · ", h("code", part[0]), " " + duration(part[1] / 1000)]];
  };
  $("slowest-part")?.toggleAttribute("hidden", !rows.length);
  show("slowest", table([
    ["started", "", (/** @type {Row} */ { at_ms: at }) => h("button.plain", { onclick: () => run.around(at / 1000) }, moment(at / 1000))],
    ["request", "", (/** @type {Row} */ { name, request }) => h("td.request", { title: request }, name, h("span.quiet", " ", request.replace(/ \w+:\/\/[^/]*/, " ")))],
    ["latency", "n", (/** @type {Row} */ row) => timeCell(row.latency_us)],
    ["result", "w2", (/** @type {Row} */ { outcome, status }) => h("span", { class: outcome !== "ok" && "bad" }, status ?? outcome)],
    ["longest phase", "w2 wraps", mostly],
    ...(rows.some(row => row.trace_id) ? [["trace", "w2 wraps", trace]] : []),
  ], rows));
}

/**
 * By Prometheus's convention, the name of a series has its unit.
 * @param {string} name @param {number | null | undefined} value
 */
export function targetValue(name, value) {
  if (value == null || !Number.isFinite(value)) return "–";
  if (/^[^{]*_bytes/.test(name)) {
    // These are the units of the terminal and of the findings.
    const power = Math.min(4, Math.floor(Math.log2(Math.abs(value) || 1) / 10));
    return power < 1 ? `${+value.toPrecision(3)} B` : `${+digits(value / 1024 ** power)} ${" KMGT"[power]}iB`;
  }

  const power = Math.min(4, Math.floor(Math.log10(Math.abs(value) || 1) / 3));
  if (Math.abs(value) >= 1e5) return `${+digits(value / 1000 ** power)} ${" kMGT"[power]}`;
  return value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
}

/** @param {ChartRow} row @param {number | null | undefined} value */
function rowValue({ name, unit }, value) {
  if (value == null || !Number.isFinite(value)) return "–";
  if (unit === "share") return `${+(value * 100).toPrecision(3)} %`;
  if (unit === "seconds") return duration(value * 1000);
  return targetValue(unit?.startsWith("bytes") ? "_bytes" : name, value) + (unit?.endsWith("/s") ? "/s" : "");
}

/** A name that breaks between its words. @param {string} name */
const breakable = name => name.split(/(?<=[_({,/])/).flatMap((word, i) => (i ? [h("wbr"), word] : word));

/** The metrics of the test or of the target, below the charts of the run and on their time axis. */
export class TargetCharts {
  /** @type {Map<string, { row: ChartRow, margin: HTMLElement, chart: Chart, points: TargetPoint[], range: number[] }>} */
  #rows = new Map();
  /** @type {TargetMetrics | null} */
  #shown = null;
  #isAll = false;

  /** @param {Explained} run @param {{ at: number | null }} cursor @param {"own" | "target"} part */
  constructor(run, cursor, part) {
    this.part = part;
    this.run = run;
    this.cursor = cursor;
  }

  update() {
    const { [this.part]: target } = this.run.view;
    $(this.part + "-part")?.toggleAttribute("hidden", !target);
    if (!target) return;
    const all = chartRows(target),
      wanted = this.#isAll ? all : all.filter(row => row.isMain),
      more = all.length - wanted.length;
    // The ranking changes when a series starts to vary, and when the findings arrive.
    if ([...this.#rows.keys()].some((key, i) => key !== wanted[i]?.key)) {
      this.#rows.clear();
      $(this.part)?.replaceChildren();
    }
    for (const [index, row] of wanted.entries()) {
      const isNew = !this.#rows.has(row.key),
        shown = this.#rows.get(row.key) ?? this.#add(wanted, index);
      if (!isNew && target === this.#shown) continue;
      shown.points = row.values.map((value, i) => ({ x: ((i + 0.5) * target.step_ms) / 1000, value }));
      const values = shown.points.flatMap(({ value }) => value ?? []),
        highest = Math.max(0, ...values);
      // The scale of a percentage shows how far the resource is from its limit.
      shown.range = [Math.min(0, ...values), row.unit === "share" && highest <= 1 ? 1 : roundUp(highest) || 1];
    }
    this.#shown = target;
    const onclick = () => {
      this.#isAll = true;
      this.run.changed();
    };
    show(this.part + "-more", more > 0 && h("button", { onclick }, `Show ${more} more`));
    this.read();
  }

  /** The value under the cursor of the run's charts, or the highest. */
  read() {
    const { at } = this.cursor,
      step = (this.run.view[this.part]?.step_ms ?? 1000) / 1000;
    for (const { row, margin, chart, points } of this.#rows.values()) {
      const value = at == null ? Math.max(...points.map(point => point.value ?? -Infinity)) : points[Math.floor(at / step)]?.value;
      show(margin, h("h3.series", row.title ?? breakable(row.name)), h("span.small.quiet", at == null ? "max " : moment(at) + " "), h("span.small", rowValue(row, value)));
      chart.redraw();
    }
  }

  /** @param {ChartRow[]} rows @param {number} index */
  #add(rows, index) {
    const row = rows[index];
    const cell = (/** @type {string} */ className) => {
      const node = Object.assign(document.createElement("div"), { className });
      $(this.part)?.append(node);
      return node;
    };
    if (row.panel && row.panel !== rows[index - 1]?.panel) show(cell("panel"), h("h3", row.panel));
    const data = { row, margin: cell("read"), points: /** @type {TargetPoint[]} */ ([]), range: [0, 1] };
    const draw = (/** @type {Chart} */ c) => {
      c.inside(() => shadeWarmup(c, this.run.view));
      c.grid([0, data.range[1]], (/** @type {number} */ value) => rowValue(row, value));
      c.inside(() => {
        c.line(data.points, (/** @type {TargetPoint} */ point) => point.value, { tone: "data", width: 1.5 });
        if (this.cursor.at != null) c.upright(this.cursor.at, { tone: "ink" });
      });
      if (c.foot) c.axis(momentTicks(this.run.span, c.width / 70, timeOrigin.seconds), moment);
    };
    const hasAxis = row.panel ? row.panel !== rows[index + 1]?.panel : index % CHARTS_PER_AXIS === 0,
      range = () => [data.range[0], data.range[1] * 1.04],
      options = { height: 48, foot: hasAxis ? 22 : 0, gutter: GUTTER, span: () => this.run.span, range, draw },
      shown = Object.assign(data, { chart: new Chart(cell("plot"), options) });
    this.#rows.set(row.key, shown);
    return shown;
  }
}
