// The cluster: one part for each datacenter, then the gates and what waits.

import { certificateSays, coresOf, inUse, isUp, movedSays, roughly, troubles, workerSays } from "./cluster-model.js";
import { h, show } from "./dom.js";
import { clock, count, duration, many } from "./format.js";
import { ask, drawHealth, live } from "./frame.js";
import { facts, line, rowHead, svg, table, unseen } from "./parts.js";

/** Looks of runs, the oldest first. More cannot be told apart, so the last is that of all others. */
const LOOKS = [["data", 1], ["ink", 1], ["data", 0.55], ["quiet", 1], ["quiet", 0.5]];
/** Workers that are drawn of a datacenter. Those in trouble come first if there are more. */
const TILES_MAX = 256;

const sum = (list, value) => list.reduce((total, item) => total + value(item), 0),
  ours = text => h("span.ours", "! ", text),
  listed = items => items.flatMap((item, i) => (i ? [", ", item] : [item])),
  link = ({ id, name }) => h("a", { href: "run.html?run=" + id }, name);

export const page = source => live(source.cluster, cluster => draw(cluster, source));

function draw(cluster, source) {
  const { datacenters, runs } = cluster,
    all = datacenters.flatMap(place => place.workers),
    workers = all.filter(isUp),
    cores = sum(workers, worker => worker.cores),
    free = sum(workers, worker => worker.free),
    gone = sum(all, worker => worker.cores) - cores,
    [worst, ...more] = troubles(cluster);
  drawHealth(cluster.health);
  show("verdict", worst ? [h("span.ours", "! "), worst] : "✓ Healthy");
  show("because", `${count(sum(workers, inUse))} of ${many(cores, "core")} in use, ${count(free)} free`,
    gone > 0 && `, and ${count(gone)} more out of reach`, ". ", more.map(text => `${text}. `), movedSays(all));

  const seated = [...new Set(workers.flatMap(({ seats }) => seats ?? []).map(({ job }) => job))].sort(),
    run = id => runs.find(run => run.id === id) ?? { id, name: id },
    look = job => {
      const [tone, opacity] = LOOKS[Math.min(Math.max(0, seated.indexOf(job)), LOOKS.length - 1)];
      return { fill: `var(--${tone})`, opacity };
    };
  const isCut = seated.length > LOOKS.length,
    key = (job, text) => h("span", svg(8, 12, null, h("rect", { width: 8, height: 12, ...look(job) })), text);
  show("legend",
    seated.slice(0, LOOKS.length - isCut).map(job => key(job, link(run(job)))),
    isCut && key(seated.at(-1), many(seated.length - LOOKS.length + 1, "other run")),
    all.some(({ seats }) => seats)
      ? h("span", "A bar is a core, and its height shows how busy it is. Below: VUs, and how late starts are (p99).")
      : all.length > 0 && h("span", "A bar is a core."));
  // One width for all datacenters, so that their workers stand in columns.
  const width = Math.max(126, Math.min(320, 84 + 8 * all.reduce((most, { name }) => Math.max(most, name.length), 0)));
  show("datacenters", datacenters.map(place =>
    part(place, width, worker => tile(worker, { run, look }, () => about(worker, place, run, source)))));
  drawGates(cluster, run);
  drawWaiting(cluster, run, source);
}

function part({ name, isWell, lost, managers, leader, workers, free, wanted, distance }, width, tile) {
  const alive = workers.filter(isUp),
    spare = Math.ceil(managers / 2) - 1,
    led = spare > 0 ? [`${managers} managers`, leader && [", led by ", h("span.whole", leader)], `; ${spare}\u00a0can\u00a0fail.`]
      : managers > 0 && ours(`${managers > 1 ? `${managers} managers` : "One manager"}, no spare`),
    isFine = worker => workerSays(worker, 0).isWell,
    drawn = workers.length > TILES_MAX ? workers.toSorted((a, b) => isFine(a) - isFine(b)).slice(0, TILES_MAX) : workers,
    isGood = isWell && !lost;
  return h("section.part", { key: name },
    h("div.says",
      h("h2", h(isGood ? "span.sign" : "span.sign.ours", isGood ? "✓" : "!"), name),
      h("p", h("b", alive.length < workers.length && `${count(alive.length)} of `, many(workers.length, "worker")), `, ${many(free, "free core")}`),
      wanted > sum(alive, worker => worker.cores) && h("p", ours(`Its runs want ${many(wanted, "core")}`)),
      h("p", led),
      distance != null && h("p", `${distance < 1 ? "Under 1" : count(distance)} ms from this gate`)),
    h("ul.workers", { style: `--tile:${width}px` },
      drawn.map(tile),
      drawn.length < workers.length && h("li.quiet", { key: "more" }, `and ${count(workers.length - drawn.length)} more`)));
}

