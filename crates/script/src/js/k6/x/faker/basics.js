// Fake numbers, strings, and text.
'use strict';
const { repeated, LOWER, UPPER } = require('./random.js');

/** @typedef {import('./random.js').Generators} Generators */
/** @typedef {InstanceType<typeof import('./random.js').Random>} Random */

const FLOAT32_MAX = 3.4e38;

/** @type {Generators} */
const numbers = {
  boolean: (random) => random.fraction() < 0.5,
  number: (random, min = -(2 ** 31), max = 2 ** 31 - 1) => random.integer(min, max),
  intRange: (random, min, max) => random.integer(min, max),
  uintRange: (random, min = 0, max = 2 ** 32 - 1) => random.integer(min, max),
  float32: (random) => Math.fround(random.float(0, FLOAT32_MAX)),
  float64: (random) => random.float(0, Number.MAX_VALUE),
  float32Range: (random, min, max) => Math.fround(random.float(min, max)),
  float64Range: (random, min, max) => random.float(min, max),
  randomInt: (random, all) => Number(random.pick(all)),
  randomUint: (random, all) => Number(random.pick(all)),
  shuffleInts: (random, all) => random.shuffled(all).map(Number),
};
for (const bits of [8, 16, 32, 64]) {
  numbers[`int${bits}`] = (random) => random.integer(-(2 ** (bits - 1)), 2 ** (bits - 1) - 1);
  numbers[`uint${bits}`] = (random) => random.integer(0, 2 ** bits - 1);
}
for (const bits of [8, 16, 32, 64, 128, 256]) numbers[`hexUint${bits}`] = (random) => `0x${random.hex(bits / 4)}`;

/** @param {unknown} pattern */
function required(pattern) {
  if (pattern === undefined) throw new TypeError('expected a pattern');
  return String(pattern);
}

/** @type {Generators} */
const strings = {
  digit: (random) => random.digits(1),
  digitN: (random, count) => random.digits(count),
  letter: (random) => random.pick(LOWER + UPPER),
  letterN: (random, count) => random.characters(LOWER + UPPER, count),
  lexify: (random, pattern) => required(pattern).replaceAll('?', () => random.pick(LOWER + UPPER)),
  // As in the extension, the result does not begin with a zero.
  numerify: (random, pattern) => required(pattern).replace(/#/g, (_, at) => String(random.integer(at === 0 ? 1 : 0, 9))),
  randomString: (random, all) => String(random.pick(all)),
  shuffleStrings: (random, all) => random.shuffled(all).map(String),
  uuid: (random) => `${random.hex(8)}-${random.hex(4)}-4${random.hex(3)}-${random.pick('89ab')}${random.hex(3)}-${random.hex(12)}`,
};

/** @param {Random} random */
function sentence(random, wordCount = 5) {
  const text = repeated(wordCount, () => random.word('lorem')).join(' ');
  return text && `${text[0].toUpperCase()}${text.slice(1)}.`;
}

/** @param {Random} random */
function paragraphs(random, count = 2, sentenceCount = 2, wordCount = 5, separator = '<br />') {
  const paragraph = () => repeated(sentenceCount, () => sentence(random, wordCount)).join(' ');
  return repeated(count, paragraph).join(separator);
}

/** @type {Generators} */
const word = {
  word: (random) => random.word('lorem'),
  noun: (random) => random.word('businessNoun'),
  sentence,
  paragraph: paragraphs,
  loremIpsumWord: (random) => random.word('lorem'),
  loremIpsumSentence: sentence,
  loremIpsumParagraph: paragraphs,
};

/** @type {Generators} */
const color = {
  hexColor: (random) => `#${random.hex(6).toUpperCase()}`,
  rgbColor: (random) => repeated(3, () => random.integer(0, 255)),
};

/** @type {Generators} */
const file = {
  fileExtension: (random) => random.word('fileExtension'),
  fileMimeType: (random) => random.word('mimeType'),
};

module.exports = { numbers, strings, word, color, file };
