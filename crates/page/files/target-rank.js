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

/** @typedef {{ name: string, title?: string, unit: string, is_chosen: boolean, values: (number | null)[] }} ServerSeries */
/** @typedef {{ name: string, software?: string, series: ServerSeries[] }} Server */
/** @typedef {{ step_ms: number, series: Record<string, (number | null)[]>, servers?: Server[] }} TargetMetrics */
/**
 * One chart. Those of a `panel` follow each other, and those that are not `isMain` appear only on request.
 * @typedef {{ key: string, panel: string, name: string, title?: string, unit?: string, values: (number | null)[], isMain: boolean }} ChartRow
 */

/** Without servers, this many series are shown at first. */
const SERIES_SHOWN = 6;
/** These measures repeat others in another unit, or are rarely the point. */
const MINOR_MEASURE = /^server_(heap|network|memory_usage|requests_active|event_loop_lag)(\{|$)/;
/** A resource is hidden at first if its usage stays below this fraction, unless it is one of these. */
const NOTABLE_USAGE = 0.3,
  MAIN_USAGE = /^server_(cpu|pool|workers)(\{|$)/;

/** @param {Server} server @param {ServerSeries} series @param {string[]} findings */
function isMainSeries(server, { name, title, unit, is_chosen: isChosen, values }, findings) {
  if (!title) return isChosen || seriesRank(name, values, findings) === SERIES_RANKS.inFinding;

  const known = values.flatMap(value => value ?? []);
  if (name === "server_up") return known.some(value => value < 1);
  if (name.startsWith("server_cpu_cores")) return !server.series.some(other => /^server_cpu(\{|$)/.test(other.name));
  if (MAIN_USAGE.test(name)) return true;
  return !MINOR_MEASURE.test(name) && known.some(value => value > (unit === "share" ? NOTABLE_USAGE : 0));
}

/** @param {Server} server @param {string[]} findings @returns {ChartRow[]} */
function serverRows(server, findings) {
  const panel = server.software && server.software !== server.name ? `${server.name} (${server.software})` : server.name,
    published = server.series.filter(({ title }) => !title),
    order = rankedSeries(Object.fromEntries(published.map(({ name, values }) => [name, values])), findings),
    all = [...server.series.filter(({ title }) => title), ...published.toSorted((a, b) => order.indexOf(a.name) - order.indexOf(b.name))];
  const rows = all.map(series => ({ ...series, key: `${server.name} ${series.name}`, panel, isMain: isMainSeries(server, series, findings) }));

  // An application without known metrics has only those that it has published.
  if (!rows.some(row => row.isMain)) rows.filter(row => !row.title).slice(0, SERIES_SHOWN).forEach(row => (row.isMain = true));
  return rows;
}

/**
 * The charts of some metrics, in the order in which they are shown.
 * @param {TargetMetrics} metrics
 * @param {string[]} findings
 * @returns {ChartRow[]}
 */
export function chartRows({ series, servers }, findings) {
  if (servers) return servers.flatMap(server => serverRows(server, findings));
  return rankedSeries(series, findings).map((name, i) => ({ key: name, panel: "", name, values: series[name], isMain: i < SERIES_SHOWN }));
}
