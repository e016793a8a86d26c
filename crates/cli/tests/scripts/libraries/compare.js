// What the comparisons of built-in libraries with their originals share.
import { check } from 'k6';

export const options = { ext: { hyperscale: { stretch: 300 } } };

// The exports of a CommonJS file.
export function load(text) {
  const module = { exports: {} };
  new Function('module', 'exports', text)(module, module.exports);
  return module.exports;
}

// The same choices for the same seed.
export function chooser(seed) {
  let state = seed;
  const below = (count) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * count);
  };
  const pick = (...choices) => choices[below(choices.length)];
  const several = (most, make) => Array.from({ length: below(most + 1) }, (_, at) => make(at));
  return { below, pick, several };
}

export const json = (value) =>
  JSON.stringify(value, function (key, one) {
    return this[key] instanceof Date ? `Date ${one}` : one === undefined ? '(undefined)' : one;
  });

// One check. `work` calls `same(what, ours, theirs)` for each case.
export function comparison(name, work) {
  let [cases, differences] = [0, 0];
  work((what, ours, theirs) => {
    cases++;
    if (json(ours) === json(theirs) || ++differences > 10) return;
    const [own, original] = [json(ours), json(theirs)];
    const from = Math.max(0, own.split('').findIndex((c, at) => c !== original[at]) - 150);
    console.error(`${name}: ${what}\n  ours:     ${own.slice(from, from + 300)}\n  original: ${original.slice(from, from + 300)}`);
  });
  console.log(`${name}: ${differences} of ${cases} cases differ`);
  check(null, { [name]: cases > 0 && differences === 0 });
}
