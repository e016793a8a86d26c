// Fake prices, cards, and accounts.
'use strict';

/** @typedef {import('./random.js').Generators} Generators */
/** @typedef {InstanceType<typeof import('./random.js').Random>} Random */

/** @type {Record<string, { prefixes: string[], length: number } | undefined>} */
const CARDS = {
  visa: { prefixes: ['4'], length: 16 },
  mastercard: { prefixes: ['51', '52', '53', '54', '55'], length: 16 },
  'american-express': { prefixes: ['34', '37'], length: 15 },
  discover: { prefixes: ['6011', '65'], length: 16 },
};

/** The test systems of payment providers accept these numbers. */
const SANDBOX_CARDS = ['4111-1111-1111-1111', '4242-4242-4242-4242', '5555-5555-5555-4444'];

/** @param {string} digits */
function luhnDigit(digits) {
  let sum = 0;
  for (const [place, digit] of [...digits].reverse().entries()) {
    const weighted = Number(digit) * (place % 2 === 0 ? 2 : 1);
    sum += weighted > 9 ? weighted - 9 : weighted;
  }
  return (10 - (sum % 10)) % 10;
}

/** @type {(random: Random, types?: string | string[] | null, prefixes?: string | string[] | null, hasGaps?: boolean) => string} */
function creditCardNumber(random, types, prefixes, hasGaps = false) {
  const chosenTypes = [types ?? []].flat().filter((type) => type !== 'all');
  const type = random.pick(chosenTypes.length > 0 ? chosenTypes : Object.keys(CARDS));
  const card = CARDS[type];
  if (!card) throw new Error(`the card type \`${type}\` is not supported; there are ${Object.keys(CARDS).join(', ')}`);

  const chosenPrefixes = [prefixes ?? []].flat().filter(Boolean);
  const prefix = String(random.pick(chosenPrefixes.length > 0 ? chosenPrefixes : card.prefixes));
  const digits = prefix + random.digits(card.length - prefix.length - 1);
  const number = digits + luhnDigit(digits);
  if (!hasGaps) return number;
  return card.length === 15 ? number.replace(/(.{4})(.{6})/, '$1 $2 ') : number.replace(/.{4}(?=.)/g, '$& ');
}

/** @type {Generators} */
const payment = {
  price: (random, min = 0, max = 1000) => Math.floor(random.float(min, max) * 100) / 100,
  currencyShort: (random) => random.word('currencyCode'),
  currencyLong: (random) => random.word('currencyName'),
  creditCard(random) {
    const type = String(payment.creditCardType(random));
    const number = creditCardNumber(random, type.toLowerCase().replace(' ', '-'));
    return { type, number, exp: payment.creditCardExp(random), cvv: random.digits(number.length === 15 ? 4 : 3) };
  },
  creditCardNumber,
  creditCardNumberFormatted: (random) => random.pick(SANDBOX_CARDS),
  creditCardType: (random) => random.pick(['Visa', 'Mastercard', 'American Express', 'Discover']),
  creditCardCVV: (random) => random.digits(3),
  creditCardExp: (random) => `${payment.creditCardExpMonth(random)}/${payment.creditCardExpYear(random)}`,
  creditCardExpMonth: (random) => String(random.integer(1, 12)).padStart(2, '0'),
  creditCardExpYear: (random) => String(new Date().getUTCFullYear() + random.integer(1, 10)).slice(-2),
  achAccountNumber: (random) => String(random.integer(1e11, 1e12 - 1)),
  achRoutingNumber: (random) => String(random.integer(1e8, 1e9 - 1)),
};

/** @type {Generators} */
const finance = { isin: (random) => random.word('isin') };

module.exports = { payment, finance };
