// From the API's messages about a run to what the pages show: seconds of the run, latencies in ms.

/** Outcomes without a whole answer. */
const UNANSWERED = ["timeout", "connect", "dns", "tls", "reset"];
/** As the gate has them: sixteen for each power of two, from 256 ns on. */
export const BUCKETS = { lowest: 0.000256, parts: 16, ratio: 2 ** (1 / 16), count: 512 };

const seconds = ms => ms / 1000;
/** The command that repeats a test, or what keeps it from being known. */
const again = repeat => ["Repeat", repeat ?? "An earlier release started this run, and did not record its flags and variables."];

export class Shaper {
  /** From the API's plan to that of the page. */
  plan(d) {
    if (this.known) {
      this.known.started ??= d.started;
      return [];
    }
    const { job: id, name, started, load: counts, datacenters, vus_max: users, file, seed, labels, repeat } = d;
    this.known = {
      id, name, started, counts, datacenters, users, file,
      seconds: seconds(d.planned_ms),
      stages: d.stages.map(([from, to, text]) => [seconds(from), seconds(to), text]),
      workflows: d.workflows.map(({ name, points }) => ({ name, load: points.map(([at, n]) => [seconds(at), n]) })),
      steps: d.steps.map(({ name, workflow, requests }) => ({ name, workflow, each: requests })),
      causes: d.outcomes.map(name => ({ name, isAnswered: !UNANSWERED.includes(name) })),
      isPartial: d.workflows.some(workflow => workflow.is_unpredictable), // The planned load lacks a workflow.
      isPaired: d.is_paired ?? false,
      buckets: BUCKETS,
      facts: [["Job", id], ["Seed", String(seed)], ...Object.entries(labels), again(repeat)],
    };
    this.steps = new Map(d.steps.map(({ name }, i) => [name, i]));
    this.limits = new Map(d.thresholds.map(limit => [labelOf(limit), this.#limit(limit)]));
    return [["plan", this.known]];
  }
  #limit({ expression: expect, scope: where, value, unit, is_least: isLeast, during_ms: during }) {
    // No chart shows the requests that a filter in braces selects.
    const figure = expect.includes("{") ? "" : expect.split(/[\s<>=]/)[0],
      step = this.known.steps.findIndex(({ name }) => where && (name === where || name.endsWith("/" + where))),
      line = (this.known.file ?? "").split("\n").findIndex(line => line.includes(expect)) + 1,
      // Thresholds of scripts: `http_req_duration: p(95)<200`.
      plain = expect.split(/\s*[<>=](?![^{]*})/)[0].replace("latency.", ""),
      name = { failed: "the error rate", "requests.rate": "the request rate" }[figure] ?? plain,
      shown = unit === "seconds" ? "ms" : unit === "share" ? "share" : "number";
    return {
      expect, where, figure, line, isLeast,
      during: during?.map(seconds),
      name: name + (where && `${/^(from|after) \+/.test(where) ? "" : " of"} ${where}`),
      step: step < 0 ? null : step,
      unit: shown,
      limit: shown === "ms" ? value * 1000 : value,
    };
  }
  /** What the plan does not have is a failure of the load, which the gate adds as a sentence: it has no limit. */
  #thresholds(views) {
    return views.map(view => {
      const { expression: expect, value, passed, not_judged: notJudged, broken_since_ms: since } = view,
        limit = this.limits.get(labelOf(view)) ?? { expect, where: "", figure: "", name: expect, limit: null };
      return {
        ...limit,
        value: value != null && limit.unit === "ms" ? value * 1000 : value,
        since: passed || notJudged ? null : seconds(since ?? 0),
        notJudged,
        isImplicit: view.is_implicit,
      };
    });
  }

  window(d) {
    const { steps } = this.known,
      each = value => d.datacenters.map(place => (place ? value(place) : null));
    const stepOf = name => {
      if (!this.steps.has(name)) {
        // Requests of a script have names that only it knows.
        const workflow = this.known.workflows.findIndex(workflow => name.startsWith(workflow.name + "/"));
        this.steps.set(name, steps.push({ name, workflow: Math.max(0, workflow), each: 0 }) - 1);
      }
      return this.steps.get(name);
    };
    const cell = c => ({
      step: stepOf(c.step),
      datacenter: c.datacenter,
      planned: c.planned ?? 0,
      sent: c.sent ?? c.requests,
      ended: c.requests - (c.cancelled ?? 0),
      users: c.time_ms / d.length_ms,
      longest: c.longest_ms,
      failed: c.failed,
      latency: c.latency,
      isOneWay: c.is_one_way ?? false,
    });
    return [["window", {
      at: seconds(d.at_ms),
      seconds: seconds(d.length_ms),
      load: d.load,
      users: each(place => place.vus),
      inFlight: each(place => place.in_flight ?? 0),
      busy: each(place => place.busy_share),
      lag: each(place => place.lag_ms),
      cells: d.cells.map(cell),
      oldBuild: d.old_build?.map(cell) ?? [],
    }]];
  }

  event({ id, at_ms: at, kind, text }) {
    // A local run has a single datacenter with this name, and no cluster to report on.
    const isLocal = this.known?.datacenters.length === 1 && this.known.datacenters[0].name === "local";
    if (isLocal && ["accepted", "part_accepted", "part_ended"].includes(kind)) return [];

    const isBroken = kind.startsWith("threshold"),
      fault = isBroken ? "bad" : ["paused", "resumed", "scaled", "stopping", "note"].includes(kind) ? "did" : null;
    return [["event", { id, at: seconds(at), to: null, fault, text, short: short(text, kind), isNote: kind === "note", more: "", gap: null }]];
  }
  #gaps(gaps) {
    return gaps.map(({ from_ms: from, to_ms: to, workflow, worker, datacenter, cause, text: sentence }, i) => {
      const words = sentence || cause.replaceAll("_", " ");
      const text = `The load of ${workflow} was interrupted: ${words}${worker && ` (${worker})`}`;
      const gap = { datacenter, cause: words, index: i };
      return ["event", { id: "gap " + i, at: seconds(from), to: seconds(to), fault: "ours", text, short: short(words, "gap"), more: "", gap }];
    });
  }

