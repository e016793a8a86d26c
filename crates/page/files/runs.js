// All runs: what runs now, and what ran before.

import { $, h, show } from "./dom.js";
import { about, capital, clock, day, many, share, span } from "./format.js";
import { ask, failed, live, onKeys, query, remember } from "./frame.js";
import { coded, latency, line, rowHead, svg, table, unseen } from "./parts.js";
import { drawTrend } from "./runs-trend.js";
import { clamp } from "./scale.js";

const STATES = {
    accepted: ["…", "starting"],
    queued: ["…", "waiting for cores"],
    running: ["●", "running"],
    paused: ["❚❚", "paused"],
    stopping: ["■", "stopping"],
  },
  VERDICTS = { passed: ["✓", ""], failed: ["✗", "bad"], finished: ["–", "quiet"], stopped: ["■", "quiet"], inconclusive: ["!", "ours"] };

export function page(source) {
  const filter = { test: query.get("test"), outcome: query.get("outcome"), find: query.get("find") },
    chosen = new Map(); // What is compared next, in the order of its choice.
  let running = null,
    past = null,
    latest = 0;
  const draw = () => running && past && drawAll(running, past, { filter, chosen, choose, older, draw }, source);
  /** Asks for runs again, or for those behind the last one. */
  async function load(before) {
    const mine = ++latest;
    try {
      const found = await source.history({ ...filter, before });
      if (mine !== latest) return; // Someone has chosen on.
      past = before ? { ...found, runs: [...past.runs, ...found.runs] } : found;
      draw();
    } catch (error) {
      failed("runs-say", () => load(before))(error);
    }
  }
  const older = () => load(past.runs.at(-1).id);
  function choose(changes) {
    Object.assign(filter, changes);
    remember(filter);
    load();
  }
  $("find").value = filter.find ?? "";
  $("find").oninput = () => choose({ find: $("find").value });
  onKeys({ "/": () => $("find").focus() });
  live(source.list, runs => {
    const ids = runs.map(run => run.id).join(),
      hasChanged = running?.map(run => run.id).join() !== ids;
    running = runs;
    if (hasChanged) load(); // One may have ended.
    draw();
  });
}

function drawAll(running, past, choice, source) {
  const { passed, failed, finished, stopped, inconclusive = 0 } = past.counts,
    isFirstVisit = !running.length && !(passed + failed + finished + stopped + inconclusive);
  for (const part of document.querySelectorAll(".part")) part.hidden = isFirstVisit !== (part.id === "start");
  if (isFirstVisit) {
    show("verdict", "No runs yet");
    show("command", `hyperscale submit test.yaml --gate ${location.host}`);
    return;
  }
  const active = running.filter(run => run.started).length;
  show("verdict", active ? `${many(active, "test")} running` : "No test is running");
  drawLive(running, source);
  drawPast(past, choice);
  drawTrend(past.runs);
  drawFacets(past, choice);
  drawChosen(choice);
}

const link = ({ id, name }) => h("a", { href: "run.html?run=" + id }, h("b", name));

function drawLive(runs, source) {
  const stop = ({ id, name, started }) => {
    const cancel = () => source.act(`jobs/${id}/cancel`, {});
    if (started) ask(`Stop ${name}?`, "No new iterations start. Running ones can finish.", ["Stop", cancel]);
    else ask(`Cancel ${name}?`, "No load has been sent yet.", ["Cancel the run", cancel]);
  };
  const state = ({ state }) => [h("span.sign", STATES[state][0]), STATES[state][1]],
    since = ({ started }) => started && span(Math.max(0, (Date.now() - started) / 1000));
  show("live-say", !runs.length && ["Start one on the ", h("a", { href: "new.html" }, "New run"), " page."]);
  show("live", runs.length > 0 && table([
    ["test", "", run => rowHead(link(run))],
    ["state", "", state],
    ["duration", "n", since],
    ["started by", "w2", run => run.by],
    ["datacenters", "w2", run => run.datacenters.join(", ")],
    [unseen("action"), "n", run => h("button", { onclick: () => stop(run) }, run.started ? "Stop…" : "Cancel…")],
  ], runs, ({ id }) => ({ key: id })));
}

// ---- What ran before ----

const isOut = run => run.change != null && !run.isBaseline && Math.abs(run.change) > run.noise;

