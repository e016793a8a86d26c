// A new run: a text field over colored text. The gate checks what is written and says what it would need.

import { $, h, show } from "./dom.js";
import { about, count, duration, many, moment, span } from "./format.js";
import { failed, query } from "./frame.js";
import { isCounted, loadAt, peakRate, saidLoad, shownLoad, unitOf } from "./model.js";
import { coded, line, rowHead, table } from "./parts.js";
import { base64, canBeTest, dropped, isScript, mentions, readChosen, size, testAmong, textOf } from "./uploads.js";

const CHECK_AFTER = 250; // Milliseconds without a key.

const NO_OVERRIDES = { sets: [], thresholds: [], workflows: [] };
const OVERRIDE_FLAGS = { sets: "--set", thresholds: "--threshold", workflows: "--workflow" };

const newKey = () => crypto.getRandomValues(new Uint32Array(4)).join("-"); // `randomUUID` needs HTTPS.

export function page(source) {
  const input = $("text");
  let name = null, // The path of the test, if it came from a file.
    values = {}, // What was typed for the variables of the file.
    publicNames = [], // The variables whose values the repeated run has stored.
    privateNames = [], // Its other variables. With their defaults, it would be another test.
    files = [], // The others: { path, bytes, base64 }.
    overrides = NO_OVERRIDES, // Those of the run that is repeated.
    found = null, // What the last check said.
    names = [], // The variables that are shown.
    checking = null,
    pause = null,
    key = null; // The same draft starts only once, even if the gate's answer was lost.
  const draft = () => ({
    text: input.value,
    ...overrides,
    ...(name && { name }),
    ...(isCode() && $("like-k6").checked && { like_k6: true }),
    variables: Object.fromEntries(names.filter(name => name in values).map(name => [name, values[name]])),
    files: Object.fromEntries(files.map(file => [file.path, (file.base64 ??= base64(file.bytes))])),
  });
  const isCode = () => (name ? isScript(name) : /^(import|export) /m.test(input.value)),
    ink = () => drawText(input.value, found, isCode());

  async function check() {
    const { signal } = (checking = new AbortController()),
      slow = setTimeout(() => signal.aborted || drawUnknown("Checking…"), 1000);
    try {
      const answer = await source.check(draft(), signal);
      if (signal.aborted) return; // Someone has typed on.
      const returned = answer.variables.some(name => values[name] && !names.includes(name));
      // A text that cannot be read names no variables; what was typed for them stays.
      if (answer.plan || answer.variables.length) names = answer.variables;
      if (returned) return changed();
      found = answer;
      ink();
      drawAnswer(found, isCode(), mend);
      drawLacking(found, privateNames.filter(name => names.includes(name) && !values[name]));
      drawVariables(names, values, publicNames, () => changed(CHECK_AFTER));
    } catch (error) {
      if (signal.aborted) return;
      drawUnknown("Not checked");
      failed("because", check)(error);
    } finally {
      clearTimeout(slow);
    }
  }
  function changed(wait = 0) {
    key = newKey();
    checking?.abort();
    clearTimeout(pause);
    pause = setTimeout(check, wait);
    $("like-k6-row").hidden = !isCode();
    ink();
    drawFiles(name, files, { rename, remove, edit });
    drawOverrides(overrides, removeOverride);
  }
  function write(text, path = name) {
    [input.value, name] = [text, path];
    changed();
  }
  /** Starts from a template, or from the test of a run with its overrides and variables. */
  function restore({ text, ...run }) {
    inherit(run);
    write(text, null);
  }
  /** Replaces all that a draft has besides its text and its files. A new test inherits nothing. */
  function inherit({ sets = [], thresholds = [], workflows = [], variables = {}, private_variables = [], missing = [] }) {
    overrides = { sets, thresholds, workflows };
    values = { ...variables };
    publicNames = Object.keys(variables);
    privateNames = private_variables;
    names = [...publicNames];
    show("variables");
    show("missing", missing.map(sentence => h("li", h("span.sign.ours", "!"), coded(sentence))));
  }
  function removeOverride(kind, value) {
    overrides = { ...overrides, [kind]: overrides[kind].filter(other => other !== value) };
    changed();
  }
  /** Puts in what was suggested. */
  function mend({ line, at, width, fix }) {
    const lines = input.value.split("\n");
    lines[line] = lines[line].slice(0, at) + fix + lines[line].slice(at + width);
    write(lines.join("\n"));
  }

  /** Makes a file the test. One that came from a file before stays among the others, with its changes. */
  async function edit(file) {
    const text = textOf(file),
      before = name && name !== file.path ? [{ path: name, bytes: new TextEncoder().encode(input.value) }] : [];
    files = [...files.filter(other => other !== file), ...before];
    found = null;
    $("from").value = "";
    if (file.path !== name) inherit({});
    write(text, file.path);
  }
  /** Takes files; `choose` says which of them is the test, if any. */
  async function take(chosen, choose) {
    const added = await readChosen(chosen, files),
      test = added.find(({ path }) => path === name) ?? choose(added);
    if (test) textOf(test); // Nothing changes if it cannot be read.
    files = [...files.filter(file => !added.some(({ path }) => path === file.path)), ...added];
    return test ? edit(test) : changed();
  }
  async function rename(file, field) {
    const path = field.value.trim(),
      before = file ? file.path : name;
    if (path !== before && (!path || path === name || files.some(other => other.path === path))) {
      field.value = before;
      throw new Error(path ? `another file has the path ${path}` : "a file needs a path");
    }
    if (file) file.path = path;
    else name = path;
    changed();
  }
  function remove(file) {
    files = files.filter(other => other !== file);
    changed();
  }

  async function start() {
    $("start").disabled = true;
    checking?.abort(); // Its answer would replace a refusal.
    clearTimeout(pause);
    try {
      const { job } = await source.submit(draft(), key);
      location.href = "run.html?run=" + job;
    } catch (error) {
      drawUnknown("Not started");
      failed("because", start)(error);
    }
  }

  const begin = tests => {
    const named = tests.findIndex(({ name }) => name === query.get("from")),
      wanted = named >= 0 ? named : tests.findIndex(({ job }) => !job),
      text = ({ name, about }) => (about ? `${name}: ${about}` : `${name}: last run`);
    show("from", h("option", { value: "", disabled: true }, "your files"), tests.map((test, i) => h("option", { value: i }, text(test))));
    // Another choice may have been made while the test of a run was loading.
    const choose = async () => {
      const chosen = $("from").value,
        test = tests[chosen],
        { text } = test.job ? await source.testOf(test.job) : test;
      if ($("from").value === chosen) restore({ text });
    };
    $("from").onchange = choose;

    const job = query.get("run");
    $("from").value = input.value || job ? "" : wanted;
    if (job) return source.testOf(job).then(restore);
    return input.value ? changed() : choose();
  };
  source.tests().then(begin).catch(failed("because", () => location.reload()));
  for (const [id, choose] of [["file", testAmong], ["folder", testAmong], ["add", () => null]]) {
    $(id).onchange = ({ target }) => {
      const chosen = [...target.files].map(file => ({ path: file.webkitRelativePath || file.name, file }));
      target.value = ""; // The same file can be chosen again.
      return take(chosen, choose);
    };
  }
  const hasFiles = event => event.dataTransfer.types.includes("Files");
  addEventListener("dragover", event => hasFiles(event) && event.preventDefault());
  addEventListener("drop", async event => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    await take(await dropped(event.dataTransfer), added => testAmong(added.filter(({ path }) => !name || !mentions(input.value, path))));
  });
  $("start").onclick = start;
  $("like-k6").onchange = () => changed();
  $("reveal").onchange = () => drawVariables(names, values, publicNames, () => changed(CHECK_AFTER));
  // Whoever replaces the whole text writes another test than the one of the earlier run.
  input.addEventListener("beforeinput", () => {
    const isReplaced = input.selectionEnd - input.selectionStart >= input.value.trim().length;
    if (isReplaced) inherit({});
  });
  input.oninput = () => changed(CHECK_AFTER);
  addEventListener("resize", () => found?.plan && drawLoad(found.plan));
}