  view(d) {
    const { state } = d.state,
      isWaiting = state === "accepted" || (state === "queued" && !d.requests && !d.iterations);
    if (!isWaiting) this.known.started ??= Date.now() - d.elapsed_ms;
    const scales = d.scales.map(({ workflow, amount, most, is_users: isUsers }) => ({ workflow, amount, most, isUsers })),
      scale = scales.map(one => [one.workflow, this.#factor(one)]);
    return [...this.#gaps(d.gaps), ["view", {
      state: isWaiting ? "waiting" : d.paused ? "paused" : state === "queued" ? "queued" : "running",
      hasEnded: state === "ended", // Its summary follows.
      starts: "Not started yet",
      gapCount: d.gaps.length,
      waits: d.waiting_for ? `Waiting for ${d.waiting_for}.` : state === "queued" ? "Waiting for free cores." : "The gate is looking for workers.",
      thresholds: this.#thresholds(d.thresholds),
      late: d.generator_limited ? {} : null,
      lag: d.lag_p99_us / 1000,
      elapsed: seconds(d.elapsed_ms),
      origin: seconds(d.load_started_ms ?? 0),
      idle: idleOf(d),
      ends: d.planned_ms == null ? null : seconds(d.planned_ms),
      iterations: d.iterations,
      dropped: d.dropped,
      inFlight: d.no_data ? null : { requests: d.in_flight, oldest: d.oldest_request_ms },
      datacenters: this.#datacenters(d.datacenters, d.elapsed_ms),
      warmup: d.warmup_ms?.map(seconds),
      target: this.scraped,
      scales,
      scale: Object.fromEntries(scale),
      errors: d.error_table,
      examples: d.examples.map(({ step, outcome, at_ms, error }) => ({ step, outcome, at: seconds(at_ms), error })),
    }]];
  }
  /** How much of its planned load a workflow sends. `most` can be above the plan. */
  #factor({ workflow, amount, isUsers }) {
    if (amount == null) return 1;
    const { load = [] } = this.known.workflows.find(({ name }) => name === workflow) ?? {},
      planned = isUsers ? Math.max(0, ...load.map(([, users]) => users)) : 100;
    return planned ? amount / planned : 1;
  }
  #datacenters(figures, elapsed) {
    const of = name => figures.find(place => place.name === name);
    return this.known.datacenters.map(({ name }) => {
      const { workers = 0, silent_for_ms: silent = null } = of(name) ?? {};
      return { workers, silent: silent == null ? null : seconds(Math.max(0, elapsed - silent)) };
    });
  }
  /** The name of a step in the tables. A script names its requests itself, as parts of its step. */
  #stepName(index, part) {
    const step = this.known.steps[index];
    if (!step) return String(index);
    return part ? `${this.known.workflows[step.workflow].name}/${part}` : step.name;
  }

  /** The target's metrics so far, which the next view shows. */
  target(d) {
    this.scraped = d;
    return [];
  }
  /** The report's view model, and the series of custom and target metrics. */
  texts(d) {
    this.words = d;
    return [];
  }
  exchanges(list) {
    this.examples = list.map(({ step, part, at, ...texts }) => ({ ...texts, step: this.#stepName(step, part), at: at.secs + at.nanos / 1e9 }));
    return [];
  }
  /** What is left of a run that has ended, in the form of a view. */
  summary(d) {
    const steps = [];
    for (const { name, latency_us } of d.steps) if (this.steps.has(name)) steps[this.steps.get(name)] = exact(latency_us);
    const { setup_ms: setup = 0, teardown_ms: teardown = 0, requests: outside = 0 } = d.setup_and_teardown ?? {};
    const place = ({ name }) => exact(d.datacenters.find(place => place.name === name)?.latency_us);
    this.last = {
      state: d.tool_exit ? "finished" : { completed: "finished", cancelled: "stopped" }[d.status] ?? "failed",
      starts: null,
      waits: null,
      thresholds: this.#thresholds(d.thresholds),
      lag: d.lag_us.p99 / 1000,
      elapsed: seconds((d.waited_ms ?? 0) + setup + d.duration_ms + (d.paused_ms ?? 0) + teardown),
      origin: seconds(d.load_started_ms ?? 0),
      whole: {
        outside,
        seconds: seconds(d.duration_ms),
        isCut: d.status !== "completed",
        lag: d.lag_us.p99 / 1000,
        all: exact(d.latency_us),
        steps,
        datacenters: this.known.datacenters.map(place),
      },
      iterations: d.totals.iterations,
      dropped: d.totals.dropped,
      datacenters: this.#datacenters(d.datacenters, d.duration_ms),
      scale: {},
      examples: this.examples ?? [],
      checks: (d.after_warmup ?? d).checks,
      capacity: d.capacity,
      comparison: d.comparison,
      warmup: d.after_warmup?.during_ms.map(seconds),
      ramp: d.ramp,
      times: d.steps,
      gapCount: d.gaps.length,
      ...this.words,
      idle: idleOf(this.words),
    };
    return [...this.#gaps(d.gaps), ["view", this.last]];
  }
  problem({ detail }) {
    throw Object.assign(new Error(detail), { isAnswer: true });
  }
  end() {
    return [["end", null]];
  }
}

const idleOf = ({ idle = [] } = {}) => idle.map(({ from_ms, to_ms, cause }) => ({ from: seconds(from_ms), to: seconds(to_ms), cause }));
const labelOf = ({ expression, scope }) => `${expression} (${scope})`;

/** Percentiles by their share, in ms; null if nothing was measured. */
const exact = latency =>
  latency?.count
    ? Object.fromEntries([[0.5, "p50"], [0.9, "p90"], [0.95, "p95"], [0.99, "p99"], [0.999, "p99_9"], [1, "max"]]
        .map(([share, name]) => [share, latency[name] / 1000]))
    : null;

/** A label in the charts is never cut: it is the text, its first clause, or else the kind of the event. */
export function short(text, kind) {
  const whole = kind === "note" ? text : text.replace(/^threshold (`.*`) failed/, "$1").replaceAll("`", ""),
    [clause] = whole.split(/[:;,] /);
  return [whole, clause].find(label => label.length <= 48 && (label === whole || kind !== "note")) ?? kind.replaceAll(/[_-]/g, " ");
}
