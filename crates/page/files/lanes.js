// Above the charts: stages as chapters, and events as labels on the lines that cross all charts.

import { GUTTER } from "./chart.js";
import { $, h, show } from "./dom.js";
import { moment } from "./format.js";
import { unitOf } from "./model.js";
import { clamp } from "./scale.js";

export const SIGNS = { bad: "✗ ", ours: "! ", did: "▸ " };

/** `title` stands there if there are no stages. */
export function drawLanes(run, { rows, limit }, title) {
  const { plan, events, peak } = run,
    [from, to] = run.span,
    { width } = rows.time[0],
    x = second => Math.round(clamp((second - from) / (to - from), 0, 1) * width);
  const stages = run.stages.filter(([start, end]) => end > from && start < to).map(([start, end, text]) => {
    const room = x(end) - x(start);
    return h("span.stage", { style: `left:${x(start)}px;width:${room}px` }, room > 30 && text);
  });
  const inSight = events.filter(event => event.fault && event.at >= from && event.at <= to),
    labels = placed(inSight, x, width + GUTTER);
  show("lanes", title && h("b", title), stages, labels.map(label => drawLabel(run, label, width + GUTTER)));
  for (const lane of ["lanes", "climbs"]) $(lane).classList.toggle("high", labels.some(({ row }) => row > 0));

  const place = limit && { title: limit.title, style: `right:${100 - (100 * limit.at) / peak}%` };
  show("climbs", h("b", "By planned " + unitOf(plan)), limit && h("span.knee", place, limit.text));
}

/** Gives each label the first place where it fits: right or left of its line, in one of two rows. Ours come first. */
function placed(events, x, room) {
  const taken = [[], []],
    isCrossed = (start, end) => events.some(({ at }) => x(at) > start + 1 && x(at) < end - 1); // By another's line.
  const isFree = (row, start, end) =>
    start >= 0 && end <= room &&
    (row > 0 || !isCrossed(start, end)) &&
    taken[row].every(([a, b]) => end < a || start > b);
  const sorted = events.toSorted((a, b) => (b.fault === "ours") - (a.fault === "ours") || a.at - b.at);
  return sorted.map(event => {
    const line = x(event.at),
      size = event.short.length * 6.6 + 24;
    for (const [row, isLeft] of [[0, false], [0, true], [1, false], [1, true]]) {
      const start = isLeft ? line - size : line;
      if (!isFree(row, start, start + size)) continue;
      taken[row].push([start, start + size]);
      return { event, line, row, isLeft };
    }
    return { event, line, row: 0, isShort: true };
  });
}

/** A label that doesn't fit keeps its sign. */
function drawLabel(run, { event, line, row, isLeft, isShort }, room) {
  const { id, at, fault, text, isNote, more, short } = event,
    side = isLeft ? `right:${room - line - 1}px` : `left:${line}px`,
    style = `${side};height:${20 + row * 20}px${isShort ? ";padding-left:2px" : ""}`,
    title = `${moment(at)} ${isNote ? text : text.replaceAll("`", "")}${more && ": " + more}`;
  return h(`button.mark.${fault}${isLeft ? ".left" : ""}`, { key: id, style, title, onclick: () => run.around(at) },
    isShort ? SIGNS[fault].trim() : SIGNS[fault] + short);
}
