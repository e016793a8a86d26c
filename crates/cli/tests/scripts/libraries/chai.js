import builtIn from 'https://jslib.k6.io/k6chaijs/4.5.0.1/index.js';
import { chooser, comparison, load } from './compare.js';

export { options } from './compare.js';

const theirs = load(open('../../../../../.ci/node/node_modules/chai/chai.js'));
let ours;
builtIn.use((chai) => (ours = chai));

// k6chaijs makes a check of each call of `assert()`, and names it after the template and the values.
let calls;
for (const { Assertion, AssertionError, util } of [ours, theirs]) {
  Assertion.prototype.assert = function (...given) {
    const passed = !!util.test(this, given);
    const template = given[util.flag(this, 'negate') ? 2 : 1];
    const values = [given[3], util.getActual(this, given)].map((value) => util.objDisplay(value));
    calls.push([passed, template, util.getMessage(this, given), ...values, util.getOperator(this, given), given[5] !== false]);
    if (!passed) throw new AssertionError('failed');
  };
}

// The checks of `work`, and its result. Errors for wrong use have other words here, so only their kind counts.
function outcome(chai, work) {
  calls = [];
  try {
    const result = work(chai);
    return { calls, result: theirs.util.inspect(result instanceof chai.Assertion ? result._obj : result) };
  } catch (error) {
    return { calls, thrown: error instanceof chai.AssertionError ? 'AssertionError' : 'another error' };
  }
}

class Point {
  x = 1;
  move() {}
}
const SYMBOL = Symbol('s');
const ERROR = new TypeError('bad luck');
const KEYS = ['a', 'b', 'x', 'length', 'move', 'content-type', "it's", 'a_rather_long_name_of_a_property'];
const throwing = (error) => () => {
  throw error;
};
const ODD = [
  -0, NaN, Infinity, 0.1 + 0.2, 10n ** 45n, 5n, SYMBOL, new Date(0), new Date(1e12), new Date(NaN), /a+/i, /bad/, ERROR,
  Object.assign(new RangeError('a message that is longer than the limit'), { code: 7 }), Error, TypeError, Array, Point, new Point(),
  Object.freeze({ a: 1 }), Object.seal([1]), Object.preventExtensions({}), new Uint8Array([1, 2]), new ArrayBuffer(2), new WeakSet(),
  Promise.resolve(), (function () { return arguments; })(1, 2), { [SYMBOL]: 1 }, Object.assign([1], { b: 2 }), Object.create({ a: 1 }),
  new Number(1), new String('a'), () => true, function named() {}, throwing(ERROR), throwing(new Error('')), throwing('bad'),
];

// The original shows a Map of one entry as empty.
const mapOf = (entries) => new Map(entries.length > 0 ? [...entries, ['z', 1]] : []);

function valueOf(random, depth = 2) {
  const { pick, below, several } = random;
  const inner = () => valueOf(random, depth - 1);
  const entries = () => several(4, () => [pick(...KEYS), inner()]);
  const simple = [() => below(4), () => below(4), () => pick('', 'a', 'b', 'bad', 'a\n\'"\\é\u200f', 'long text '.repeat(below(7))), () => pick(null, undefined, true, false), () => pick(...ODD)];
  const composite = [() => several(pick(3, 3, 20), inner), () => Object.fromEntries(entries()), () => pick(new Set(entries().flat()), mapOf(entries()))];
  return pick(...simple, ...(depth > 0 ? [...composite, ...composite.slice(0, 2)] : []))();
}

const isPlain = (value) => value?.constructor === Object && Object.getPrototypeOf(value) === Object.prototype;
const copyOf = (value) => {
  if (value instanceof Set || value instanceof Map) return new value.constructor([...value].reverse());
  return Array.isArray(value) ? value.map(copyOf) : isPlain(value) ? Object.fromEntries(Object.entries(value).map(([key, one]) => [key, copyOf(one)])) : value;
};

