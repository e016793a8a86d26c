// The head of a run: its verdict, its thresholds, how far to trust it, and what the rest is narrowed to.

import { $, h, show } from "./dom.js";
import { clock, day, many, moment, span } from "./format.js";
import { idleTotals, inJob } from "./idle.js";
import { because, distance, isBroken, isOver, isSentence, isSilent, shown, thresholdsSay, trust, used, verdict } from "./model.js";
import { coded, facts, line, rowHead, svg, table, unseen } from "./parts.js";
import { ALL } from "./windows.js";

const STATES = {
  waiting: "… waiting",
  queued: "… waiting for cores",
  running: "● running",
  paused: "❚❚ paused",
  stopped: "■ stopped",
  finished: "■ finished",
  failed: "■ failed",
};

export function drawHead(run) {
  const { plan, view, windows, link } = run,
    { tone, word, text } = verdict(view),
    at = second => clock(plan.started + second * 1000),
    state = h("span", { class: view.state === "running" && "data" }, STATES[view.state]);
  show("state", link ? h("span.ours", "○ not connected") : state);
  show("progress", progress(run, at));
  show("verdict", h("span", { class: tone }, coded(word)), text && coded(": " + text));
  show("because", link && h("span.ours", `As of ${at(windows.end)} UTC. `), coded(because(plan, view, run.climbsAt)));
}

function progress({ plan, view, stages, windows: { end } }, at) {
  if (view.state === "waiting") return "";
  const [from, to] = [at(0), at(end)].map(time => time.slice(0, 5));
  const idle = idleTotals(view.idle).map(([cause, time]) => `${span(Math.round(time))} ${cause}`).join(", ");
  const { ended, trials = [] } = view.capacity ?? {},
    searched = ended && trials.reduce((sum, trial) => sum + (trial.took_s ?? 0), 0);
  if (searched) return `after ${many(trials.length, "trial")} in ${span(searched)}, ${day(plan.started, Date.now())} ${to} UTC`;
  if (isOver(view)) return `after ${span(end)}${idle && ` (${idle})`}, ${day(plan.started, Date.now())} ${from} to ${to} UTC`;
  const now = view.state === "running" ? end : view.elapsed, // Without cores, no window arrives.
    [, , stage] = stages.findLast(([since, until]) => since < now && until > now - 1) ?? [],
    until = view.ends && ` of ${span(view.ends)}`;
  return [moment(now), until, stage && ", " + stage.replace(/^to/, "ramp to")];
}

export function drawThresholds(run) {
  const { view } = run,
    tone = (threshold, other) => (isBroken(threshold) ? "bad" : other),
    measured = cell => threshold => !isSentence(threshold) && cell(threshold);
  const since = ({ since }) => {
    const onclick = () => run.narrow([since - 30, since + 30]);
    return h("button.plain", { title: "Show this time", onclick }, "since " + moment(since));
  };
  const inCharts = ({ during }) => {
    const range = inJob(view.idle, ...during).map(Math.round),
      text = `in the charts ${moment(range[0])} to ${moment(range[1])}`;
    return range[1] - during[1] >= 1 && [", ", h("button.plain", { title: "Show this time", onclick: () => run.narrow(range) }, text)];
  };
  const rule = t => rowHead(h("span", { class: "sign " + tone(t, "") }, isBroken(t) ? "✗" : t.notJudged ? "?" : isSilent(t) ? "…" : "✓"),
    isSentence(t) ? t.expect : t.line ? h("a", { href: "#line-" + t.line }, h("code", t.expect)) : h("code", t.expect),
    h("span.quiet", " " + t.where, t.isImplicit && " (implicit)", t.during && inCharts(t)));
  const says = [thresholdsSay(view), view.warmup && view.thresholds.length && "without the warm-up"];
  show("thresholds-say", says.filter(Boolean).join(", "));
  show("thresholds", view.thresholds.length > 0 && table([
    ["threshold", "", rule],
    [isOver(view) ? "result" : "now", "n", measured(t => h("b", { class: tone(t) }, shown(t)))],
    ["relative to the limit", "", measured(t => bar(used(t), tone(t, "ink")))],
    [unseen("distance"), "", measured(t => h("span", { class: tone(t, "quiet") }, distance(t), isBroken(t) && since(t)))],
  ], view.thresholds));
}

/** All limits stand at the same place, so what crosses the line is broken. */
function bar(part, tone) {
  const [width, limit] = [125, 75];
  return svg(width, 12, null, line(0, 6, width, 6, "rule"),
    line(0, 6, Math.min(width, part * limit), 6, tone, 4), line(limit, 0, limit, 12, "ink", 1.5));
}

export function drawTrust(run) {
  const { rows, says, isBad } = trust(run);
  show("trust-say", h("span", { class: isBad && "ours" }, says));
  show("trust", facts(rows));
  show("notes", run.view.notes?.map(text => h("li.ours", "! ", coded(text))));
}

export function drawScope(run) {
  const { plan, range } = run,
    isTouch = matchMedia("(pointer: coarse)").matches;
  show("range", range ? `${moment(range[0])} to ${moment(range[1])}` : "Whole run");
  show("ranged", range
    ? [`${range[1] - range[0]} s · `, h("button.plain.data", { onclick: () => run.narrow(null) }, "whole run")]
    : `Drag across ${isTouch ? "the bar" : "a chart"} to zoom in`);
  choice(run, "step", plan.steps);
  choice(run, "datacenter", plan.datacenters);
}

function choice(run, what, list) {
  const select = $(what);
  show(select, h("option", { value: ALL }, `All ${what}s`), list.map(({ name }, i) => h("option", { value: i }, name)));
  select.value = run[what];
  select.onchange = () => run.select(what, +select.value);
}
