// Words that only connect or set a flag, and assertions about a value as a whole.
'use strict';
const { inspect, display } = require('./inspect.js');
const { isObject, typeOf, kindOf, nameOf, withArticle } = require('./values.js');
const { property, method } = require('./words.js');

property('also and at be been but does has have is of same still that to which with', () => {});
for (const name of ['deep', 'itself', 'nested', 'ordered', 'own']) property(name, ({ flags }) => (flags[name] = true));
property('not', ({ flags }) => (flags.negate = true));
property('any', ({ flags }) => Object.assign(flags, { any: true, all: false }));
property('all', ({ flags }) => Object.assign(flags, { any: false, all: true }));

property('ok', (claim) => claim.that(claim.subject, 'to be truthy', 'to be falsy'));
for (const value of [true, false]) {
  property(`${value}`, (claim) =>
    claim.that(claim.subject === value, `to be ${value}`, `to be ${!value}`, value !== !!claim.flags.negate),
  );
}
for (const value of [null, undefined, NaN]) {
  property(`${value}`, (claim) => claim.that(Object.is(claim.subject, value), `to be ${value}`, `not to be ${value}`));
}
property('exist exists', (claim) => claim.to(claim.subject !== null && claim.subject !== undefined, 'exist'));
property('finite', (claim) => claim.to(Number.isFinite(claim.subject), 'be a finite number'));
property('extensible', (claim) => claim.to(Object.isExtensible(claim.subject), 'be extensible'));
property('sealed', (claim) => claim.to(Object.isSealed(claim.subject), 'be sealed'));
property('frozen', (claim) => claim.to(Object.isFrozen(claim.subject), 'be frozen'));
property('arguments Arguments', (claim) => {
  const type = typeOf(claim.subject);
  claim.that(type === 'Arguments', `to be arguments but got ${type}`, 'to not be arguments');
});

property('empty', (claim) => {
  const { subject } = claim;
  const kind = kindOf(subject);
  if (/^(function|weakmap|weakset)$/.test(kind) || (kind !== 'string' && !isObject(subject))) {
    throw claim.misuse(`"empty" needs a string or a collection that can be counted, found ${inspect(subject)}`);
  }
  const count = /^(map|set)$/.test(kind)
    ? subject.size
    : (/^(array|string)$/.test(kind) ? subject : Object.keys(subject)).length;
  claim.that(count === 0, 'to be empty', 'not to be empty');
});

method('a an', 1, (claim, type) => {
  const kind = type.toLowerCase();
  claim.that(kindOf(claim.subject) === kind, `to be ${withArticle(kind)}`, `not to be ${withArticle(kind)}`);
}, {});

method('instanceof instanceOf', 1, (claim, type) => {
  let holds;
  try {
    holds = claim.subject instanceof type;
  } catch (error) {
    throw error instanceof TypeError ? claim.misuse(`"instanceof" needs a class, found ${inspect(type)}`) : error;
  }
  claim.to(holds, `be an instance of ${nameOf(type) ?? 'an unnamed constructor'}`);
});

method('equal equals eq', 1, (claim, value) => {
  if (claim.flags.deep) claim.chain.eql(value);
  else claim.to(claim.subject === value, 'equal #{exp}', value, claim.subject, true);
});
method('eql eqls', 1, (claim, value) =>
  claim.to(claim.flags.eql(value, claim.subject), 'deeply equal #{exp}', value, claim.subject, true),
);

method('oneOf', 1, (claim, list) => {
  const { subject, flags } = claim;
  claim.requires(list).a('array');
  /** @type {(one: any) => boolean} */
  const fits = (one) => (flags.contains ? subject.indexOf(one) >= 0 : claim.same(subject, one));
  const phrase = `${flags.contains ? 'contain' : flags.deep ? 'deeply equal' : 'be'} one of #{exp}`;
  // Check names have no "not" after `deep`.
  claim.that(
    list.some(fits),
    `to ${phrase}`,
    `to ${flags.deep && !flags.contains ? '' : 'not '}${phrase}`,
    list,
    subject,
  );
});

method('match matches', 1, (claim, pattern) =>
  claim.that(pattern.exec(claim.subject), `to match ${pattern}`, `not to match ${pattern}`),
);

method('string', 1, (claim, part) => {
  claim.requires(claim.subject).a('string');
  claim.to(claim.subject.indexOf(part) >= 0, `contain ${inspect(part)}`);
});

method('satisfy satisfies', 1, (claim, test) => {
  const result = test(claim.subject);
  // Check names have no space after "not satisfy".
  claim.that(result, `to satisfy ${display(test)}`, `to not satisfy${display(test)}`, !claim.flags.negate, result);
});
