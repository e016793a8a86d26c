// Assertions about what a function throws or changes, and about methods.
'use strict';
const { checkError } = require('./errors.js');
const { inspect } = require('./inspect.js');
const { method } = require('./words.js');

/** @type {(error: any) => any} */
const described = (error) => (error instanceof Error ? String(error) : error && checkError.getConstructorName(error));

/**
 * A condition on a thrown value: whether it holds, its two phrases, and the expected and actual values.
 * @typedef {[boolean, string, string, any, any]} Condition
 */

/**
 * @param {any} thrown
 * @param {any} kind An error or its class.
 * @param {any} text A part of the message, or a pattern.
 * @returns {{ instance?: Condition, kind?: Condition, text?: Condition }}
 */
function conditionsOn(thrown, kind, text) {
  /** @type {ReturnType<typeof conditionsOn>} */
  const all = {};
  const instead = 'throw #{exp} but #{act} was thrown';
  if (kind instanceof Error)
    all.instance = [thrown === kind, `to ${instead}`, 'to not throw #{exp}', String(kind), String(thrown)];
  if (kind)
    all.kind = [
      checkError.compatibleConstructor(thrown, kind),
      `to ${instead}`,
      `to not ${instead}`,
      described(kind),
      described(thrown),
    ];
  if (text !== undefined && text !== null) {
    const relation = `${text instanceof RegExp ? 'matching' : 'including'} #{exp}`;
    const holds = checkError.compatibleMessage(thrown, text);
    all.text = [
      holds,
      `to throw error ${relation} but got #{act}`,
      `to throw error not ${relation}`,
      text,
      checkError.getMessage(thrown),
    ];
  }
  return all;
}

method('throw throws Throw', 2, (claim, first, second) => {
  const { subject, flags } = claim;
  const [kind, text] = typeof first === 'string' || first instanceof RegExp ? [null, first] : [first, second];
  claim.requires(subject).a('function');
  let thrown;
  try {
    subject();
  } catch (error) {
    thrown = error;
  }
  // `not.throw(TypeError)` allows other errors.
  if (!flags.negate || (kind === undefined && text === undefined)) {
    const what = kind instanceof Error ? '#{exp}' : kind ? described(kind) : 'an error';
    claim.that(
      thrown,
      `to throw ${what}`,
      'to not throw an error but #{act} was thrown',
      kind && String(kind),
      described(thrown),
    );
  }
  const conditions = thrown ? conditionsOn(thrown, kind, text) : {};
  // Only a condition that fails the assertion is a check. After `not`, a kind and a text fail it only together.
  let failing = Object.values(conditions).filter(([holds]) => holds === !!flags.negate);
  if (flags.negate && kind && text) failing = conditions.kind?.[0] && conditions.text?.[0] ? [conditions.kind] : [];
  for (const condition of failing) claim.that(...condition);
  flags.object = thrown;
});

method('respondTo respondsTo', 1, (claim, name) => {
  const { subject, flags } = claim;
  const owner = typeof subject === 'function' && !flags.itself ? subject.prototype : subject;
  claim.to(typeof owner[name] === 'function', `respond to ${inspect(name)}`);
});

for (const [verb, sign] of Object.entries({ change: 0, increase: 1, decrease: -1 })) {
  method(`${verb} ${verb}s`, 2, (claim, watched, name) => {
    const { subject, flags } = claim;
    claim.requires(subject).a('function');
    if (name) claim.requires(watched).property(name);
    else claim.requires(watched).a('function');
    const isGetter = name === undefined || name === null;
    const before = name ? watched[name] : watched();
    if (sign !== 0) claim.requires(before).a('number');
    subject();
    const after = isGetter ? watched() : watched[name];
    const what = isGetter ? before : `.${name}`;
    const delta = sign === 0 ? after !== before : sign * (after - before);
    // For `by`, under the names that plug-ins know.
    Object.assign(flags, {
      deltaMsgObj: what,
      initialDeltaValue: before,
      finalDeltaValue: after,
      deltaBehavior: verb,
      realDelta: delta,
    });
    claim.chain.assert(Number(delta) > 0, `expected ${what} to ${verb}`, `expected ${what} to not ${verb}`);
  });
}

method('by', 1, ({ chain, flags }, amount) => {
  const { deltaMsgObj: what, deltaBehavior: verb } = flags;
  const delta = verb === 'change' ? Math.abs(flags.finalDeltaValue - flags.initialDeltaValue) : flags.realDelta;
  chain.assert(
    delta === Math.abs(amount),
    `expected ${what} to ${verb} by ${amount}`,
    `expected ${what} to not ${verb} by ${amount}`,
  );
});
