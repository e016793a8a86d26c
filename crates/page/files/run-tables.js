// The tables of a run: steps, failures, datacenters, and what happened. They follow the range and the
// selection, and say in words what stands out.

import { $, h, show } from "./dom.js";
import { about, count, many, moment, rate, share } from "./format.js";
import { SIGNS } from "./lanes.js";
import { isBroken, isCounted } from "./model.js";
import { coded, latency, line, longCell, longHead, rowHead, rules, spark, table, withEnd } from "./parts.js";
import { clamp, roundTime } from "./scale.js";

const failedShare = m => m.failures / m.ended,
  select = (run, what, index, name) => longHead(name, h("button.plain", { onclick: () => run.select(what, index) }, withEnd(name)));

// ---- Steps ----

/** What the steps are sorted by. Trouble comes first until someone chooses. */
const order = { name: "", value: row => row.m.failures, isDown: true, steps: [] };

export function drawSteps(run) {
  const { plan, view, bySteps } = run,
    all = plan.steps.map(({ name, each }, step) => ({ name, step, each, m: bySteps[step] })),
    rows = all.filter(({ each, m }) => each || m.sent), // A script's own steps only stand for its requests.
    total = rows.reduce((sum, row) => sum + row.m.failures, 0);
  sort(rows);
  /** A column that sorts the table when its name is clicked. */
  const sorted = (name, classes, value, cell) => {
    const isMine = order.name === name,
      direction = isMine && (order.isDown ? "descending" : "ascending");
    const choose = () => {
      Object.assign(order, { name, value, isDown: isMine ? !order.isDown : name !== "step", steps: [] });
      run.changed();
    };
    return [h("th", { class: classes, "aria-sort": direction }, h("button", { onclick: choose }, name)), classes, cell];
  };
  const percentile = (name, part, classes) => {
    const broken = view.thresholds.filter(t => t.figure === "latency." + name && isBroken(t)).map(t => t.step);
    return sorted(name, "n " + classes, ({ m }) => m.percentile(part), ({ m, step }) =>
      latency(m.percentile(part), { isFew: m.isFew, tone: broken.includes(step) && "bad" }));
  };
  const columns = [
    sorted("step", "", row => row.name, ({ name, step }) => select(run, "step", step, name)),
    sorted("requests", "n w2", ({ m }) => m.sent, ({ m }) => count(m.sent)),
    sorted("rate", "n w2", ({ m }) => m.sent, ({ m }) => rate(m.sent / m.seconds)),
    sorted("failed", "n", ({ m }) => failedShare(m), ({ m }) => share(failedShare(m))),
    percentile("p50", 0.5, "w2"),
    percentile("p95", 0.95, ""),
    percentile("p99", 0.99, ""),
    percentile("p99.9", 0.999, "w1"),
    percentile("max", 1, "w1"),
    [RANGE, "w0", ({ m }) => rangeDots(m)],
    ["p95 over time", "w2", ({ step }) => trend(run, step)],
  ];
  show("steps", table(columns, rows, ({ step }) => ({ key: step, "aria-current": step === run.step && "true" })));

  const [worst] = rows.toSorted((a, b) => b.m.failures - a.m.failures),
    part = () => Math.round((100 * worst.m.failures) / total);
  show("steps-say",
    total > 0 && [h("b", worst.name), ` has ${part()} % of all failures. `],
    "Select a step to filter the charts.");
}