// ---- The files ----

function drawFiles(name, files, { rename, remove, edit }) {
  const field = (path, file) =>
    h("input", { type: "text", value: path, "aria-label": `Path of ${path}`, spellcheck: "false", onchange: ({ target }) => rename(file, target) });
  show("files-say", files.length ? "with the paths that the test uses" : "drop data files and modules here");
  show("files",
    name && h("li", { key: name }, field(name), h("span.quiet", "the test")),
    files.toSorted((a, b) => a.path.localeCompare(b.path)).map(file => h("li", { key: file.path },
      field(file.path, file),
      h("span.quiet", size(file.bytes.length)),
      canBeTest(file.path) && h("button.plain.data", { onclick: () => edit(file), "aria-label": `Use as test: ${file.path}` }, "Use as test"),
      h("button.plain.data", { onclick: () => remove(file), "aria-label": `Remove ${file.path}` }, "Remove"))));
}

function drawOverrides(overrides, remove) {
  const rows = Object.entries(OVERRIDE_FLAGS).flatMap(([kind, flag]) => overrides[kind].map(value =>
    h("li", h("code", `${flag} ${value}`),
      h("button.plain.data", { onclick: () => remove(kind, value), "aria-label": `Remove ${flag} ${value}` }, "Remove"))));
  $("overrides-section").hidden = rows.length === 0;
  show("overrides", rows);
}

