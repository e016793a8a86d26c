// The head of a run: its state and verdict, and the bar that filters the charts.

import { $, h, show } from "./dom.js";
import { clock, day, many, moment, span } from "./format.js";
import { idleTotals } from "./idle.js";
import { baselineOf, because, isOver, verdict } from "./model.js";
import { coded } from "./parts.js";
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
  show("because", link && h("span.ours", `As of ${at(windows.end)} UTC. `), isOver(view) ? baselineOf(view) : coded(because(view)));
}

function progress({ plan, view, stages, windows: { end } }, at) {
  if (view.state === "waiting") return "";
  const [from, to] = [at(0), at(end || view.elapsed)].map(time => time.slice(0, 5));
  const idle = idleTotals(view.idle).map(([cause, time]) => `${span(Math.round(time))} ${cause}`).join(", ");
  const { ended, trials = [] } = view.capacity ?? {},
    searched = ended && trials.reduce((sum, trial) => sum + (trial.took_s ?? 0), 0);
  if (searched) return `after ${many(trials.length, "trial")} in ${span(searched)}, ${day(plan.started, Date.now())} ${to} UTC`;
  if (isOver(view)) return `after ${span(end || view.elapsed)}${idle && ` (${idle})`}, ${day(plan.started, Date.now())} ${from} to ${to} UTC`;
  const now = view.state === "running" ? end : view.elapsed, // Without cores, no window arrives.
    [, , stage] = stages.findLast(([since, until]) => since < now && until > now - 1) ?? [],
    until = view.ends && ` of ${span(Math.max(0, view.ends - (view.origin ?? 0)))}`;
  return [moment(now), until, stage && ", " + stage.replace(/^to/, "ramp to")];
}

export function drawScope(run) {
  const { plan, range } = run,
    isTouch = matchMedia("(pointer: coarse)").matches;
  show("range", range ? `${moment(range[0])} to ${moment(range[1])}` : "Whole run");
  show("ranged", range
    ? [`${range[1] - range[0]} s · `, h("button.plain.data", { onclick: () => run.narrow(null) }, "Reset zoom")]
    : `Drag on ${isTouch ? "the bar" : "a chart"} to zoom in`);
  choice(run, "step", plan.steps);
  choice(run, "datacenter", plan.datacenters);
  $("datacenter").hidden = plan.datacenters.length < 2;
}

function choice(run, what, list) {
  const select = $(what);
  show(select, h("option", { value: ALL }, `All ${what}s`), list.map(({ name }, i) => h("option", { value: i }, name)));
  select.value = run[what];
  select.onchange = () => run.select(what, +select.value);
}
