// Generates JSON, breaks half of it, and returns the texts on which the two parsers differ.
let seed = 1;
const below = (count) => (seed = (seed * 48271) % 2147483647) % count;
const pick = (list) => list[below(list.length)];
const times = (count, make) => Array.from({ length: below(count) }, make);

const SPACES = ['', '', '', ' ', '\n\t', '\r'];
const PIECES = ['a', 'id', 'plain text of some length', 'é', '€', '😀', '\\n', '\\"', '\\\\', '\\/', '\\u00e9', '\\ud83d', '\\u0000', '\x7f', '\ud800'];
const KEYS = ['a', 'b', 'ab', 'ba', '', '0', '1', '-1', '4294967295', '__proto__', 'é', 'Ã©', '\\u0061', 'length'];
const NUMBERS = ['0', '-0', '-0.0', '1e3', '1E-400', '1e400', '2147483648', '-2147483648', '9007199254740993', '0.1', '1'.repeat(50)];
const NOISE = ['', '"', '\\', ',', ':', '[', ']', '{', '}', '0', '.', 'e', '-', '+', '\0', '\n', '\x1f', '\ufeff', 'u', 'null', '\v'];

const digits = () => String(below(10 ** (1 + below(9))));
const spaced = (text) => pick(SPACES) + text + pick(SPACES);

function generate(depth) {
  const kind = below(depth > 3 ? 4 : 7);
  if (kind === 0) return pick([...NUMBERS, 'true', 'false', 'null']);
  if (kind === 1) return `${pick(['', '-'])}${digits()}${pick(['', `.${digits()}`])}`;
  if (kind < 4) return `"${times(4, () => pick(PIECES)).join('')}"`;
  if (kind === 4) return `[${times(6, () => spaced(generate(depth + 1)))}]`;
  return `{${times(4, () => `${spaced(`"${pick(KEYS)}"`)}:${spaced(generate(depth + 1))}`)}}`;
}

function shown(value) {
  if (value === null || typeof value !== 'object') return Object.is(value, -0) ? '-0' : `${typeof value} ${value}`;
  // Objects that share a shape must not share a change.
  delete value.b;
  value.added = 1;
  return `${Object.getPrototypeOf(value).constructor.name}(${Object.entries(value).map(([key, inner]) => `${key}=${shown(inner)}`)})`;
}

function outcome(...given) {
  try {
    return shown(JSON.parse(...given));
  } catch (error) {
    return String(error);
  }
}

exports.default = (cases) => {
  const different = [];
  for (let left = cases; left > 0 && different.length < 5; left--) {
    const depth = below(50) === 0 ? 60 + below(10) : 0;
    let text = `${'['.repeat(depth)}[${generate(0)},${generate(0)}]${']'.repeat(depth)}`;
    const at = below(text.length + 1);
    if (below(2)) text = text.slice(0, at) + pick(NOISE) + (below(9) ? text.slice(at + below(2)) : '');
    if (outcome(text) !== outcome(text, (_, value) => value)) different.push(text);
  }
  return different;
};
