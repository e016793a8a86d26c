// Two runs of a test: what differed before they began, what changed, and both in the same charts. What counts as a
// change is decided by the gate, as for `hyperscale compare`.

import { ChartRows } from "./chart-rows.js";
import { Chart, GUTTER } from "./chart.js";
import { $, h, show } from "./dom.js";
import { amount, clock, count, day, duration, moment, rate, share } from "./format.js";
import { copy, failed, query } from "./frame.js";
import { chapters } from "./idle.js";
import { drawLanes } from "./lanes.js";
import { limitMark } from "./limit.js";
import { changeOf, comparison, isSteady, peakRate, saidLoad, shownLoad } from "./model.js";
import { coded, keys, latency, line, rowHead, rules, table, unseen } from "./parts.js";
import { clamp, logRange, logTicks, roundTime, roundUp } from "./scale.js";
import { ALL, Windows, byLoad } from "./windows.js";

const LINES = [
  { name: "first run", tone: "quiet", width: 1.5, dash: [5, 3] },
  { name: "second run", tone: "data", width: 1.75 },
];

export function page(source) {
  async function start() {
    try {
      const found = await source.compare(query.get("before"), query.get("after"));
      if (!found) return await drawAlone(source, query.get("after"));
      const runs = await Promise.all([found.before, found.after].map(id => load(source, id))),
        others = await source.history({ test: runs[1].plan.name, limit: 50 });
      draw(found, runs, others.runs);
    } catch (error) {
      failed("because", start)(error);
    }
  }
  start();
}

/** Without a completed run before it, the gate chooses none; any other run of the test can be chosen here. */
async function drawAlone(source, after) {
  const { plan } = await load(source, after),
    others = (await source.history({ test: plan.name, limit: 50 })).runs.filter(({ id }) => id !== after);
  show("pair", h("span.what", plan.name));
  show("verdict", others.length ? "Choose a run to compare with" : "Nothing to compare with");
  show("because", others.length ? "No earlier run of this test has completed." : "This is the only run of its test.",
    " To compare with another test, select both runs on the ", h("a", { href: "index.html" }, "Runs"), " page.");
  show("others", others.map(run =>
    h("li", h("a", { href: `compare.html?before=${run.id}&after=${after}` }, runSays(run)), h("span.quiet", " " + run.verdict))));
}

const VERDICT_SIGNS = { passed: "✓", failed: "✗", finished: "–", stopped: "■", inconclusive: "!" },
  runSays = run => [VERDICT_SIGNS[run.verdict], day(run.ended, Date.now()), clock(run.ended), ...Object.values(run.labels),
    run.isBaseline && "baseline"].filter(Boolean).join(" ");

/** A whole run: its `view` comes behind all that happened. Its times count from `start`, where its load began. */
async function load(source, id) {
  const events = new Map();
  let plan, windows, start, ramp, stages = [];
  for await (const [kind, data] of source.run(id)) {
    if (kind === "plan") [plan, windows] = [data, new Windows(data)];
    if (kind === "window") windows.add({ ...data, at: data.at - (start ??= data.at) });
    if (kind === "event") events.set(data.id, data);
    if (kind !== "view" || data.hasEnded) continue;
    windows.whole = data.whole;
    ramp = data.ramp;
    stages = chapters(data.idle, plan.stages);
    break;
  }
  start ??= 0;
  const { end } = windows,
    parts = (size, step) => windows.parts(0, end, size, step);
  return {
    plan, windows, end, start,
    turns: stages.map(([at]) => Math.round(at - start)).filter(at => at > 0),
    events: [...events.values()].map(event => ({ ...event, at: event.at - start })),
    bySteps: plan.steps.map((_, step) => windows.merge(0, end, step)),
    limit: limitMark(ramp)?.at,
    over: step => parts(roundTime([0, end], 300), step),
  };
}

function draw({ outcome, reason, main_change: mainChange, conditions: known, mismatches = [], changes, tolerance }, runs, others) {
  const [first, second] = runs,
    conditions = [...mismatches.map(({ text }) => text), ...known],
    { tone, word, text } = comparison({ outcome, reason }),
    worst = changes[mainChange],
    named = name => second.plan.steps.findIndex(step => name.endsWith(" of " + step.name)),
    busiest = second.bySteps.reduce((most, m, i) => (m.requests > second.bySteps[most].requests ? i : most), 0),
    step = worst && named(worst.name) >= 0 ? named(worst.name) : busiest,
    both = second.plan.steps[step] && runs.every(run => run.bySteps[indexIn(run, runs, step)]?.requests);
  document.title = `Compare ${second.plan.name} · Hyperscale`;
  for (const part of document.querySelectorAll("section")) part.hidden = false;
  $("changes").closest(".part").hidden = !changes.length;
  drawPair(first.plan, second.plan, others);
  show("verdict", h("span", { class: tone }, word), coded(": " + text));
  const said = run => (run.limit ? saidLoad(run.plan, run.limit) : "unknown"),
    [before, now] = runs.map(said);
  show("because", before !== now && `The limit is ${now} in the second run, and ${before} in the first.`);
  show("conditions-say", conditions.length ? "These differences may explain the changes." : "No known differences.");
  show("conditions", conditions.map(text => h("li", coded(text))));
  drawChanges(changes, !changes.some(({ isReal }) => isReal), tolerance);
  for (const part of [$("charts"), $("spread").closest(".part")]) part.hidden = !both;
  if (!both) return;
  drawCharts(runs, step);
  drawSpread(runs, step);
}

