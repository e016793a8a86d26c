import { check } from 'k6';
import { expect } from 'https://jslib.k6.io/k6-testing/0.6.1/index.js';
import { describe } from 'https://jslib.k6.io/expect/0.0.5/index.js';
import { TOTP } from 'https://jslib.k6.io/totp/1.0.0/index.js';
import { expecting, same, throws } from './lib/same.js';

// A value, a matcher with its arguments, and the verdict.
const CASES = [
  [0, 'toBe', [-0], false],
  [{ a: [0] }, 'toEqual', [{ a: [-0] }], true],
  [{ a: undefined }, 'toEqual', [{ b: undefined }], false],
  [1000, 'toBeCloseTo', [1005], true],
  [0.001, 'toBeCloseTo', [0.002], false],
  ['text', 'toBeNaN', [], true],
  [new Set([1]), 'toContain', [1], true],
  [[{ a: 1 }], 'toContain', [{ a: 1 }], false],
  [[{ a: 1 }], 'toContainEqual', [{ a: 1 }], true],
  [{ a: [{ b: 2 }] }, 'toHaveProperty', ['a[0].b', 2], true],
  [{ a: undefined }, 'toHaveProperty', ['a'], true],
  [{ a: 'text' }, 'toHaveProperty', ['a.length'], false],
  ['abc', 'toHaveLength', [3], true],
  [2, 'toBeGreaterThanOrEqual', [3], false],
];
const USER = {
  type: 'object',
  required: ['id'],
  properties: { id: { type: 'integer', minimum: 1 }, tags: { items: { $ref: '#/definitions/tag' } } },
  definitions: { tag: { type: 'string', maxLength: 3 } },
};
const FAILED_CHECKS = [
  "status is 5. Expected '6'",
  "user [object Object] should have required property 'id'",
  'user [object Object].id should be >= 1',
  'user [object Object].tags[1] should be string',
];

export const options = {
  thresholds: {
    ...expecting(CASES.length + 7),
    // A threshold without samples holds, so the script adds a check with the opposite result to each of these.
    'checks{value:7}': ['rate>0.6', 'rate<0.7'],
    ...Object.fromEntries(FAILED_CHECKS.map((name) => [`checks{check:${name}}`, ['rate==0.5']])),
  },
};

export default async function () {
  for (const name of FAILED_CHECKS) check(null, { [name]: true });
  check(null, { opposite: false }, { value: 7 });

  const verdicts = [];
  const noting = expect.configure({ assertFn: (passed) => verdicts.push(passed) });
  for (const [at, [value, matcher, given, verdict]] of CASES.entries()) {
    noting(value)[matcher](...given);
    noting(value).not[matcher](...given);
    same(`${at} ${matcher}`, verdicts.splice(0), [verdict, !verdict]);
  }
  const throwing = expect.configure({ softMode: 'throw' });
  same('soft failures can throw', throws(() => throwing.soft(1).not.not.toBe(2)), true);
  same('each configuration starts anew', throwing.configure({ timeout: 1 }).config.softMode, 'fail');

  const chained = (t) => t.expect(7).toBeBetween(1, 9).toBeTruthy().and(1).toBeLessThan(2).toEqual(1);
  same('a chain passes', describe('chain', chained), true);
  const broken = (t) => t.expect(1).toBeGreaterThan(0).and(5).as('status').toEqual(6).and(1).toEqual(1);
  same('failures', [describe('broken', broken), describe('throws', () => JSON.parse(''))], [false, false]);
  const users = [{ id: 1 }, { id: 1, tags: ['a'] }, {}, { id: 0 }, { id: 1, tags: ['a', 2] }];
  const valid = users.map((user) => describe('schema', (t) => t.expect(user).as('user').toMatchAPISchema(USER)));
  same('schemas', valid, [true, true, false, false, false]);

  // The first test vector of RFC 6238 is for the second period of 30 seconds.
  const totp = new TOTP('GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ', 8);
  same('a code of the past', await totp.gen(30, Date.now() / 1e3 - 45), '94287082');
  same('verification', [await totp.verify('84755224', 1e12), await totp.verify('0', 1e12)], [true, false]);
}
