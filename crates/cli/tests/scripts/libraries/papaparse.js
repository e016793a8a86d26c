import ours from 'https://jslib.k6.io/papaparse/5.1.1/index.js';
import { chooser, comparison, json, load } from './compare.js';

export { options } from './compare.js';

const theirs = load(open('../../../../../.ci/node/node_modules/papaparse/papaparse.js'));
const ROUNDS = Number(__ENV.ROUNDS ?? 500);
// The original warns of each duplicate header.
console.warn = () => {};

// Errors for wrong use have other words here.
function outcome(papa, work) {
  try {
    return work(papa);
  } catch (error) {
    return { isError: error instanceof Error };
  }
}

function both(same, what, work) {
  same(what, outcome(ours, work), outcome(theirs, work));
}

const CELLS = ['', ' ', 'a', 'b', 'a_1', 'é😀', ' x ', '1', '-2.5e3', ' 3 ', '.5', '0x1', '9007199254740992', 'true', 'FALSE', 'True', '2020-01-02T03:04:05Z', '2020-01-02', '=1', '#x', "it's"];

// A text with a few flaws, and options that suit it.
function sampleOf({ pick, below, several }) {
  const maybe = (name, ...values) => (below(3) === 0 ? { [name]: pick(...values) } : {});
  const [delimiter, newline, quote] = [pick(',', ',', ';', '\t', '|', '::', '→'), pick('\n', '\n', '\r\n', '\r'), pick('"', '"', '"', "'")];
  const escape = pick(quote, quote, quote, '\\');
  const quoted = () => quote + several(3, () => pick('a', ' ', delimiter, newline, '\n', escape + quote)).join('') + quote;
  const flawed = () => pick(`${quoted()} `, `${quoted()}x`, `${quote}open`, `a${quote}b`, `${quote}a${quote}b${quote}`, ` ${quoted()}`);
  const cell = () => (below(25) === 0 ? flawed() : below(4) === 0 ? quoted() : pick(...CELLS));
  const width = 1 + below(4);
  const row = () => Array.from({ length: below(6) === 0 ? below(5) : width }, cell).join(delimiter);
  const config = {
    ...(quote === '"' ? {} : { quoteChar: quote }),
    ...(escape === quote ? {} : { escapeChar: escape }),
    ...(below(2) ? { delimiter } : maybe('delimitersToGuess', ['::', ','], ['→'])),
    ...maybe('newline', newline),
    ...maybe('header', true),
    ...maybe('skipEmptyLines', true, 'greedy'),
    ...maybe('comments', '#', true),
    ...maybe('dynamicTyping', true, true, { a: true, 1: true }, (column) => column !== 0),
    ...maybe('transform', (text, column) => (column === 'a' ? `<${text}>` : text.trim())),
    ...maybe('transformHeader', (name, at) => (at === 0 ? name.toUpperCase() : name)),
  };
  const rows = several(pick(4, 14), row);
  // The original neither renames nor transforms a header in the usual way if lines before it are skipped.
  if (config.header && config.skipEmptyLines) rows.unshift(['a', ...several(width - 1, () => pick('a', 'b', 'c'))].join(delimiter));
  return [pick('', '', '\ufeff') + rows.join(newline) + pick('', newline), config];
}

// Cells contain other delimiters, as with decimal commas.
function mixedOf({ pick, several }) {
  const row = () => `${several(6, () => `x${pick(',', ';', '\t', '|')}`).join('')}y`;
  return [several(4, row).join('\n') + pick('', '\n'), { skipEmptyLines: pick(true, false) }];
}

// All that the callbacks of a parse get, and its result.
function traced(papa, text, config, callback, act = () => {}) {
  const seen = [];
  const note = (results, handle) => {
    seen.push(json(results));
    act(handle, seen.length);
  };
  const result = papa.parse(text, { ...config, [callback]: note, complete: (results) => seen.push(`complete ${json(results)}`) });
  return [seen, result];
}

