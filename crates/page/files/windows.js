// The figures of a run over time, as its stream brings them (`source.js` describes a window).
//
// An hour of a test with 50 steps has 180,000 histograms. So windows are kept packed, and ten neighbours
// also as one block, ten blocks as a longer one: any stretch of time is the sum of a few.

import { addSparse, percentile, toSparse } from "./histogram.js";

export const ALL = -1;

/** What was counted in some stretch of time: of one step or all, in one datacenter or all. */
export class Figures {
  seconds = 0;
  load = 0; // What was planned in all, whatever the step and the datacenter.
  planned = 0;
  sent = 0;
  ended = 0; // The share of failures is of these: a stop has cut the others, or they are still open.
  requests = 0;
  writes = 0; // Requests that the histogram leaves out, because they only sent a message.
  userSeconds = 0;
  longest = 0;
  busy = 0;
  inFlight = 0; // The most requests in flight at the end of a window, of all steps.
  outside = 0; // Requests of the setup and the teardown that `sent` includes, and `seconds` does not.
  lag = 0; // The highest p99 of all windows: that of all together is at most this, unless `isLagExact`.
  isLagExact = false;
  whole = null; // Exact percentiles, if these are the figures of a whole run that has ended.
  constructor(plan) {
    this.plan = plan;
    this.failed = plan.causes.map(() => 0);
    this.histogram = new Float64Array(plan.buckets.count);
  }
  get failures() {
    return this.failed.reduce((a, b) => a + b, 0);
  }
  get answered() {
    return this.plan.causes.reduce((left, cause, i) => left - (cause.isAnswered ? 0 : this.failed[i]), this.requests);
  }
  get throughput() {
    return (this.sent - this.outside) / this.seconds;
  }
  get users() {
    return this.userSeconds / this.seconds;
  }
  /** Percentiles of so few requests say little. */
  get isFew() {
    return this.requests > 0 && this.requests < 100;
  }
  percentile(part) {
    return this.whole?.[part] ?? percentile(this.histogram, this.plan.buckets, part, this.longest);
  }

  /** Adds one step or all of a window, in one datacenter or all. */
  add(window, step = ALL, datacenter = ALL) {
    const columns = window.busy.length,
      last = datacenter === ALL ? columns - 1 : datacenter;
    this.seconds += window.seconds;
    this.load += window.load * window.seconds;
    let inFlight = 0;
    for (let d = Math.max(0, datacenter); d <= last; d++) {
      inFlight += window.inFlight[d] ?? 0;
      this.busy = Math.max(this.busy, window.busy[d]);
      this.lag = Math.max(this.lag, window.lag[d]);
      this.#addCell(window, (step + 1) * columns + d);
    }
    this.inFlight = Math.max(this.inFlight, inFlight);
    return this;
  }
  #addCell({ start, numbers }, cell) {
    let i = start[cell];
    const end = start[cell + 1];
    if (!(i < end)) return; // Nothing, or a step that came later.
    this.planned += numbers[i++];
    this.sent += numbers[i++];
    this.ended += numbers[i++];
    this.userSeconds += numbers[i++];
    this.longest = Math.max(this.longest, numbers[i++]);
    this.writes += numbers[i];
    this.requests += numbers[i++];
    for (let cause = 0; cause < this.failed.length; cause++) this.failed[cause] += numbers[i++];
    for (; i < end; i += 2) {
      this.histogram[numbers[i]] += numbers[i + 1];
      this.requests += numbers[i + 1];
    }
  }
  /** Adds another stretch of the same selection. */
  join(other) {
    const { failed, histogram } = other;
    for (const name of ["seconds", "load", "planned", "sent", "ended", "requests", "writes", "userSeconds"])
      this[name] += other[name];
    for (const name of ["longest", "busy", "lag", "inFlight"]) this[name] = Math.max(this[name], other[name]);
    for (let i = 0; i < failed.length; i++) this.failed[i] += failed[i];
    for (let i = 0; i < histogram.length; i++) this.histogram[i] += histogram[i];
    return this;
  }
}

