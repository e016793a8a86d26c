// Generates values, and returns those on which our short cuts differ from the general code of QuickJS.
let seed = __VU;
const below = (count) => (seed = (seed * 48271) % 2147483647) % count;
const pick = (list) => list[below(list.length)];
const times = (count, make) => Array.from({ length: below(count) }, make);

const TEXTS = ['', 'a', 'plain text of some length', 'é', '€', '😀', '\n', '"', '\\', '\0', '\x7f', '\ud800'];
const KEYS = ['a', 'b', 'id', 'name', 'length', '', 'é', '€', '"', '-1', '4294967295'];
const RARE_KEYS = ['0', '7', '3000000000', 'toJSON'];
const SCALARS = [0, -0, -7, 2147483647, -2147483648, 1.5, 1e21, 1e-7, NaN, -Infinity, true, false, null, undefined];
const RARE = [
  () => 1n,
  () => Symbol('s'),
  () => () => 'called',
  () => new Date(0),
  () => Object('boxed'),
  () => new Map([[1, 2]]),
  () => new Uint8Array(2),
  () => new Proxy({ a: 1 }, {}),
  () => 'x'.repeat(9_000) + 'y'.repeat(9_000),
  () => 'x'.repeat(300_000),
];
const CHANGES = [
  (value) => delete value[pick([...KEYS, 0])],
  (value) => Reflect.set(value, pick(KEYS), 9),
  (value) => Reflect.set(value, Symbol('key'), 9),
  (value) => Reflect.set(value, 'itself', value),
  (value) => Reflect.defineProperty(value, 'a', { enumerable: false }),
  (value) => Reflect.defineProperty(value, 'b', { enumerable: true, get: () => 'got' }),
  (value) => Reflect.setPrototypeOf(value, pick([null, { inherited: 1 }, { toJSON: () => 'own' }, new Proxy({}, { get: () => () => 1 })])),
  (value) => Object.freeze(value),
];

const key = () => pick(below(30) ? KEYS : RARE_KEYS);
const different = [];

const described = (value) =>
  JSON.stringify(Reflect.ownKeys(value).map((name) => [String(name), { ...Object.getOwnPropertyDescriptor(value, name), value: 0 }]), null, 1);

/** An object from a literal, which must equal one that is defined key by key. */
function literal(keys, values) {
  const members = keys.map((name, at) => `${JSON.stringify(name)}: values[${at}]`);
  const made = new Function('values', `return { ${members} }`)(values);
  const expected = Object.fromEntries(keys.map((name, at) => [name, values[at]]));
  if (described(made) !== described(expected) || !keys.every((name) => Object.is(made[name], expected[name]))) different.push(`literal ${keys}`);
  return made;
}

function generate(depth) {
  const kind = below(depth > 3 ? 2 : 5);
  if (below(60) === 0) return pick(RARE)();
  if (kind === 0) return pick(SCALARS);
  if (kind === 1) return times(3, () => pick(TEXTS)).join('');
  const values = times(below(40) ? 5 : 20, () => generate(depth + 1));
  const value = kind === 2 ? values : literal(values.map(key), values);
  if (below(8) === 0) pick(CHANGES)(value);
  const keys = Object.keys(value);
  if (keys.join('|') !== Object.entries(value).map(([name]) => name).join('|')) different.push(`keys ${keys}`);
  return value;
}

function outcome(...given) {
  try {
    return JSON.stringify(...given);
  } catch (error) {
    return String(error);
  }
}

exports.default = (cases) => {
  for (let left = cases; left > 0 && different.length < 5; left--) {
    let value = generate(0);
    for (let depth = below(50) ? 0 : 28 + below(8); depth > 0; depth--) value = [value];
    const expected = outcome(value, (_, inner) => inner);
    if (outcome(value) !== expected) different.push(`stringify ${expected}`.slice(0, 200));
    const closure = (first, second) => first + second;
    if (`${closure.name} ${closure.length} ${Object.keys(closure)}` !== 'closure 2 ') different.push('closure');
    pick(CHANGES)(closure);
  }
  return different;
};