/** A bar is a core. Runs that share one stand side by side in it. */
function tile(worker, { run, look }, onclick) {
  const { id, name, cores } = worker,
    { word, isWell, line: below } = workerSays(worker, Date.now()),
    step = 130 / Math.max(8, cores),
    width = 0.75 * step;
  const bar = (shares, i) => {
    const x = i * step;
    if (!isUp(worker)) return h("rect.gone", { x: x + 0.5, y: 0.5, width: width - Math.min(1, width / 2), height: 27 });
    const share = ({ job, busy }, n) => {
      const height = Math.max(3, (28 * Math.min(100, busy ?? 0)) / 100),
        part = width / shares.length;
      return h("rect", { x: x + n * part, y: 28 - height, width: part, height, ...look(job) });
    };
    return [h("rect", { x, width, height: 28, fill: "var(--well)" }), line(x, 27.5, x + width, 27.5, "rule"), shares.map(share)];
  };
  const names = (worker.seats ?? []).map(({ job, busy }) => `${run(job).name}, ${Math.round(busy)} % busy`),
    label = isUp(worker) ? [`${inUse(worker)} of ${many(cores, "core")} in use`, ...names].join("; ") : `${many(cores, "core")} out of reach`,
    box = { viewBox: "0 0 126 28", preserveAspectRatio: "none", role: "img", "aria-label": label };
  return h("li", { key: id },
    h("div", h("button.plain", { onclick, title: name }, h("b", name)), h(isWell ? "span.quiet" : "span.ours", word)),
    h("svg.cores", box, coresOf(worker).map(bar)),
    h("small.quiet", below));
}

function about(worker, datacenter, run, source) {
  const { id, name, state, cores, free, version, isLost, signals, seats, users, lag } = worker,
    signal = ([name, isOn]) => (isOn ? `✓ ${name}` : h("span.ours", `✗ ${name}`)),
    seat = ({ job, cores, busy }) => h("div", link(run(job)), `: ${many(cores, "core")}, ${Math.round(busy)} % busy`),
    drain = ["Drain", () => source.act("cluster/drain", { node: id })];
  const rows = [
    ["State", isUp(worker) ? state : listed([isLost ? "lost" : state, workerSays(worker, Date.now()).line].filter(Boolean))],
    signals && ["Signals", listed(Object.entries(signals).map(signal))],
    ["Cores", isUp(worker) ? `${cores}, ${free} free` : cores],
    isUp(worker) && seats?.length > 0 && ["Runs", seats.map(seat)],
    isUp(worker) && users > 0 && ["VUs", count(users)],
    isUp(worker) && lag != null && ["Lag p99", duration(lag)],
    worker.capabilities?.length > 0 && ["Can run", worker.capabilities.join(", ")],
    ["Version", version || "–"],
    ["Node", id],
  ];
  ask(`${name} in ${datacenter.name}`, h("dl.facts", facts(rows.filter(Boolean))), ...(state === "ready" ? [drain] : []));
}

function drawGates({ gates, quorum: { voters, needed, reached } }, run) {
  const spare = Math.max(0, reached - needed),
    ifKnown = (name, column) => (gates.some(gate => gate[name] != null) ? [column] : []);
  show("gates-say", voters > 1
    ? [h("b", `${spare} of ${voters}`), ` can fail${reached < voters ? " now" : ""}. With fewer than ${needed}, no run can start or be stopped.`]
    : ours("One gate, no spare"));
  const state = ({ isReached, isHere, leads, votes }) =>
    isReached ? `✓ ${leads ? "leader" : votes ? "voter" : "spare"}${isHere ? "; you are here" : ""}` : ours("unreachable");
  const owned = ({ owns }) => [listed(owns.slice(0, 3).map(id => link(run(id)))), owns.length > 3 && `, and ${owns.length - 3} more`],
    heard = ({ isHere, heard }) => (isHere ? "now" : heard == null ? "–" : `${roughly(heard)} ago`);
  const certificate = gate => {
    if (gate.certificate == null) return "–";
    const { text, isWell } = certificateSays(gate.certificate, Date.now());
    return isWell ? text : ours(text);
  };
  show("gates", table([
    ["gate", "", gate => rowHead(gate.name)],
    ["state", "", state],
    ["runs it owns", "w2", gate => (gate.owns.length ? owned(gate) : "–")],
    ...ifKnown("heard", ["last heard", "w2", heard]),
    ["version", "w2", gate => gate.version || "–"],
    ...ifKnown("certificate", ["certificate", "", certificate]),
  ], gates.toSorted((a, b) => a.name.localeCompare(b.name))));
}

function drawWaiting({ waiting }, run, source) {
  const cancel = ({ id, name, started }) => ask(`Cancel ${name}?`,
    started ? "This also stops the load that it sends already." : "No load has been sent yet.",
    ["Cancel the run", () => source.act(`jobs/${id}/cancel`, {})]);
  const waitsFor = ({ lacks, behind }) =>
    lacks === "allowance" ? "other runs of its client to end"
    : lacks === "workers" ? "more workers"
    : behind ? [link(run(behind)), " to end"] : "free cores";
  show("queue-say", waiting.length ? "By priority, then fairly among clients, then by age." : "No run is waiting for cores.");
  show("queue", waiting.length > 0 && table([
    ["run", "", ({ job }) => rowHead(link(run(job)))],
    ["needs", "", ({ cores, datacenter }) => (cores == null ? "–" : `${many(cores, "core")} in ${datacenter}`)],
    ["waits for", "w2", waitsFor],
    ["started by", "w2", ({ job }) => run(job).by],
    ["since", "w2", ({ job }) => run(job).accepted && `${clock(run(job).accepted).slice(0, 5)} UTC`],
    ["starts", "", ({ wait }) => (wait == null ? "not known" : `in about ${roughly(Math.max(1000, wait))}`)],
    [unseen("action"), "n", ({ job }) => h("button", { onclick: () => cancel(run(job)) }, "Cancel…")],
  ], waiting, ({ job, datacenter }) => ({ key: `${job} ${datacenter}` })));
}