/**
 * Packs the cells of a window: those of all steps together, which are shown most of the time, then those of each
 * step, by datacenter. Single precision: seven digits are more than anyone reads.
 */
function pack({ at, seconds, end = at + seconds, load, busy, lag, inFlight = busy.map(() => 0) }, cells) {
  const start = new Uint32Array(cells.length + 1),
    numbers = [];
  cells.forEach((cell, i) => {
    if (cell) {
      numbers.push(cell.planned, cell.sent, cell.ended, cell.userSeconds, cell.longest, cell.writes ?? 0);
      numbers.push(...cell.failed, ...cell.latency);
    }
    start[i + 1] = numbers.length;
  });
  return { at, seconds, end, load, busy, lag, inFlight, start, numbers: Float32Array.from(numbers) };
}

export class Windows {
  list = [];
  #blocks = []; // By level and index; made when they are first needed.
  #parts = new Map(); // What `parts` has merged: only the last of them changes each second.
  #whole = null;

  /** Beyond `most` windows the older half is kept as blocks only, so a soak of weeks fits, too. */
  constructor(plan, most = 4000) {
    this.plan = plan;
    this.most = most;
  }
  get end() {
    return this.list.at(-1)?.end ?? 0;
  }
  /** What the gate says of a whole run that has ended: { seconds, isCut, lag, all, steps, datacenters }. */
  set whole(whole) {
    this.#whole = whole;
    this.#forget();
  }

  /** Adds a window, or replaces the one that had its time: late figures complete it. */
  add(window) {
    const packed = pack(window, this.#cells(window));
    let i = this.list.length;
    while (i > 0 && this.list[i - 1].at >= packed.at) i--;
    if (i < this.list.length) this.#forget();
    this.list.splice(i, this.list[i]?.at === packed.at ? 1 : 0, packed);
    if (this.list.length <= this.most) return;
    const old = Array.from({ length: Math.floor(this.most / 20) }, (_, block) => this.#block(1, block));
    this.list.splice(0, 10 * old.length, ...old);
    this.#forget();
  }
  #forget() {
    this.#blocks = [];
    this.#parts.clear();
  }
  #cells({ seconds, users, cells }) {
    const columns = users.length,
      packed = Array(columns * (this.plan.steps.length + 1)).fill(null);
    // More than the steps have: users also think, or wait for longer than a window.
    users.forEach((count, datacenter) => {
      if (count) packed[datacenter] = Object.assign(new Figures(this.plan), { userSeconds: count * seconds });
    });
    const hasResponses = cells.some(cell => !cell.isOneWay && cell.latency.length);
    for (const cell of cells) {
      const all = (packed[cell.datacenter] ??= new Figures(this.plan));
      all.planned += cell.planned;
      all.sent += cell.sent;
      all.ended += cell.ended;
      all.longest = Math.max(all.longest, cell.longest);
      cell.failed.forEach((n, cause) => (all.failed[cause] += n));
      // A write takes microseconds, so it would hide the latency of the responses.
      if (cell.isOneWay && hasResponses) all.writes += cell.ended;
      else addSparse(all.histogram, cell.latency);
      packed[(cell.step + 1) * columns + cell.datacenter] = { ...cell, userSeconds: cell.users * seconds };
    }
    for (const all of packed.slice(0, columns)) if (all) all.latency = toSparse(all.histogram);
    return packed;
  }