function drawPair(before, after, others) {
  const go = (before, after) => (location.search = new URLSearchParams({ before, after }));
  const known = id => others.some(run => run.id === id),
    options = id => [!known(id) && h("option", { value: id }, id), others.map(run => h("option", { value: run.id }, runSays(run)))];
  const choice = (name, value, choose) => {
    const onchange = event => choose(event.target.value);
    return h("label", h("span.quiet", name + " "), h("select", { value, onchange }, options(value)));
  };
  show("pair",
    h("span.what", after.name),
    choice("first run", before.id, id => go(id, after.id)),
    choice("second run", after.id, id => go(before.id, id)),
    h("div.bar",
      h("button", { onclick: () => go(after.id, before.id) }, "Swap"),
      h("button", { onclick: copyMarkdown }, "Copy as Markdown")));
}

function copyMarkdown() {
  const text = row => `| ${[...row.cells].slice(0, 4).map(cell => cell.textContent).join(" | ")} |`,
    [head, ...rows] = [...$("changes").rows].map(text);
  const lines = [`**${$("verdict").textContent}**`, "", head, "| --- | ---: | ---: | ---: |", ...rows];
  return copy(lines.join("\n"));
}

// ---- What changed: the distance from the first run. The grey band is the spread of equal runs. ----

const WIDTH = 260,
  place = ratio => clamp(((Math.log2(ratio) + 1) / 4) * WIDTH, 0, WIDTH),
  MARKS = [[0.5, "half"], [1, "same"], [2, "2×"], [4, "4×"], [8, "8×"]],
  [RATIOS, onRatios] = rules("change", WIDTH, MARKS.map(([ratio, name]) => [place(ratio), name]));

function drawChanges(changes, isAll, tolerance) {
  const real = changes.filter(({ isReal }) => isReal),
    tone = ({ isReal, isWorse }) => (isReal ? (isWorse ? "bad" : "data") : "quiet"),
    toned = text => change => h("span", { class: tone(change) }, text(change)),
    value = name => change => ({ ms: latency, rate, share, amount })[change.unit](change[name]);
  show("changes", table([
    ["metric", "", ({ name }) => rowHead(name)],
    ["first run", "n", value("a")],
    ["second run", "n", value("b")],
    ["change", "n", toned(change => (change.unit !== "share" && change.a > 0 ? changeOf(change) : ""))],
    [RATIOS, "w2", change => change.unit === "ms" && dots(change, tone(change))],
    [unseen("verdict"), "w2", toned(({ isReal, isWorse, isUncertain }) =>
      isReal ? (isWorse ? "✗ worse" : "✓ better") : isUncertain ? "? cannot tell" : "noise")],
  ], isAll ? changes : real));
  const onclick = () => drawChanges(changes, !isAll, tolerance);
  show("changes-say",
    h("b", `${real.length} of ${changes.length} metrics`),
    " changed beyond normal run-to-run variation (gray band). ",
    `The tolerance is ${+(tolerance * 100).toFixed(1)} %. `,
    real.length > 0 && h("button.plain.data", { onclick }, isAll ? "Show only these" : `Show all ${changes.length}`));
}

function dots({ a, b, noise, isReal }, tone) {
  const ratio = b / a,
    low = place(1 / (1 + noise));
  return onRatios(
    h("rect", { x: low, width: place(1 + noise) - low, y: 2, height: 12, fill: "var(--rule)" }),
    isReal && line(place(1), 8, place(ratio), 8, tone, 1.5),
    h("circle", { cx: place(ratio), cy: 8, r: isReal ? 4 : 2.5, fill: `var(--${tone})` }));
}

// ---- Both runs in the same charts, from the same start ----

/** The place of a step of the second run in another. */
const indexIn = (run, runs, step) => run.plan.steps.findIndex(({ name }) => name === runs[1].plan.steps[step].name);