// A subject and arguments that suit a word, so that it passes about as often as it fails.
function argumentsFor(word, random) {
  const { pick, below, several } = random;
  const any = () => valueOf(random);
  const where = (test) => {
    for (;;) {
      const value = any();
      if (test(value)) return value;
    }
  };
  const amount = () => pick(below(4), below(4), below(4), new Date(below(3)), 'a');
  const counted = () => where((value) => value?.length !== undefined || value?.size !== undefined);
  const object = () => where(isPlain);
  const near = (value) => pick(value, copyOf(value), any());
  const kinds = [
    [/change|crease/i, () => {
      const state = { a: 1 };
      const step = pick(0, 1, 2, -1, -2);
      const watched = pick([state, 'a'], [state, 'a'], [() => state.a], [state, 'b']);
      return [() => (state.a += step), ...watched, ...(/By$/.test(word) ? [pick(1, 2)] : [])];
    }],
    [/throw/i, () => [pick(...ODD.slice(-5), 1), ...pick([], [pick(Error, TypeError, RangeError, ERROR, 'bad', /good/)], [pick(TypeError, RangeError, ERROR, null), pick('luck', /^bad/, 'good')])]],
    [/descriptor/i, () => [{ a: 1 }, pick('a', 'b'), ...pick([], [{ value: below(2), writable: true, enumerable: true, configurable: true }])]],
    [/property/i, () => {
      const subject = pick(object(), object(), { a: { b: [below(2), { 'c.d': 1 }] } }, any());
      const key = pick(...Object.keys(subject ?? {}), 'a', pick('toString', 'a.b[0]', 'a.b[1].c\\.d', 'a.c.d', 0, SYMBOL, null));
      return [subject, key, ...(/Val$/.test(word) || (!/Property$/.test(word) && below(2)) ? [near(subject?.[key])] : [])];
    }],
    [/keys?$/i, () => {
      const subject = where((value) => isPlain(value) || value instanceof Map || value instanceof Set);
      const keys = isPlain(subject) ? Object.keys(subject) : [...subject.keys()];
      return [subject, pick(keys, keys.slice(1), [...keys, 'z'], ['y', 'z'], keys[0], copyOf(subject))];
    }],
    [/members/i, () => {
      const list = several(3, () => pick(1, 2, { a: 1 }));
      return [list, pick(list, copyOf(list), [...list].reverse(), list.slice(1), [...list, 1], any())];
    }],
    [/include|contain/i, () => {
      const subject = pick(counted(), object(), object(), any());
      const parts = isPlain(subject) ? [Object.fromEntries(Object.entries(subject).slice(0, 2)), { a: 1, b: 2 }] : subject?.[Symbol.iterator] ? [...subject] : [];
      return [subject, near(pick(...parts, 1))];
    }],
    [/oneOf/, () => {
      const subject = any();
      return [subject, [1, 'a', near(subject)]];
    }],
    [/^length/, () => [pick(counted(), counted(), any()), pick(0, 1, 2, '1')]],
    [/within|closeTo|approx/, () => [pick(amount(), amount(), pick('ab', [1], new Set([1, 2]), null)), amount(), amount()]],
    [/above|below|least|most|than|^[gl]te?$/i, () => [pick(amount(), amount(), pick('ab', [1], new Set([1, 2]), null)), amount()]],
    [/operator/, () => [below(2), pick('==', '===', '!=', '!==', '<', '<=', '>', '>=', '~'), pick(0, 1, '1')]],
    [/^an?$|typeOf/i, () => [any(), pick('Array', 'object', 'number', 'string', 'undefined', 'error')]],
    [/instanceOf/i, () => [any(), pick(Array, Object, Error, 1)]],
    [/match/i, () => [pick('a', 'bad', 1, null), pick(/a/, /^\d/)]],
    [/^string$/, () => [pick('a', 'bad', 1), pick('a', 'd')]],
    [/respond/, () => [pick(Point, new Point(), Array), pick('move', 'from', 'x')]],
    [/satisf/, () => [below(2), (value) => value]],
    [/eq/i, () => {
      const subject = any();
      return [subject, near(subject)];
    }],
    [/./, () => [pick(any(), any(), pick(...ODD), pick(true, false, null, undefined, NaN, [], ODD.find((value) => value?.toString() === '[object Arguments]')))]],
  ];
  return kinds.find(([pattern]) => pattern.test(word))[1]();
}

// Compares generated uses of a word until it has both passed and failed, and at least `least` times.
function exercise(same, word, least, use) {
  const ends = new Set();
  for (let seed = 1; seed <= least || (ends.size < 2 && seed < 2000); seed++) {
    const [own, original] = [ours, theirs].map((chai) => {
      const random = chooser(Math.imul(seed, 0x9e3779b1) + word.length * 7919 + word.charCodeAt(word.length >> 1));
      const given = argumentsFor(word, random);
      return outcome(chai, () => use(chai, given, random));
    });
    same(`${word}, seed ${seed}`, own, original);
    ends.add('thrown' in original);
  }
  same(`${word} passes and fails`, ends.size, 2);
}

