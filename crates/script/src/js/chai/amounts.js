// Assertions about numbers, dates, and lengths.
'use strict';
const { inspect } = require('./inspect.js');
const { kindOf } = require('./values.js');
const { method } = require('./words.js');

/** @typedef {InstanceType<typeof import('./words.js').Claim>} Claim */

/**
 * The length or the size of the subject, and which of them it is.
 * @param {Claim} claim
 * @returns {[any, string]}
 */
function extentOf(claim) {
  if (/^(map|set)$/.test(kindOf(claim.subject))) return [claim.subject.size, 'size'];
  claim.requires(claim.subject).property('length');
  return [claim.subject.length, 'length'];
}

/**
 * The amount that is compared with bounds: the subject, or its extent after the word `lengthOf`.
 * @param {Claim} claim
 * @param {any[]} bounds
 * @returns {[any, string | null]}
 */
function amountOf(claim, bounds) {
  const [amount, extent] = claim.flags.doLength ? extentOf(claim) : [claim.subject, null];
  const kind = extent ? 'number' : kindOf(amount);
  if (kind !== 'number' && kind !== 'date') throw claim.misuse(`expected ${inspect(amount)} to be a number or a date`);
  for (const bound of bounds) {
    if (kindOf(bound) !== kind) throw claim.misuse(`a ${kind} cannot be compared with ${inspect(bound)}`);
  }
  return [amount, extent];
}

/**
 * Names, the relation, its opposite, and the test.
 * @type {[string, string, string, (amount: any, bound: any) => boolean][]}
 */
const RELATIONS = [
  ['above gt greaterThan', 'above', 'at most', (amount, bound) => amount > bound],
  ['below lt lessThan', 'below', 'at least', (amount, bound) => amount < bound],
  ['least gte greaterThanOrEqual', 'at least', 'below', (amount, bound) => amount >= bound],
  ['most lte lessThanOrEqual', 'at most', 'above', (amount, bound) => amount <= bound],
];
for (const [names, relation, opposite, test] of RELATIONS) {
  method(names, 1, (claim, bound) => {
    const [amount, extent] = amountOf(claim, [bound]);
    const holds = test(amount, bound);
    if (!extent) return claim.that(holds, `to be ${relation} #{exp}`, `to be ${opposite} #{exp}`, bound);
    const negated = relation.startsWith('at ') ? `have a ${extent} ${opposite}` : `not have a ${extent} ${relation}`;
    claim.that(holds, `to have a ${extent} ${relation} #{exp} but got #{act}`, `to ${negated} #{exp}`, bound, amount);
  });
}

method('within', 2, (claim, from, to) => {
  const [amount, extent] = amountOf(claim, [from, to]);
  const range = [from, to].map((bound) => (kindOf(bound) === 'date' ? bound.toISOString() : bound)).join('..');
  claim.to(from <= amount && amount <= to, `${extent ? `have a ${extent}` : 'be'} within ${range}`);
});

method('length lengthOf', 1, (claim, wanted) => {
  const [amount, extent] = extentOf(claim);
  // Loosely, so that the text of a header can be the expected length.
  claim.that(
    amount == wanted,
    `to have a ${extent} of #{exp} but got #{act}`,
    `to not have a ${extent} of #{act}`,
    wanted,
    amount,
  );
}, { doLength: true });

method('closeTo approximately', 2, (claim, center, delta) => {
  claim.requires(claim.subject).a('number');
  if (typeof center !== 'number' || typeof delta !== 'number')
    throw claim.misuse('"closeTo" needs two numbers: a value and a tolerance');
  const phrase = `to be close to ${center} +/- ${delta}`;
  claim.that(Math.abs(claim.subject - center) <= delta, phrase, `not ${phrase}`);
});