  #block(level, index) {
    if (level === 0) return this.list[index];
    const known = (this.#blocks[level] ??= []),
      ten = () => Array.from({ length: 10 }, (_, i) => this.#block(level - 1, index * 10 + i));
    return (known[index] ??= this.#merged(ten()));
  }
  #merged(windows) {
    const columns = windows[0].busy.length,
      whole = new Figures(this.plan),
      highest = name => windows[0][name].map((_, d) => Math.max(...windows.map(window => window[name][d])));
    for (const window of windows) whole.add(window);
    const most = Math.max(...windows.map(window => window.start.length)) - 1, // Scripts have new steps as they run.
      cells = Array.from({ length: most }, (_, cell) => {
      const sum = new Figures(this.plan);
      for (const window of windows) sum.add(window, Math.floor(cell / columns) - 1, cell % columns);
      return { ...sum, latency: toSparse(sum.histogram) };
    });
    const { seconds, load } = whole,
      time = { at: windows[0].at, end: windows.at(-1).end, seconds };
    return pack({ ...time, load: load / seconds, busy: highest("busy"), lag: highest("lag"), inFlight: highest("inFlight") }, cells);
  }

  /** Everything that was counted in [from, to). */
  merge(from, to, step = ALL, datacenter = ALL) {
    const sum = new Figures(this.plan),
      { list } = this;
    for (let i = this.#first(from); i < list.length && list[i].at < to; ) {
      let level = 0,
        size = 1;
      while (i % (size * 10) === 0 && list[i + size * 10 - 1]?.end <= to) {
        level++;
        size *= 10;
      }
      sum.add(this.#block(level, i / size), step, datacenter);
      i += size;
    }
    return this.#whole && sum.seconds && from <= 0 && to >= this.end ? this.#exactly(sum, step, datacenter) : sum;
  }
  /** Windows only have buckets, and the last one is longer than the load was: the gate knows better. */
  #exactly(sum, step, datacenter) {
    const { seconds, outside = 0, isCut, lag, all, steps, datacenters } = this.#whole,
      isEverywhere = datacenter === ALL || datacenters.length === 1,
      part = seconds / sum.seconds;
    sum.seconds *= part;
    if (step === ALL) sum.userSeconds *= part; // That of a step is the sum of its latencies, which is already exact.
    // Planned VUs are those at the start of a window. And a plan goes on when its run is stopped.
    if (isCut || this.plan.counts === "users") sum.load *= part;
    if (isCut) sum.planned *= part;
    if (step === ALL && isEverywhere) sum.outside = outside;
    if (isEverywhere) Object.assign(sum, { lag, isLagExact: true });
    sum.whole = step === ALL ? (isEverywhere ? all : datacenters[datacenter]) : isEverywhere ? steps[step] : null;
    return sum;
  }
  /** The index of the first window that starts at a time or later. */
  #first(at) {
    let low = 0,
      high = this.list.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.list[middle].at < at) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** The same in parts of `size` seconds, or of a longer window, each with `from`, `to`, and `x` in its middle. */
  parts(start, end, size, step, datacenter) {
    const parts = [],
      across = at => [this.list[this.#first(at) - 1]].find(window => window?.end > at);
    if (this.#parts.size > 5000) this.#parts.clear();
    let from = Math.max(0, Math.floor(start / size)) * size;
    for (from = across(from)?.at ?? from; from < Math.min(end, this.end); from = parts.at(-1).to) {
      const whole = across(from + size)?.end ?? from + size,
        to = Math.min(whole, this.end),
        name = [from, to, step, datacenter].join(" ");
      if (!this.#parts.has(name))
        this.#parts.set(name, Object.assign(this.merge(from, to, step, datacenter), { from, to, x: (from + whole) / 2 }));
      parts.push(this.#parts.get(name));
    }
    return parts;
  }
}

/** The parts of a run by planned load, in steps of `size`. Below an earlier peak, the target may still work off a backlog. */
export function byLoad(parts, size) {
  const loads = [];
  let peak = 0;
  for (const part of parts.filter(part => part.seconds)) {
    const load = part.load / part.seconds,
      i = Math.max(0, Math.ceil(load / size) - 1);
    if (load > 0 && load >= peak * 0.99) {
      loads[i] ??= Object.assign(new Figures(part.plan), { from: i * size, to: (i + 1) * size, x: (i + 0.5) * size });
      loads[i].join(part);
    }
    peak = Math.max(peak, load);
  }
  return loads.filter(Boolean);
}
