// Assertions about properties, keys, and members.
'use strict';
const { transferFlags } = require('./assertion.js');
const { AssertionError } = require('./errors.js');
const { inspect, compareByInspect } = require('./inspect.js');
const { isObject, typeOf, kindOf, keysOf, hasProperty, followPath } = require('./values.js');
const { expect, method } = require('./words.js');

/** @typedef {InstanceType<typeof import('./words.js').Claim>} Claim */

/** @type {import('./words.js').Judge} */
function judgeProperty(claim, name, ...wanted) {
  const { subject, flags } = claim;
  if (!(flags.nested ? ['string'] : ['string', 'number', 'symbol']).includes(typeof name)) {
    throw claim.misuse(`${inspect(name)} cannot be the ${flags.nested ? 'path' : 'name'} of a property`);
  }
  if (flags.nested && flags.own) throw claim.misuse('use either "nested" or "own"');
  if (subject === null || subject === undefined)
    throw claim.misuse(`expected an object with the property ${inspect(name)}, found ${subject}`);

  const { value, exists } = flags.nested
    ? followPath(subject, name)
    : { value: subject[name], exists: flags.own ? Object.hasOwn(subject, name) : hasProperty(subject, name) };
  const phrase = ['have', ...['deep', 'own', 'nested'].filter((word) => flags[word]), 'property', inspect(name)].join(
    ' ',
  );
  // `not.property(name, value)` also passes if the property has another value.
  if (wanted.length === 0 || !flags.negate) claim.to(exists, phrase);
  if (wanted.length > 0) {
    claim.that(
      exists && claim.same(wanted[0], value),
      `to ${phrase} of #{exp}, but got #{act}`,
      `to not ${phrase} of #{act}`,
      wanted[0],
      value,
    );
  }
  flags.object = value;
}
method('property', 2, judgeProperty);
method('ownProperty haveOwnProperty', 2, (claim, ...given) => {
  claim.flags.own = true;
  judgeProperty(claim, ...given);
});

method('ownPropertyDescriptor haveOwnPropertyDescriptor', 2, (claim, name, wanted) => {
  const { subject, flags } = claim;
  if (wanted && typeof wanted === 'string') flags.message = wanted;
  const found = Object.getOwnPropertyDescriptor(Object(subject), name);
  const what = `own property descriptor for ${inspect(name)}`;
  if (found && wanted && typeof wanted !== 'string') {
    const [start, match] = [`expected the ${what} on #{this} to`, `match ${inspect(wanted)}`];
    claim.chain.assert(
      flags.eql(wanted, found),
      `${start} ${match}, got ${inspect(found)}`,
      `${start} not ${match}`,
      wanted,
      found,
      true,
    );
  } else {
    claim.to(found, `have an ${what}`);
  }
  flags.object = found;
});

/**
 * Asserts each property of `part`. After `not`, one that differs is enough.
 * @param {Claim} claim
 * @param {any} part
 */
function includeProperties(claim, part) {
  if (!isObject(part))
    throw claim.misuse(
      `a value of type ${kindOf(claim.subject)} can only include the properties of an object, found ${inspect(part)}`,
    );
  const names = Object.keys(part);
  const failures = [];
  for (const name of names) {
    const one = expect(claim.subject);
    transferFlags(claim.chain, one);
    try {
      one.property(name, part[name]);
    } catch (error) {
      if (!claim.flags.negate || !(error instanceof AssertionError)) throw error;
      failures.push(error);
    }
  }
  if (failures.length > 0 && failures.length === names.length) throw failures[0];
}

method('include includes contain contains', 1, (claim, part) => {
  const { subject, flags } = claim;
  const kind = kindOf(subject);
  if (!/^(array|map|set|string|weakset)$/.test(kind)) return includeProperties(claim, part);
  let holds;
  if (kind === 'string' || (kind === 'array' && !flags.deep)) holds = subject.indexOf(part) >= 0;
  else if (!flags.deep) holds = kind === 'map' ? [...subject.values()].includes(part) : subject.has(part);
  else if (kind === 'weakset') throw claim.misuse('the members of a WeakSet cannot be compared deeply');
  else holds = [...subject.values()].some((member) => flags.eql(member, part));
  claim.to(holds, `${flags.deep ? 'deep ' : ''}include ${inspect(part)}`);
}, { contains: true });

method('keys key', -1, (claim, ...given) => {
  const { subject, flags } = claim;
  const isKeyed = /^(Map|Set)$/.test(typeOf(subject));
  const found = isKeyed ? [...subject.keys()] : keysOf(subject);
  const first = typeOf(given[0]);
  let wanted = first === 'Array' ? given[0] : given;
  if (!isKeyed) {
    if (given.length > 1 && /^(Array|Object)$/.test(first))
      throw claim.misuse('"keys" takes one array, one object, or several strings');
    if (first === 'Object') wanted = Object.keys(given[0]);
    wanted = wanted.map((/** @type {any} */ key) => (typeof key === 'symbol' ? key : String(key)));
  }
  if (wanted.length === 0) throw claim.misuse('"keys" needs at least one key');

  /** @type {(key: any) => boolean} */
  const isFound = (key) => found.some((known) => claim.same(key, known));
  const holds = flags.any
    ? wanted.some(isFound)
    : wanted.every(isFound) && (flags.contains || wanted.length === found.length);
  const names = wanted.map((/** @type {any} */ key) => inspect(key));
  const list =
    names.length === 1
      ? `key ${names[0]}`
      : `keys ${names.slice(0, -1).join(', ')}, ${flags.any ? 'or' : 'and'} ${names.at(-1)}`;
  const verb = `${isKeyed && flags.deep ? 'deeply ' : ''}${flags.contains ? 'contain' : 'have'}`;
  claim.to(holds, `${verb} ${list}`, [...wanted].sort(compareByInspect), found.sort(compareByInspect), true);
});

method('members', 1, (claim, wanted) => {
  const { subject, flags } = claim;
  claim.requires(subject).an('array');
  claim.requires(wanted).an('array');
  const unmatched = [...subject];
  /** @type {(member: any, at: number) => boolean} */
  const isFound = (member, at) => {
    if (flags.ordered) return claim.same(member, subject[at]);
    const match = unmatched.findIndex((known) => claim.same(member, known));
    // Duplicates count, except in a subset.
    if (match >= 0 && !flags.contains) unmatched.splice(match, 1);
    return match >= 0;
  };
  const holds = (flags.contains || wanted.length === subject.length) && wanted.every(isFound);
  const phrase = flags.contains
    ? `be ${flags.ordered ? 'an ordered' : 'a'} superset of`
    : `have the same ${flags.ordered ? 'ordered ' : ''}members as`;
  claim.to(holds, `${phrase} #{exp}`, wanted, subject, true);
});
