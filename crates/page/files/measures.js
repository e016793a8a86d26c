// The measures of a run, each a row of charts. A measure has marks: what is drawn, and its key in the margin.
// { name, value(figures), tone, width, dash } is a line; with `alpha` and no width it is an area, and areas are
// stacked, the last at the bottom; without a tone it is only a figure.

import { amount, count, duration, share } from "./format.js";
import { isCounted, peakRate } from "./model.js";
import { ALL } from "./windows.js";

export const OLD_BUILD_LINE = { tone: "ink", width: 1 };

/** The error types that occurred, as steps of one color. Four can be told apart, so the fourth is all others. */
function stacked(all, total) {
  const causes = all.map(({ name }, index) => ({ name, index })).filter(({ index }) => total.failed[index] > 0);
  const isLast = i => i === 3 && causes.length > 4,
    sum = list => list.reduce((a, b) => a + b, 0);
  return [1, 0.72, 0.46, 0.24].slice(0, causes.length).map((alpha, i) => ({
    name: isLast(i) ? "other" : causes[i].name,
    value: m => sum(causes.slice(i, isLast(i) ? undefined : i + 1).map(({ index }) => m.failed[index])) / m.seconds,
    tone: "bad",
    alpha,
  }));
}

/** `top(points)` is what the scale must reach, `parts` how many ticks divide it. */
export function measuresOf({ plan, view, total, step, datacenter, oldBuild }) {
  // The plan of all datacenters, also while one of them is silent.
  const planned = m => (step === ALL && datacenter === ALL ? m.load : m.planned),
    limit = step === ALL && total.failures > 0 && view.thresholds.find(t => t.figure === "failed" && t.step == null)?.limit,
    most = value => points => Math.max(1, ...points.map(point => value(point) || 0)),
    // Planned VUs are known only for the whole test, so they cannot be compared with the active VUs of a part.
    hasPlannedVus = plan.counts === "users" && !plan.isPartial && step === ALL && (datacenter === ALL || plan.datacenters.length === 1),
    dashed = { tone: "quiet", width: 1.25, dash: [4, 3] };
  // Such a mark gets the figures of the old build.
  const ofOldBuild = (name, value, dash) => (oldBuild ? [{ name, value, dash, ...OLD_BUILD_LINE, isOld: true }] : []);
  const allowed = {
    name: `${+(limit * 100).toFixed(3)} % threshold`,
    value: m => (m.sent / m.seconds) * limit,
    tone: "ink",
    width: 1,
    dash: [2, 3],
  };
  return [
    {
      title: "Requests per second",
      height: 132, parts: 4, show: amount,
      top: points => Math.max(
        isCounted(plan) ? peakRate(plan, step, datacenter) : 1,
        most(m => Math.max(m.sent, m.answered) / m.seconds)(points),
      ),
      marks: [
        ...(isCounted(plan) ? [{ name: "planned", value: m => planned(m) / m.seconds, ...dashed }] : []),
        { name: "sent", value: m => m.throughput, tone: "data", width: 1.75 },
        { name: "responses", value: m => m.answered / m.seconds, tone: "data", alpha: 0.13 },
        ...ofOldBuild("old build", m => m.throughput),
      ],
    },
    {
      title: "Latency",
      height: 216, isLog: true, show: duration,
      marks: [
        { name: "max", value: m => m.percentile(1), tone: "quiet", width: 1, dash: [1, 3] },
        { name: "p99.9", value: m => m.percentile(0.999) },
        { name: "p99", value: m => m.percentile(0.99), tone: "p99", width: 1.75, dash: [6, 2] },
        { name: "p95", value: m => m.percentile(0.95), tone: "p95", width: 2 },
        { name: "p50", value: m => m.percentile(0.5), tone: "p50", width: 2 },
        ...ofOldBuild("old p95", m => m.percentile(0.95), [4, 2]),
        ...ofOldBuild("old p50", m => m.percentile(0.5)),
      ],
    },
    {
      title: "Errors per second",
      height: 84, parts: 2, show: amount,
      top: most(m => Math.max(m.failures / m.seconds, limit ? allowed.value(m) : 0)),
      marks: [...stacked(plan.causes, total).reverse(), ...(limit ? [allowed] : []), ...ofOldBuild("old build", m => m.failures / m.seconds)],
    },
    {
      title: "VUs",
      height: 56, parts: 1, show: count, top: points => Math.ceil(most(m => Math.max(m.users, step === ALL ? m.inFlight : 0))(points)),
      marks: [
        { name: "active", value: m => m.users, tone: "data", width: 1.5 },
        // Results of earlier releases have none, and they are not known by step.
        ...(step === ALL && total.inFlight ? [{ name: "requests in flight", value: m => m.inFlight, tone: "data", alpha: 0.13 }] : []),
        ...(hasPlannedVus ? [{ name: "planned", value: m => m.load / m.seconds, ...dashed }] : []),
        { name: "limit", value: () => plan.users },
      ],
    },
    {
      title: "Load generator",
      height: 56, show: share, top: () => 1, ticks: [0, 0.8], label: () => "80 %",
      marks: [
        { name: "peak CPU", value: m => m.busy, tone: "data", width: 1.5 },
        { name: "lag p99", value: m => m, show: m => (m.isLagExact || !m.lag ? "" : "≤ ") + duration(m.lag) },
      ],
    },
  ];
}

/** First the areas, then the lines. What is planned goes on into the future. */
export function drawMarks(chart, marks, points, future = [], oldPoints = []) {
  let low = () => 0;
  for (const mark of marks.filter(mark => mark.alpha).reverse()) {
    const base = low,
      high = point => base(point) + mark.value(point);
    chart.area(points, base, high, mark);
    low = high;
  }
  for (const mark of marks.filter(mark => mark.width))
    chart.line(mark.name === "planned" ? [...points, ...future] : mark.isOld ? oldPoints : points, mark.value, mark);
}