const ROUNDS = Number(__ENV.ROUNDS ?? 12);
const FLAGS = ['not', 'deep', 'nested', 'own', 'ordered', 'any', 'all', 'itself'];
const CONNECTING = 'to be been is and has have with that which at of same but does still also'.split(' ');
const namesOf = (object) => Object.getOwnPropertyNames(object).filter((name) => !['arguments', 'caller', 'prototype'].includes(name) || typeof object !== 'function');

const TABLE = [
  ...[...CONNECTING, ...FLAGS].map((word) => ({ expect }) => expect(1)[word].equal(1)),
  ({ expect }) => expect({ a: [1, 2] }, 'body').to.have.property('a').that.is.an('array').with.lengthOf(2),
  ({ expect }) => expect('abc').to.have.a.lengthOf.at.least(4, 'name'),
  ({ expect }) => expect('abc').to.be.a.string('b'),
  ({ expect }) => expect({ a: 1, b: 2 }).to.have.keys('a', 'b'),
  ({ expect }) => expect({ a: 1, b: 2 }).to.have.keys(['a'], 'b'),
  ({ expect }) => expect({ a: { b: 1 } }).to.nested.include({ 'a.b': 1 }),
  ({ expect }) => expect([1]).to.include.call(expect([2]), 2),
  ({ expect }) => expect(throwing(ERROR)).to.throw(TypeError).with.property('message', 'bad luck'),
  ({ expect }) => expect(1).to.be.tru,
  ({ expect }) => expect(1).to.equal.one,
  ({ expect }) => expect([1]).to.have.a.length(1),
  ({ expect }) => expect([1]).to.equal.length,
  ({ expect }) => expect(1).then,
  ({ expect }) => expect.fail('why'),
  ({ assert }) => assert.fail(1, 2, 'why'),
  ({ assert }) => assert(1, 'holds'),
  ({ assert }) => assert('', 'fails'),
  ({ assert }) => assert.ifError(null),
  ({ assert }) => assert.ifError(ERROR),
  ({ expect }) => {
    const [a, b] = [{}, {}];
    [a.self, b.self] = [a, b];
    return expect(a).to.eql(b);
  },
  ...['equal', 'exist', 'throw', 'Throw'].flatMap((name) => [1, throwing(ERROR)].flatMap((value) => [(chai) => chai.should()[name](value), (chai) => chai.Should().not[name](value)])),
  (chai) => chai.should().fail(),
  (chai) => chai.should() && (5).should.be.above(4).and.not.equal(5),
  (chai) => chai.should() && Object.assign({}, { should: 1 }),
  ({ AssertionError }) => {
    const error = new AssertionError('why', { actual: 1 });
    return [error instanceof Error, String(error), Object.entries(error.toJSON(false)).sort().join(), new AssertionError().message];
  },
  ...[['truncateThreshold', 0], ['truncateThreshold', 12], ['deepEqual', () => true], ['useProxy', false]].map(([name, value]) => ({ config, expect }) => {
    const before = config[name];
    config[name] = value;
    try {
      return expect({ list: Array(30).fill('x') }).to.not.eql(['long text '.repeat(9)]).unknown;
    } finally {
      config[name] = before;
    }
  }),
  ...['a.b[1]', 'a.c.d', 'a', '[0]', 'a\\.b', 'a.b.length'].flatMap((path) => ['parent', 'name', 'value', 'exists'].map((part) => ({ util }) => util.getPathInfo({ a: { b: [1, 2] }, 'a.b': 3 }, path)[part])),
  ({ util }) => util.eql([1], ['1'], { comparator: (a, b) => (Array.isArray(a) ? null : a == b) }),
  ({ util }) => [util.isNaN(NaN), util.isProxyEnabled(), util.hasProperty('a', 'length'), util.getName(Point), util.compareByInspect(2, 1)],
  ({ util }) => [util.getOwnEnumerableProperties({ a: 1, [SYMBOL]: 2 }), util.getOwnEnumerablePropertySymbols({ a: 1 })],
  ({ util: { checkError } }) => [checkError.compatibleInstance(ERROR, ERROR), checkError.getConstructorName(ERROR), checkError.getMessage('x')],
  ({ util, expect }) => util.expectTypes(expect([]), ['Array', 'string']),
  ({ util, expect }) => util.expectTypes(expect(1), ['Array', 'string']),
];