function drawPast({ runs, hasMore, counts }, { chosen, choose, older, draw }) {
  const all = Object.values(counts).reduce((a, b) => a + b, 0);
  show("runs-say", all ? `${counts.failed} of ${many(all, "run")} failed.` : "No finished runs yet.");
  show("older", hasMore && h("button", { onclick: older }, "Show older runs"));
  const box = run => {
    const onchange = () => {
      if (!chosen.delete(run.id)) chosen.set(run.id, run);
      draw();
    };
    const label = `Select ${run.name} at ${clock(run.ended)}`;
    return h("input", { type: "checkbox", checked: chosen.has(run.id), "aria-label": label, onchange });
  };
  const verdict = ({ verdict }) => {
    const [sign, tone] = VERDICTS[verdict];
    return h("span", { class: tone }, h("span.sign", sign), h("span.word", verdict));
  };
  const remarks = ({ isBaseline, why, trouble }) =>
    isBaseline ? h("span.quiet", "baseline") : why ? h("span.quiet", coded(why)) : trouble && h("span.ours", "! " + trouble);
  const percent = run => `${run.change > 0 ? "+" : "−"}${Math.round(Math.abs(run.change) * 100)} %`,
    hasBaseline = runs.some(run => run.change != null);
  const columns = [
    [unseen("select"), "", box],
    [h("span.word", "verdict"), "", verdict],
    ["test", "", run => rowHead(link(run))],
    ["ended", "", run => clock(run.ended).slice(0, 5)],
    ["started by", "w1", run => run.by],
    ["labels", "w1", run => h("span.quiet", Object.values(run.labels).join(" "))],
    ["duration", "n w2", run => span(run.seconds)],
    ["requests", "n w2", run => about(run.requests)],
    ["failed", "n w2", run => h("span", { class: run.failed > 0.01 && "bad" }, share(run.failed))],
    ["p95", "n", run => latency(run.p95)],
    ...(hasBaseline ? [["change from baseline", "w2", run => run.change != null && change(run)]] : []),
    ...(hasBaseline ? [[unseen("change"), "", run => isOut(run) && h("span", { class: run.change > 0 ? "bad" : "data" }, percent(run))]] : []),
    [unseen("remarks"), "w2", remarks],
  ];
  const [head, body] = table(columns, runs, ({ id }) => ({ key: id, "aria-current": chosen.has(id) && "true" })),
    across = (...inside) => h("th", { colspan: columns.length, scope: "rowgroup" }, ...inside),
    days = runs.map(run => day(run.ended, Date.now())),
    heading = i => days[i] !== days[i - 1] && h("tr.day", { key: days[i] }, across(capital(days[i])));
  const onclick = () => choose({ test: null, outcome: null, find: ($("find").value = "") }),
    none = h("tr", across("No runs match. ", h("button.plain.data", { onclick }, "Show all")));
  show("runs", all > 0 && [head, h("tbody", runs.length ? body.inside.flat().map((row, i) => [heading(i), row]) : none)]);
}

/** Where a run lies against its baseline. The band is noise, and only what leaves it gets a color. */
function change(run) {
  const width = 150,
    x = part => clamp(((part + 0.2) / 0.6) * width, 0, width),
    tone = isOut(run) ? (run.change > 0 ? "bad" : "data") : "quiet";
  return svg(width, 16, null,
    h("rect", { x: x(-run.noise), width: x(run.noise) - x(-run.noise), y: 0, height: 16, fill: "var(--well)" }),
    line(x(0), -8, x(0), 24, "rule"),
    h("circle", { cx: x(run.change), cy: 8, r: isOut(run) ? 4 : 2.5, fill: `var(--${tone})` }));
}

function drawFacets({ counts, tests }, { filter, choose }) {
  const toggle = (name, value, ...inside) => {
    const isOn = filter[name] === value,
      onclick = () => choose({ [name]: isOn ? null : value });
    return h("button.plain", { "aria-pressed": String(isOn), onclick }, ...inside);
  };
  const verdict = ([name, [sign, tone]]) =>
    h("li", toggle("outcome", name, h("span", { class: tone }, h("span.sign", sign), name), h("span.quiet", counts[name])));
  const test = ({ name, outcomes }, i) => h(i ? "li" : "li.gap", toggle("test", name, name, streak(outcomes)));
  show("facets", Object.entries(VERDICTS).map(verdict), tests.map(test));
}

/** The last runs of a test, the newest at the right: failed down, all others up. */
function streak(outcomes) {
  const failed = outcomes.filter(outcome => outcome === "failed").length;
  return svg(48, 12, `${failed} of the last ${outcomes.length} failed`, outcomes.map((outcome, i) => {
    const x = 50 - (outcomes.length - i) * 4;
    return outcome === "failed" ? line(x, 6, x, 12, "bad", 2) : line(x, 0, x, 6, "quiet", 2);
  }));
}

function drawChosen({ chosen, draw }) {
  const [before, after] = [...chosen.values()].sort((a, b) => a.ended - b.ended),
    compare = () => h("a.button.main", { href: `compare.html?before=${before.id}&after=${after.id}` }, "Compare");
  const clear = () => {
    chosen.clear();
    draw();
  };
  $("chosen").hidden = !chosen.size;
  show("chosen",
    h("b", `${chosen.size} selected`),
    chosen.size === 2 ? compare() : h("span.quiet", "Select two runs to compare them."),
    h("button", { onclick: clear }, "Clear"));
}
