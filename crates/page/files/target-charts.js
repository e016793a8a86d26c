// The charts of the target's metrics, in the order that the gate has given them.

/** @typedef {{ name: string, title?: string, unit: string, is_chosen: boolean, values: (number | null)[] }} ServerSeries */
/** @typedef {{ name: string, software?: string, series: ServerSeries[] }} Server */
/** @typedef {{ step_ms: number, series: Record<string, (number | null)[]>, servers?: Server[],
 *   charts: { server: number | null, name: string, is_main: boolean }[] }} TargetMetrics */
/**
 * One chart. Those of a `panel` follow each other, and those that are not `isMain` appear only on request.
 * @typedef {{ key: string, panel: string, name: string, title?: string, unit?: string, values: (number | null)[], isMain: boolean }} ChartRow
 */

/** @param {TargetMetrics} metrics @returns {ChartRow[]} */
export function chartRows({ series, servers = [], charts }) {
  return charts.map(({ server: index, name, is_main: isMain }) => {
    if (index == null) return { key: name, panel: "", name, values: series[name], isMain };

    const server = servers[index],
      panel = server.software && server.software !== server.name ? `${server.name} (${server.software})` : server.name,
      { title, unit, values = [] } = server.series.find(known => known.name === name) ?? {};
    return { key: `${server.name} ${name}`, panel, name, title, unit, values, isMain };
  });
}