// Uses each way to extend chai.
function plugin({ Assertion }, util) {
  const judge = (chain, holds, words) => chain.assert(holds, `expected #{this} to ${words}`, `expected #{this} not to ${words}`);
  const unlessPoint = (words) => (previous) => function (...given) {
    return this._obj instanceof Point ? judge(this, true, words) : previous.apply(this, given);
  };
  Assertion.addProperty('even', function () {
    judge(this, this._obj % 2 === 0, 'be even');
  });
  util.addMethod(Assertion.prototype, 'status', function (code) {
    const inner = new Assertion(this._obj.status);
    util.transferFlags(this, inner, false);
    inner.equal(code);
  });
  Assertion.addChainableMethod('double', function (value) {
    judge(this, this._obj === value, 'be the double');
  }, function () {
    this._obj *= 2;
  });
  Assertion.overwriteProperty('empty', unlessPoint('be a point'));
  Assertion.overwriteMethod('above', unlessPoint('be high'));
  Assertion.overwriteMethod('novel', unlessPoint('be new'));
  Assertion.overwriteChainableMethod('include', unlessPoint('have all'), (previous) => previous);
}
const EXTENDED = [
  ({ expect }) => expect(2).to.be.even.and.not.even,
  ({ expect }) => expect({ status: 200 }, 'response').to.have.status(200).but.not.status(200),
  ({ expect }) => expect(2).double(4).and.double.equal(8),
  ({ expect }) => expect(new Point()).to.be.empty.and.above(1).and.include(1).and.novel(),
  ({ expect }) => expect([]).to.be.empty.and.lengthOf.above(1),
  ({ expect }) => expect([1, 2]).to.include(1).and.include.members([2]),
  ({ expect }) => expect(1).novel(),
];

export default function () {
  comparison('members', (same) => {
    const parts = [(chai) => chai, (chai) => chai.util, (chai) => chai.util.checkError, (chai) => chai.Assertion, (chai) => chai.Assertion.prototype, (chai) => chai.AssertionError.prototype, (chai) => chai.assert, (chai) => chai.expect, (chai) => chai.should(), (chai) => chai.should().not];
    const kindOf = (object, name) => {
      const found = Object.getOwnPropertyDescriptor(object, name);
      return found && (found.get ? 'getter' : typeof found.value);
    };
    for (const part of parts) {
      for (const name of namesOf(part(theirs))) same(`${part}: ${name}`, kindOf(part(ours), name), kindOf(part(theirs), name));
    }
    for (const name of Object.keys(theirs)) same(`k6chaijs: ${name}`, typeof builtIn[name], typeof theirs[name]);
    same('settings', [ours.version, ours.config], [theirs.version, theirs.config]);
    delete Object.prototype.should;
  });

  comparison('values', (same) => {
    const random = chooser(1);
    for (let round = 0; round < 50 * ROUNDS; round++) {
      const value = ODD[round] ?? valueOf(random, 3);
      const other = random.pick(copyOf(value), valueOf(random));
      const [own, original] = [ours, theirs].map(({ util }) => [util.inspect(value), util.objDisplay(value), util.type(value), outcome(theirs, () => util.eql(value, other))]);
      same(`round ${round}`, own, original);
    }
  });

  comparison('expect', (same) => {
    const other = ['constructor', 'assert', '_obj', '__methods', 'by', ...CONNECTING, ...FLAGS];
    for (const word of namesOf(theirs.Assertion.prototype).filter((name) => !other.includes(name))) {
      const isCalled = typeof Object.getOwnPropertyDescriptor(theirs.Assertion.prototype, word).value === 'function' || word in theirs.Assertion.prototype.__methods;
      exercise(same, word, 2 * ROUNDS, ({ expect }, [subject, ...given], { pick, below, several }) => {
        const words = [...several(1, () => 'not'), ...several(2, () => pick('deep', 'deep', 'include', 'lengthOf', ...FLAGS.slice(2)))];
        const chain = words.reduce((chain, word) => chain[word], expect(subject, pick(undefined, 'name')).to).be;
        const result = isCalled ? chain[word](...given) : chain[word];
        return /change|crease/.test(word) && below(2) ? result.by(pick(1, 2)) : result;
      });
    }
  });

  comparison('assert', (same) => {
    for (const name of Object.keys(theirs.assert).filter((name) => name !== 'fail')) {
      exercise(same, name, ROUNDS, ({ assert }, given, { below }) => {
        const hasMessage = given.length === theirs.assert[name].length - 1 && below(2);
        const result = assert[name](...given, ...(hasMessage ? ['name'] : []));
        // No other function has a documented result.
        return /^throws?$/i.test(name) && result;
      });
    }
  });

  comparison('table', (same) => {
    for (const work of TABLE) same(work, outcome(ours, work), outcome(theirs, work));
    delete Object.prototype.should;
  });

  comparison('plug-ins', (same) => {
    for (const chai of [ours, theirs]) chai.use(plugin).use(plugin);
    for (const work of EXTENDED) same(work, outcome(ours, work), outcome(theirs, work));
  });
}