function drawCharts(runs, step) {
  const [, { plan, events, turns, start }] = runs,
    peak = Math.max(...runs.map(run => peakRate(run.plan))),
    end = Math.max(...runs.map(run => run.end)),
    span = () => [0, end],
    all = runs.map(run => run.over(ALL)),
    ofStep = runs.map(run => run.over(indexIn(run, runs, step)));
  const row = (title, height, lists, value, label, isLog) => {
    const values = lists.flat().map(value).filter(Number.isFinite),
      top = Math.max(...values, isLog ? 1e-3 : 2),
      range = isLog ? logRange(Math.max(1e-3, Math.min(...values) / 1.5), top * 1.1) : [0, roundUp(top) * 1.04],
      loads = lists.map(points => byLoad(points, peak / 20));
    return {
      title, height, value, label, isLog,
      range: () => range,
      ticks: () => (isLog ? logTicks(range) : [0, 0.5, 1].map(part => part * roundUp(top))),
      under(c, isTime) {
        if (!isTime) return;
        for (const at of turns) c.upright(at, { tone: "rule" });
        for (const { at, fault } of events)
          if (fault) c.upright(at, { tone: fault === "did" ? "ink" : fault, dash: fault === "bad" ? [] : [3, 2] });
      },
      draw: (c, isTime) => LINES.forEach((style, i) => c.line((isTime ? lists : loads)[i], value, style)),
    };
  };
  const percentile = part => m => m.percentile(part);
  const rows = [
    row("p99 of " + plan.steps[step].name, 150, ofStep, percentile(0.99), duration, true),
    row("p95 of all steps", 110, all, percentile(0.95), duration, true),
    row("Failures per second", 80, all, m => m.failures / m.seconds, count),
    row("Requests per second", 80, all, m => m.sent / m.seconds, count),
  ];
  const charts = new ChartRows($("charts"), rows, { span, peak, load: load => shownLoad(plan, load), onPoint: read }),
    around = at => (location.href = `run.html?run=${plan.id}&from=${Math.max(0, start + at - 20)}&to=${start + at + 40}`),
    run = { plan, stages: [], events, peak, span: span(), around },
    lanes = () => drawLanes(run, { rows: charts }, "Over time");

  /** The values under the cursor, or those of the whole runs: merged, not averaged. */
  function read() {
    const { at } = charts.cursor,
      point = at != null && all[1].find(point => point.from <= at && at < point.to);
    show("when", h("b", point ? moment(point.from) : "Whole runs"), h("br"), h("span.quiet", "aligned at the start"));
    rows.forEach(({ title, value, label }, i) => {
      const figures = runs.map(run => {
        const [from, to] = point ? [point.from, point.to] : [0, run.end];
        return run.windows.merge(from, to, i ? ALL : indexIn(run, runs, step));
      });
      show(charts.margins[i], keys(title, LINES, mark => label(value(figures[LINES.indexOf(mark)]))));
    });
    charts.loadCursor.show(point ? point.load / point.seconds : null);
  }
  $("charts").classList.toggle("steady", runs.every(({ plan }) => isSteady(plan)) || runs.some(({ plan }) => plan.isPartial));
  read();
  lanes();
  addEventListener("resize", lanes);
}

/** All percentiles of a step: from the fastest to the slowest thousandth, by the number of nines. */
function drawSpread(runs, step) {
  const nines = Array.from({ length: 121 }, (_, i) => ({ x: i / 40, part: Math.max(0.0005, 1 - 10 ** (-i / 40)) })),
    // A curve needs all percentiles from one source.
    both = runs.map(run => Object.assign(run.bySteps[indexIn(run, runs, step)], { whole: null })),
    range = logRange(Math.min(...both.map(m => m.percentile(0.0005))), Math.max(...both.map(m => m.longest)) * 1.1);
  const chart = new Chart($("spread"), {
    height: 170,
    isLog: true,
    foot: 22,
    gutter: GUTTER,
    span: () => [0, 3],
    range: () => range,
    draw(c) {
      c.grid(logTicks(range), duration);
      both.forEach((m, i) => {
        const { name, tone } = LINES[i],
          { x, part } = nines[62];
        c.line(nines, ({ part }) => m.percentile(part), LINES[i]);
        const isAbove = i === (both[1].percentile(part) > both[0].percentile(part) ? 1 : 0);
        c.text(name, c.x(x), c.y(m.percentile(part)) + (isAbove ? -14 : 16), { tone, align: "center", weight: 600 });
      });
      c.axis([0, 1, 2, 3], nine => ["min", "p90", "p99", "p99.9"][nine]);
    },
  });
  chart.redraw();

  const [before, after] = both,
    isSlower = part => after.percentile(part) > 1.15 * before.percentile(part),
    slower = [0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99].find(isSlower);
  const says = !slower ? "It has hardly changed."
    : slower < 0.25 ? "Nearly all of its requests got slower."
    : `The slowest ${Math.round(100 - slower * 100)} % of its requests got slower, the others have hardly changed.`;
  show("spread-say", "Of ", h("b", runs[1].plan.steps[step].name), ". ", says);
}
