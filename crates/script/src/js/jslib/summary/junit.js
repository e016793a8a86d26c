// Thresholds as a JUnit report.
'use strict';
const { xml } = require('./values.js');

/**
 * @param {import('./values.js').Summary} data
 * @param {{ name?: string, classname?: string }} [options]
 */
function jUnit({ metrics }, options) {
  const classname = xml(options?.classname || 'Unnamed folder');
  const results = Object.entries(metrics).flatMap(([name, metric]) =>
    Object.entries(metric.thresholds ?? {}).map(([condition, { ok }]) => ({ name, metric, condition, ok })),
  );
  const cases = results.map(({ name, metric, condition, ok }) => {
    const start = `<testcase name="${xml(`${name} - ${condition}`)}" classname="${classname}"`;
    if (ok) return `${start} />`;
    const values = Object.entries(metric.values).map(([stat, value]) => `${stat} value: ${value}`);
    return `${start}><failure message="${xml(`${metric.type} threshold failed: ${values.join(', ')}`)}" /></testcase>`;
  });
  const counts = `tests="${results.length}" failures="${results.filter(({ ok }) => !ok).length}"`;
  return [
    '<?xml version="1.0"?>',
    `<testsuites ${counts}>`,
    `<testsuite name="${xml(options?.name || 'k6 thresholds')}" ${counts}>`,
    ...cases,
    '</testsuite>',
    '</testsuites>',
  ].join('\n');
}

module.exports = { jUnit };
