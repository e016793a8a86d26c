// Why a run was slow: sentences, the parts of each step's time, its slowest requests, and the target's own metrics.

import { Chart, GUTTER } from "./chart.js";
import { $, h, show } from "./dom.js";
import { duration, moment, share } from "./format.js";
import { coded, latency, longCell, longHead, rowHead, svg, table } from "./parts.js";
import { roundUp, timeTicks } from "./scale.js";

/** @typedef {Record<string, number>} Phases In microseconds. */
/**
 * @typedef {{ at_ms: number, latency_us: number, phases_us: Phases, outcome: string, status: number | null, request: string,
 *   trace_id: string | null, trace_link: string | null, server_timing_us: [string, number][] }} Slow
 */
/** @typedef {{ name: string, mean_us: number, max_us: number }} ServerPart */
/** @typedef {{ name: string, phases_us?: Phases, server_timing?: ServerPart[], slowest?: Slow[] }} StepTimes */
/** @typedef {{ step_ms: number, series: Record<string, (number | null)[]> }} TargetMetrics */
/**
 * @typedef {{ view: { findings?: string[], times?: StepTimes[], target?: TargetMetrics | null, own?: TargetMetrics | null },
 *   step: number,
 *   plan: { steps: { name: string }[] }, span: number[], around: (at: number) => void, changed: () => void }} Explained
 */
/** @typedef {{ x: number, value: number | null }} TargetPoint */

/** Each phase with its color and opacity. */
const PHASE_LOOKS = /** @type {const} */ ([
  ["delay", "ours", 0.8], ["connect", "ink", 0.7], ["tls", "ink", 0.35], ["wait", "data", 1], ["receive", "data", 0.35],
]);
const SLOWEST_SHOWN = 10,
  TARGETS_SHOWN = 6;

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
  const { findings = [], times = [] } = run.view,
    chosen = run.plan.steps[run.step]?.name,
    steps = times.filter(({ name }) => !chosen || name === chosen);
  $("findings-part")?.toggleAttribute("hidden", !findings.length);
  show("findings", findings.map(text => h("li", coded(text))));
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
    ["step", "", (/** @type {Row} */ { name }) => longHead(name)],
    ...columns,
    ["mean", "n", (/** @type {Row} */ { phases }) => timeCell(wholeOf(phases))],
    ["parts", "w1", (/** @type {Row} */ { phases }) => phaseBar(phases, longest)],
  ], steps));
  show("server-timing", parts.length > 0 && table([
    ["Server-Timing", "", (/** @type {Part} */ { name }) => rowHead(h("code", name))],
    ["step", "", (/** @type {Part} */ { step }) => longCell(step)],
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
  const mostly = ({ phases_us: phases, server_timing_us: server }) => {
    const [[phase, time]] = Object.entries(phases).sort((a, b) => b[1] - a[1]),
      [part] = server.toSorted((a, b) => b[1] - a[1]);
    return [`${phase} ${duration(time / 1000)}`, part && [" · ", h("code", part[0]), " " + duration(part[1] / 1000)]];
  };
  $("slowest-part")?.toggleAttribute("hidden", !rows.length);
  show("slowest", table([
    ["started", "", (/** @type {Row} */ { at_ms: at }) => h("button.plain", { onclick: () => run.around(at / 1000) }, moment(at / 1000))],
    ["request", "", (/** @type {Row} */ { name, request }) => longCell(request ? `${name}: ${request}` : name)],
    ["latency", "n", (/** @type {Row} */ row) => timeCell(row.latency_us)],
    ["result", "w2", (/** @type {Row} */ { outcome, status }) => h("span", { class: outcome !== "ok" && "bad" }, status ?? outcome)],
    ["largest parts", "w2", mostly],
    ...(rows.some(row => row.trace_id) ? [["trace", "", trace]] : []),
  ], rows));
}

/** @param {number | null | undefined} value */
function targetValue(value) {
  if (value == null) return "–";
  const notation = Math.abs(value) >= 1e5 ? "compact" : "standard";
  return value.toLocaleString("en-US", { notation, maximumSignificantDigits: 3 });
}

/** The metrics of the test or of the target, below the charts of the run and on their time axis. */
export class TargetCharts {
  /** @type {Map<string, { margin: HTMLElement, chart: Chart, points: TargetPoint[] }>} */
  #rows = new Map();
  #isAll = false;

  /** @param {Explained} run @param {{ at: number | null }} cursor @param {"own" | "target"} part */
  constructor(run, cursor, part) {
    this.part = part;
    this.run = run;
    this.cursor = cursor;
  }

  update() {
    const { [this.part]: target, findings = [] } = this.run.view;
    $(this.part + "-part")?.toggleAttribute("hidden", !target);
    if (!target) return;
    const isNamed = (/** @type {string} */ name) => +findings.some(text => text.includes("`" + name + "`")),
      names = Object.keys(target.series).sort((a, b) => isNamed(b) - isNamed(a)),
      more = this.#isAll ? 0 : names.length - TARGETS_SHOWN;
    for (const name of more > 0 ? names.slice(0, TARGETS_SHOWN) : names) if (!this.#rows.has(name)) this.#add(name, target);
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
    for (const [name, { margin, chart, points }] of this.#rows) {
      const value = at == null ? Math.max(...points.map(point => point.value ?? -Infinity)) : points[Math.floor(at / step)]?.value;
      show(margin, h("h3.series", name), h("span.small.quiet", at == null ? "max " : moment(at) + " "), h("span.small", targetValue(value)));
      chart.redraw();
    }
  }

  /** @param {string} name @param {TargetMetrics} target */
  #add(name, { step_ms: step, series }) {
    const cell = (/** @type {string} */ className) => {
      const node = Object.assign(document.createElement("div"), { className });
      $(this.part)?.append(node);
      return node;
    };
    const points = series[name].map((value, i) => ({ x: ((i + 0.5) * step) / 1000, value })),
      values = points.flatMap(({ value }) => value ?? []),
      [low, high] = [Math.min(0, ...values), roundUp(Math.max(0, ...values)) || 1],
      margin = cell("read");
    const draw = (/** @type {Chart} */ c) => {
      c.grid([0, high], targetValue);
      c.inside(() => {
        c.line(points, (/** @type {TargetPoint} */ point) => point.value, { tone: "data", width: 1.5 });
        if (this.cursor.at != null) c.upright(this.cursor.at, { tone: "ink" });
      });
      if (c.foot) c.axis(timeTicks([this.run.span[0], this.run.span[1]], c.width / 70), moment);
    };
    const foot = this.#rows.size % TARGETS_SHOWN === 0 ? 22 : 0,
      chart = new Chart(cell("plot"), { height: 48, foot, gutter: GUTTER, span: () => this.run.span, range: () => [low, high * 1.04], draw });
    this.#rows.set(name, { margin, chart, points });
  }
}