/** Sorts the steps, unless a pointer or the keyboard is among them: then nothing changes places. */
function sort(rows) {
  const before = row => order.steps.indexOf(row.step),
    isInUse = order.steps.length && $("steps").matches(":hover, :focus-within"),
    [less, more] = order.isDown ? [1, -1] : [-1, 1];
  if (isInUse) rows.sort((a, b) => before(a) - before(b));
  else rows.sort((a, b) => (order.value(a) > order.value(b) ? more : less));
  order.steps = rows.map(row => row.step);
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

// Three powers of ten in 170 px, from 2 ms on, so that steps compare at a glance.
const at = ms => Math.round(clamp((Math.log10(ms / 2) / 3) * 170, 0, 170) * 10) / 10,
  [RANGE, onRange] = rules("p50 to p99", 170, [[at(10), "10 ms"], [at(100), "100 ms"], [at(1000), "1 s"]]);

/** A dot for p50, ticks for p95 and p99. */
function rangeDots(m) {
  const [p50, p95, p99] = [0.5, 0.95, 0.99].map(part => at(m.percentile(part) ?? 0)),
    dot = h("circle", { cx: p50, cy: 8, r: 3.5, fill: "var(--data)" }),
    tick = x => line(x, 4, x, 12, "data", 2);
  return onRange(line(p50, 8, p99, 8, "data", 1.5), dot, tick(p95), tick(p99));
}

// ---- Failures ----

let chosen = null; // The cause of which an example is shown.

export function drawFailures(run) {
  const { plan, view, windows, shown, step, datacenter, bySteps } = run,
    sum = (list, value) => list.reduce((total, item) => total + value(item), 0),
    parts = windows.parts(...shown, roundTime(shown, 120), step, datacenter);
  const causes = plan.causes
    .map(({ name }, cause) => ({ name, cause, n: sum(bySteps, m => m.failed[cause]) }))
    .filter(({ n }) => n > 0)
    .sort((a, b) => b.n - a.n);
  const requests = sum(bySteps, m => m.ended),
    total = sum(causes, ({ n }) => n);
  chosen ??= causes[0]?.cause;

  const where = ({ cause, n }) => {
    const counts = bySteps.map(m => m.failed[cause]),
      most = Math.max(...counts),
      { name } = plan.steps[counts.indexOf(most)];
    return longCell(most > 0.9 * n ? name : most > 0.5 * n ? "mostly " + name : "all steps");
  };
  const choose = cause => {
    chosen = cause;
    run.changed();
  };
  if (!total) {
    show("failures");
    show("example");
    return show("failures-say", requests ? "No request failed." : "No request has ended.");
  }
  show("failures", table([
    ["cause", "", ({ name, cause }) => rowHead(h("button.plain", { onclick: () => choose(cause) }, name))],
    ["requests", "n", ({ n }) => count(n)],
    ["share", "n w2", ({ n }) => share(n / total)],
    ["where", "", where],
    ["over time", "w2", ({ cause }) => spark(parts.map(m => m.failed[cause] / (m.to - m.from)), { tone: "bad" })],
  ], causes, ({ cause }) => ({ key: cause, "aria-current": cause === chosen && "true" })));
  show("failures-say", h("b", share(total / requests)), ` of ${about(requests)} requests failed.`,
    causes.length > 1 && [" Most frequent: ", h("b", causes[0].name), "."]);
  const alike = total > 0 ? view.examples.filter(({ cause }) => cause === chosen) : [],
    pictured = alike.filter(({ screenshot }) => screenshot);
  show("example", (pictured.length ? pictured : alike.slice(0, 1)).map(found => example(plan, found)));
}

const example = (plan, { step, at, request, answer, error, screenshot }) => [
  h("h3", "Example ", h("span.quiet", `${plan.steps[step].name}, ${moment(at)}`)),
  h("pre", request && request.trimEnd() + "\n\n", h("b.bad", error), answer && "\n" + answer),
  screenshot && h("img", { src: "data:image/jpeg;base64," + screenshot, alt: "What the browser showed" }),
];

// ---- Datacenters ----

export function drawDatacenters(run) {
  const { plan, view, windows, shown, step } = run,
    ours = (isOurs, text) => h("span", { class: isOurs && "ours" }, isOurs && "! ", text);
  const rows = plan.datacenters.map(({ name }, i) => {
    const m = windows.merge(...shown, step, i);
    return { name, i, m, ...view.datacenters[i] };
  });
  const percentile = (name, part, classes) =>
    [name, "n " + classes, ({ m }) => latency(m.percentile(part), { isFew: m.isFew })];
  show("datacenters", table([
    ["datacenter", "", ({ name, i }) => select(run, "datacenter", i, name)],
    ["workers", "n", ({ workers }) => workers],
    ...(isCounted(plan) ? [["planned", "n w2", ({ m }) => rate(m.planned / m.seconds)]] : []),
    ["sent", "n", ({ m }) => ours(m.sent / m.planned < 0.995, rate(m.sent / m.seconds))],
    ["failed", "n", ({ m }) => share(failedShare(m))],
    percentile("p50", 0.5, "w2"),
    percentile("p95", 0.95, ""),
    percentile("p99", 0.99, "w2"),
    ["busiest core", "n w2", ({ m }) => share(m.busy)],
  ], rows));
  const lost = new Set(run.events.filter(({ gap }) => gap).map(({ gap }) => plan.datacenters[gap.datacenter].name));
  show("datacenters-say", lost.size ? ["Planned load was not sent in ", h("b", [...lost].join(" and ")), "."] : "There are no gaps in the load.");
}

// ---- What only some tests have, once they have ended ----

export function drawChecks({ view: { checks = [] } }) {
  const wrong = checks.filter(({ failed }) => failed);
  $("checks-part").hidden = !checks.length;
  show("checks-say", wrong.length ? [h("b", `${wrong.length} of ${many(checks.length, "check")}`), " had failures."] : "All passed.");
  show("checks", table([
    ["check", "", ({ name }) => longHead(name)],
    ["step", "", ({ step }) => longCell(step)],
    ["passed", "n", ({ passed }) => count(passed)],
    ["failed", "n", ({ failed }) => h("span", { class: failed && "bad" }, count(failed))],
  ], [...wrong, ...checks.filter(({ failed }) => !failed)]));
}

export function drawWords({ view: { metrics = [] } }) {
  $("words-part").hidden = !metrics.length;
  // They come as the lines of the terminal.
  const row = text => {
    const [, name, values] = /^metric (.*): (.*)$/.exec(text) ?? [];
    if (!name) return h("tr", h("td", { colspan: 6 }, text));
    const cells = values.split("   ");
    return h("tr", longHead(name.replace("{}", "")), Array.from({ length: 5 }, (_, at) => h("td", cells[at])));
  };
  show("words", h("tbody", metrics.map(row)));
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
