// The planned load as a shape, the done part filled: progress, overview and range control in one.

import { Chart } from "./chart.js";
import { $ } from "./dom.js";
import { clamp } from "./scale.js";

export function strip(run) {
  const { peak } = run,
    point = x => ({ x, rate: run.plan.isPartial ? peak / 2 : run.plannedAt(x) }); // A partial shape would mislead.
  const fill = (c, from, to, style) => {
    const { end } = run,
      within = Array.from({ length: 241 }, (_, i) => point((i / 240) * end)).filter(({ x }) => x > from && x < to);
    c.area([point(from), ...within, point(to)], () => 0, ({ rate }) => rate, style);
  };
  const chart = new Chart($("strip"), {
    height: 28,
    head: 0,
    span: () => [0, run.end],
    range: () => [0, (peak * 28) / 24],
    draw(c) {
      const { range, events, end } = run,
        now = Math.min(run.windows.end, end);
      fill(c, 0, end, { tone: "well" });
      fill(c, 0, now, { tone: "data", alpha: range ? 0.25 : 0.45 });
      if (range) fill(c, range[0], Math.min(range[1], now), { tone: "data" });
      for (const at of range ?? []) c.upright(at, { tone: "data", width: 2 });
      for (const { at, fault } of events)
        if (fault) c.upright(at, { tone: fault === "did" ? "ink" : fault, width: 2, length: 7 });
      c.across(0, { tone: "rule" });
    },
  });
  brush(chart, run);
  return chart;
}

/** A drag makes a range, a drag inside the range moves it; arrow keys do the same. */
function brush(chart, run) {
  const { host } = chart,
    secondAt = ({ clientX }) => chart.x.value(clamp(clientX - host.getBoundingClientRect().left, 0, chart.width));
  let start = null,
    moved = null;
  const move = ([from, to], by) => {
    const shift = clamp(by, -from, run.end - to);
    run.narrow([from + shift, to + shift]);
  };
  host.onpointerdown = event => {
    start = secondAt(event);
    moved = run.range && start > run.range[0] && start < run.range[1] ? run.range : null;
    host.setPointerCapture(event.pointerId);
  };
  host.onpointermove = event => {
    const at = secondAt(event);
    if (start == null || Math.abs(at - start) < run.end / 150) return;
    if (moved) move(moved, at - start);
    else run.narrow([Math.min(start, at), Math.max(start, at)]);
  };
  host.onpointerup = host.onpointercancel = () => (start = null);
  host.ondblclick = () => run.narrow(null);
  host.onkeydown = event => {
    const { end } = run,
      by = ({ ArrowLeft: -1, ArrowRight: 1 }[event.key] * end) / 60,
      [from, to] = run.range ?? [];
    if (!by) return;
    event.preventDefault();
    if (!run.range) run.narrow([0, end / 10]);
    else if (event.shiftKey) run.narrow([from, clamp(to + by, from + end / 60, end)]);
    else move(run.range, by);
  };
}