const LINES = 'a,b\n1,"2"\n3,4\n5,6';
const LONG = Array.from({ length: 1500 }, (_, at) => `${at},"😀\r\n${'x'.repeat(at === 700 ? 40000 : at % 9)}",é`).join('\r\n');
const PARSED = [
  (papa) => papa.parse(''),
  (papa) => papa.parse('', { header: true }),
  (papa) => papa.parse(LONG),
  (papa) => papa.parse(`\ud800,a\r\n${LONG}`).data.slice(1),
  (papa) => papa.parse(`${LONG}\r\n"a"b,c`).errors,
  (papa) => papa.parse(`${'#comment\n'.repeat(4000)}a,b\n#last`, { comments: '#' }),
  (papa) => papa.parse('a,a,a_1,a\n1,2,3,4', { header: true }),
  (papa) => papa.parse(LINES, { fastMode: true }),
  (papa) => papa.parse(LINES, { quoteChar: '' }),
  (papa) => papa.parse(LINES, { worker: true }),
  (papa) => papa.parse(LINES, { delimiter: (text) => text[2] }),
  (papa) => papa.parse(LINES, { delimiter: '"', newline: 'x' }),
  (papa) => papa.parse(LINES, { skipFirstNLines: 1, header: true }),
  (papa) => papa.parse(LINES, { beforeFirstChunk: (text) => text.slice(4) }),
  (papa) => papa.parse(LINES, { comments: ',' }),
  (papa) => papa.parse(LINES, { download: true }),
  (papa) => papa.parse(5),
  ...[1, 2, 3, 4, 5].flatMap((preview) => [true, false].map((header) => (papa) => papa.parse(LINES, { preview, header }))),
  (papa) => traced(papa, LINES, {}, 'unused'),
  (papa) => traced(papa, LINES, { header: true }, 'chunk'),
  ...[1, 6, 10, 17, 99].map((chunkSize) => (papa) => traced(papa, LINES, { chunkSize, header: true, delimiter: ',' }, 'chunk')),
  (papa) => traced(papa, LINES, {}, 'step', (handle, count) => count === 2 && handle.abort()),
  (papa) => traced(papa, LINES, { preview: 2, header: true }, 'step')[0].filter((seen) => seen.startsWith('{')).map((seen) => JSON.parse(seen).data),
  (papa) => {
    const seen = [];
    let paused;
    const step = ({ data }, handle) => seen.push(data) === 2 && (paused = handle).pause();
    papa.parse(LINES, { step, complete: () => seen.push('complete') });
    seen.push(paused.paused(), paused.aborted());
    paused.resume();
    return seen;
  },
];

function tableOf({ pick, below, several }) {
  const maybe = (name, ...values) => (below(4) === 0 ? { [name]: pick(...values) } : {});
  const cell = () => pick(pick(...CELLS), pick('', 'a,b', 'a;b', 'a::b', 'say "hi"', 'a\nb', '\r', '\ufeff', '@x', 0, 1.5, true, null, undefined, new Date(0), [1, 2]));
  const arrays = () => several(4, () => several(3, cell));
  // The first object decides the columns, so it needs one.
  const objects = () => several(4, (at) => Object.fromEntries([...(at === 0 ? [['a', 1]] : []), ...several(3, () => [pick('a', 'b', 'c d', 'e,f'), cell() ?? null])]));
  const fields = ['a', 'b'];
  const input = pick(arrays, arrays, objects, objects, () => ({ fields, data: pick(arrays, objects)() }), () => ({ data: objects(), meta: { fields } }), () => JSON.stringify(objects()))();
  return [input, {
    ...maybe('quotes', true, [true, false], (value, column) => column === 1 || value === 'a'),
    ...maybe('quoteChar', "'"),
    ...maybe('escapeChar', '\\'),
    ...maybe('delimiter', ';', '::', '\t', '"'),
    ...maybe('newline', '\n', '|'),
    ...maybe('header', false),
    ...maybe('skipEmptyLines', true, 'greedy'),
    ...maybe('columns', ['b', 'a']),
    ...maybe('escapeFormulae', true, /^a/),
  }];
}

const UNPARSED = [[[]], [{ fields: ['a'], data: [] }], [{ fields: ['a', 'b'], data: [1, 2] }], [{ data: '[[1]]', fields: '["a"]' }], [{}], [5], [[1]], [[{ a: 1 }], { columns: [] }], [[{ a: 1 }], { columns: 'a' }]];

export default function () {
  comparison('members', (same) => {
    for (const [name, value] of Object.entries(theirs)) {
      if (typeof value !== 'function') same(name, ours[name], value);
      else if (name.endsWith('parse')) same(name, typeof ours[name], 'function');
      else same(name, outcome(ours, () => new ours[name]({})), { isError: true });
    }
  });
  comparison('errors name what is not available', (same) => {
    for (const [work, words] of [[() => new ours.Parser({}), 'Papa.Parser is not available'], [() => ours.parse('a', { download: true }), 'cannot download']]) {
      let message = '';
      try {
        work();
      } catch (error) {
        message = error.message;
      }
      same(message, message.includes(words), true);
    }
  });
  comparison('table of parse', (same) => PARSED.forEach((work, at) => both(same, `${at}: ${work}`, work)));
  comparison('table of unparse', (same) => UNPARSED.forEach((given) => both(same, json(given), (papa) => papa.unparse(...given))));

  const generated = (name, seed, make, use) =>
    comparison(name, (same) => {
      const random = chooser(seed);
      for (let round = 0; round < ROUNDS; round++) {
        const [input, config] = make(random);
        both(same, json([input, config]), (papa) => use(papa, input, { ...config }));
      }
    });
  generated('parse', 1, sampleOf, (papa, text, config) => papa.parse(text, config));
  generated('step', 2, sampleOf, (papa, text, config) => traced(papa, text, config, 'step'));
  generated('delimiter', 4, mixedOf, (papa, text, config) => papa.parse(text, config));
  generated('unparse', 3, tableOf, (papa, input, config) => papa.unparse(input, config));
}
