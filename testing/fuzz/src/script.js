// The part of the targets in script.rs that runs in a VU. An exception is a finding.
// @ts-expect-error: only the script engine knows this module.
const papa = require('jslib/papaparse');

/** @param {() => unknown} parse */
function outcome(parse) {
  try {
    return JSON.stringify(parse(), (_, value) => (typeof value === 'number' ? `number ${value} ${1 / value}` : value));
  } catch (error) {
    return String(error);
  }
}

/** @param {string} text */
exports.json = (text) => {
  const fast = outcome(() => JSON.parse(text));
  // With a reviver, QuickJS uses its own parser.
  const slow = outcome(() => JSON.parse(text, (_, value) => value));
  const isTooDeep = [fast, slow].some((result) => result.startsWith('RangeError'));
  if (fast !== slow && !isTooDeep) throw new Error(`${fast} instead of ${slow}`);
  return !fast.startsWith('SyntaxError');
};

/** @param {[object, string]} given */
exports.csv = ([settings, text]) => papa.parse(text, settings).errors.length === 0;
