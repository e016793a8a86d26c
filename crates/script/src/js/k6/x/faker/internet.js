// Fake accounts and network addresses.
'use strict';
const { repeated, DIGITS, LOWER, UPPER } = require('./random.js');

/** @typedef {import('./random.js').Generators} Generators */
/** @typedef {InstanceType<typeof import('./random.js').Random>} Random */

const SPECIAL = '!#$%&*+-.?@_';
const PASSWORD_LENGTH_MIN = 5;

/** @type {(random: Random, dictionary: string) => string} */
const loginName = (random, dictionary) => random.word(dictionary).replace(/[^a-z]/gi, '');

/** @param {Random} random Each kind of character that is allowed occurs, so that a policy accepts the password. */
function password(random, lower = true, upper = true, numeric = true, special = true, space = false, length = 12) {
  const allowed = [lower && LOWER, upper && UPPER, numeric && DIGITS, special && SPECIAL].filter((kind) => typeof kind === 'string');
  const kinds = allowed.length > 0 ? allowed : [LOWER, DIGITS];

  const others = random.characters(kinds.join(''), Math.max(length, PASSWORD_LENGTH_MIN) - kinds.length - (space ? 1 : 0));
  const characters = random.shuffled([...kinds.map((kind) => random.pick(kind)), ...others]);
  if (space) characters.splice(random.integer(1, characters.length - 1), 0, ' ');
  return characters.join('');
}

/** @param {Random} random The domain is reserved, so that no request reaches a stranger. */
const domainName = (random) => `${loginName(random, 'lastName').toLowerCase()}.example.com`;

/** @type {Generators} */
const internet = {
  username: (random) => `${loginName(random, 'lastName')}${random.digits(4)}`,
  password,
  domainName,
  domainSuffix: (random) => random.word('domainSuffix'),
  url: (random) => `https://${domainName(random)}/${random.word('lorem')}`,
  ipv4Address: (random) => repeated(4, () => random.integer(0, 255)).join('.'),
  ipv6Address: (random) => repeated(8, () => random.integer(0, 0xffff).toString(16)).join(':'),
  macAddress: (random) => repeated(6, () => random.hex(2)).join(':'),
  userAgent: (random) => random.word('userAgent'),
  httpMethod: (random) => random.pick(['DELETE', 'GET', 'HEAD', 'PATCH', 'POST', 'PUT']),
  httpStatusCodeSimple: (random) => random.pick([200, 301, 302, 400, 404, 500]),
  httpVersion: (random) => `HTTP/${random.pick(['1.0', '1.1', '2.0'])}`,
};

module.exports = { internet, loginName };
