// Orders the target's metrics so that those most likely to explain a result get the first charts.

/** Metrics about the exporter's own work, such as its scrapes. */
const EXPORTER_METRIC = /^promhttp_|(^|_)(exporter|scrapes?)_|_build_info$/;
/** Metrics that client libraries add about their process. In an exporter, that process is not the target. */
const RUNTIME_METRIC = /^(go|process|python|nodejs|jvm|dotnet|erlang_vm)_/;

const SERIES_RANKS = { inFinding: 0, changing: 1, constant: 2, runtime: 3, exporter: 4 };

/** @param {string} name Such as `rate(sent_total{code="200"})`. @param {(number | null)[]} values @param {string[]} findings */
function seriesRank(name, values, findings) {
  if (findings.some(text => text.includes("`" + name + "`"))) return SERIES_RANKS.inFinding;

  const [metric] = name.replace(/^\w+\(/, "").split(/[{)]/);
  if (EXPORTER_METRIC.test(metric)) return SERIES_RANKS.exporter;
  if (RUNTIME_METRIC.test(metric)) return SERIES_RANKS.runtime;

  const first = values.find(value => value != null);
  return values.some(value => value != null && value !== first) ? SERIES_RANKS.changing : SERIES_RANKS.constant;
}

/**
 * The names of the series, the most relevant first.
 * @param {Record<string, (number | null)[]>} series
 * @param {string[]} findings
 */
export function rankedSeries(series, findings) {
  return Object.entries(series)
    .map(([name, values]) => ({ name, rank: seriesRank(name, values, findings) }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ name }) => name);
}