// ---- The text ----

const plain = text => text.replaceAll("`", "");

function drawText(text, found, isCode) {
  const colored = isCode ? coloredCode : coloredKeys;
  show("ink", text.split("\n").map((line, i) => {
    // What was found may be older than the text: its place may hold other words by now.
    const problems = (found?.problems ?? []).filter(p => p.line === i && p.at + p.width <= line.length),
      pieces = [];
    let from = 0;
    for (const { at, width, isError } of problems.toSorted((a, b) => a.at - b.at)) {
      if (at < from) continue;
      pieces.push(colored(line.slice(from, at)), h(isError ? "u.bad" : "u.ours", line.slice(at, at + width)));
      from = at + width;
    }
    const [first] = problems,
      [what, sign] = first?.isError ? ["em.bad", "✗ "] : ["em.ours", "! "];
    return h("span", pieces, colored(line.slice(from)), first && h(what, sign, plain(first.text)), "\n");
  }));
}

/** Keys in blue, comments grey. */
function coloredKeys(text) {
  const [code, ...comment] = text.split(/(?=(?:^| )#)/),
    parts = code.split(/([\w-]+:(?= |$))/);
  return [parts.map((part, i) => (i % 2 ? h("b", part) : part)), comment.length > 0 && h("i", comment)];
}

/** Keywords in blue, comments grey. */
function coloredCode(text) {
  const [code, ...comment] = text.split(/(?=(?:^| )\/\/)/),
    parts = code.split(/("[^"]*"|'[^']*'|`[^`]*`|\b(?:import|from|export|default|function|const|let|return|async|await|new|if|else|for)\b)/);
  return [parts.map((part, i) => (i % 2 && /^\w/.test(part) ? h("b", part) : part)), comment.length > 0 && h("i", comment)];
}

function select({ line, at, width }) {
  const before = $("text").value.split("\n").slice(0, line).join("\n").length,
    start = before + (line ? 1 : 0) + at;
  $("text").focus();
  $("text").setSelectionRange(start, start + width);
  $("editor").scrollTop = Math.max(0, line * 20 - 120);
}

// ---- What the gate says of it ----

/** Replaces a verdict that no longer holds. Starting checks the test too. */
function drawUnknown(verdict) {
  show("verdict", verdict);
  show("because");
  show("target");
  Object.assign($("start"), { disabled: false, title: "" });
}

/** The servers that a test names, and a remark if it may reach others. */
function targetsOf({ targets, hasOtherTargets }) {
  const named = targets.flatMap((target, i) => [i > 0 && ", ", h("b", target)]);
  if (!hasOtherTargets) return targets.length ? named : "none";
  return targets.length ? [named, ", and other servers that the test names"] : "the servers that the test names";
}

function drawAnswer(found, isCode, mend) {
  const { problems, plan, requests, isExact, assumedLatency, datacenters } = found,
    errors = problems.filter(problem => problem.isError),
    warnings = problems.length - errors.length,
    isShort = ({ cores, free }) => cores > free;
  const [first] = errors,
    place = first?.line != null && ` on line ${first.line + 1}`;
  $("start").disabled = errors.length > 0;
  $("start").title = errors.length ? "Fix the errors first" : "";
  if (plan) {
    const length = plan.seconds ? ` in ${span(plan.seconds)}` : "",
      total = `${isExact ? "" : "about "}${about(requests)} request${requests === 1 ? "" : "s"}${length}`,
      [flows, places] = [many(plan.workflows.length, "workflow"), many(datacenters.length, "datacenter")];
    // Only its code knows how many requests a script sends, and a fixed number of iterations has no rate.
    const hasLine = plan.workflows.some(({ load }) => load.length),
      peak = hasLine ? saidLoad(plan, peakRate(plan)) : many(plan.users, "VU");
    show("verdict", "✓ Ready: " + (isCode ? `a script with up to ${peak}${length.replace(" in ", " for ")}` : total));
    const assumption = isExact || isCode ? "" : ` The estimate assumes that each request takes ${duration(assumedLatency)}.`;
    show("because", `${flows}, at most ${peak}, from ${places}.${assumption}`);
    show("target", "Target: ", targetsOf(found));
    const hasChart = hasLine && plan.seconds > 0;
    show("load-say", hasChart ? unitOf(plan) : "depends on the speed of the target");
    if (hasChart) drawLoad(plan);
    else show("load");
  } else {
    show("verdict", h("span.bad", "✗ "), many(errors.length, "error"), errors.length > 1 && place && ", the first", place, ": ", coded(first.text));
    show("because", coded(first.notes.join(". ")));
    show("target");
    show("load-say", "available once the errors are fixed");
    show("load");
  }
  const counts = [errors.length && many(errors.length, "error"), warnings && many(warnings, "warning")];
  show("problems-say", counts.filter(Boolean).join(", ") || "none");
  show("problems", problems.map(problem => {
    const { line, text, notes, fix, isError } = problem,
      sign = h(isError ? "span.sign.bad" : "span.sign.ours", isError ? "✗" : "!"),
      words = coded([text, ...notes.filter(() => !fix)].join(". ")),
      where = line != null && `Line ${line + 1}: `;
    return h("li", h("button.plain", { onclick: () => line != null && select(problem) }, sign, where, words),
      fix && h("button", { onclick: () => mend(problem) }, "Change to ", h("code", fix)));
  }));
  const short = datacenters.filter(isShort),
    sign = datacenter => h(isShort(datacenter) ? "span.sign.ours" : "span.sign", isShort(datacenter) ? "!" : "✓");
  show("cores-say", !plan ? "" : short.length ? "the run would wait for cores, or share them" : "enough to start now");
  show("cores", datacenters.length > 0 && table([
    ["datacenter", "", datacenter => rowHead(sign(datacenter), datacenter.name)],
    ["peak", "n", ({ share }) => shownLoad(plan, peakRate(plan) * share)],
    ["cores needed", "n", ({ cores }) => `~${cores}`],
    ["free", "n", ({ free }) => free],
  ], datacenters));
}

/** Keeps a repeated run from starting until its private variables have values again. */
function drawLacking({ plan }, lacking) {
  if (!plan || lacking.length === 0) return;
  show("verdict", h("span.bad", "✗ "), coded(`Enter \`${lacking.join("`, `")}\` under Variables`));
  show("because", "The run had private values, which were not stored.");
  Object.assign($("start"), { disabled: true, title: "Enter the variables first" });
}

function drawVariables(names, values, publicNames, changed) {
  $("reveal-row").hidden = names.length === 0;
  show("variables-say", names.length ? "empty ones are not set" : "none");
  show("variables", names.map(name => {
    const isSecret = !$("reveal").checked && !publicNames.includes(name),
      oninput = ({ target }) => {
        values[name] = target.value;
        changed();
      };
    return h("div.variable", { key: name }, h("label", { for: "v-" + name }, h("code", name)),
      h("input", { type: isSecret ? "password" : "text", id: "v-" + name, value: values[name], autocomplete: "off", oninput }));
  }));
}

/** Draws the planned load, stacked by workflow. */
function drawLoad(plan) {
  const { workflows, steps } = plan,
    seconds = plan.seconds || 1,
    each = (_, i) => (isCounted(plan) ? steps.reduce((sum, { workflow, each }) => sum + (workflow === i ? each : 0), 0) : 1),
    factors = workflows.map(each),
    [width, height] = [Math.max(240, $("load").clientWidth), 130],
    times = Array.from({ length: 121 }, (_, i) => (i / 120) * seconds),
    upTo = (n, t) => workflows.slice(0, n).reduce((sum, { load }, i) => sum + (load.length ? factors[i] * loadAt(load, t) : 0), 0),
    totals = times.map(t => upTo(workflows.length, t)),
    peak = Math.max(1e-9, ...totals),
    named = times[Math.min(120, totals.indexOf(peak) + 12)], // Where the names stand: a little after the peak began.
    x = t => (t / seconds) * width,
    y = value => height - (value / peak) * (height - 8);
  const text = (x, y, content, more) => h("text", { x, y, fill: "var(--quiet)", "font-size": 12, ...more }, content);
  const area = (_, i) => {
    const edge = n => t => `${x(t)} ${y(upTo(n, t))}`,
      d = "M" + [...times.map(edge(i + 1)), ...times.toReversed().map(edge(i))].join("L") + "Z";
    return h("path", { d, fill: "var(--data)", opacity: [0.85, 0.45, 0.25][i % 3] });
  };
  const name = ({ name }, i) => {
    const [low, high] = [upTo(i, named), upTo(i + 1, named)],
      style = { fill: i ? "var(--ink)" : "var(--ground)", "font-weight": 600 };
    return high - low > peak * 0.1 && text(x(named), y((low + high) / 2) + 4, name, style);
  };
  const ruler = value => [line(0, y(value), width, y(value), "rule"), Math.max(...totals.slice(0, 12)) <= value && text(0, y(value) - 4, count(value))],
    ticks = ["start", "middle", "middle", "middle", "middle", "end"].map((anchor, i) =>
      text((i / 5) * width, height + 16, moment((i / 5) * seconds), { "text-anchor": anchor }));
  const size = { width, height: height + 32, viewBox: `0 -12 ${width} ${height + 32}` };
  show("load", h("svg", { ...size, role: "img", "aria-label": "Planned load" },
    [peak / 2, peak].map(ruler), workflows.map(area), workflows.map(name), ticks));
}
