// Fake people, with their addresses and employers.
'use strict';
const { loginName } = require('./internet.js');

/** @typedef {import('./random.js').Generators} Generators */
/** @typedef {InstanceType<typeof import('./random.js').Random>} Random */

/** @param {Random} random The numbers 555-01xx are reserved, so that no call reaches a person. */
const phone = (random) => `${random.integer(201, 989)}55501${random.digits(2)}`;

/** @type {Generators} */
const person = {
  firstName: (random) => random.word('firstName'),
  middleName: (random) => random.word('firstName'),
  lastName: (random) => random.word('lastName'),
  name: (random) => `${random.word('firstName')} ${random.word('lastName')}`,
  namePrefix: (random) => random.word('namePrefix'),
  nameSuffix: (random) => random.word('nameSuffix'),
  gender: (random) => random.pick(['female', 'male']),
  // The domain is reserved too. The digits make collisions unlikely even in a million sign-ups.
  email: (random) => `${loginName(random, 'firstName')}${loginName(random, 'lastName')}${random.digits(9)}@example.com`.toLowerCase(),
  phone,
  phoneFormatted: (random) => phone(random).replace(/(...)(...)/, '$1-$2-'),
  ssn: (random) => String(random.integer(100_000_000, 999_999_999)),
};

/** @type {(random: Random, min: number, max: number, limit: number) => number} */
function degrees(random, min, max, limit) {
  if (min < -limit || max > limit) throw new RangeError(`expected degrees from ${-limit} to ${limit}`);
  return Number(random.float(min, max).toFixed(6));
}

/** @type {Generators} */
const address = {
  city: (random) => random.word('city'),
  country: (random) => random.word('country'),
  countryAbbreviation: (random) => random.word('countryCode'),
  state: (random) => random.word('state'),
  stateAbbreviation: (random) => random.word('stateCode'),
  street: (random) => `${address.streetNumber(random)} ${address.streetName(random)} ${address.streetSuffix(random)}`,
  streetName: (random) => random.word('lastName'),
  streetNumber: (random) => String(random.integer(100, 99_999)),
  streetSuffix: (random) => random.word('streetSuffix'),
  zip: (random) => String(random.integer(10_000, 99_999)),
  latitude: (random) => degrees(random, -90, 90, 90),
  longitude: (random) => degrees(random, -180, 180, 180),
  latitudeRange: (random, min = 0, max = 90) => degrees(random, min, max, 90),
  longitudeRange: (random, min = 0, max = 180) => degrees(random, min, max, 180),
  address(random) {
    const names = ['street', 'city', 'state', 'zip', 'country', 'latitude', 'longitude'];
    const parts = Object.fromEntries(names.map((name) => [name, address[name](random)]));
    return { address: `${parts.street}, ${parts.city}, ${parts.state} ${parts.zip}`, ...parts };
  },
};

/** @type {Generators} */
const company = {
  company: (random) => random.word('company'),
  companySuffix: (random) => random.word('companySuffix'),
  buzzword: (random) => random.word('buzzword'),
  bs: (random) => random.word('businessNoun'),
  slogan: (random) => random.word('slogan'),
  jobTitle: (random) => random.word('jobPosition'),
  jobDescriptor: (random) => random.word('jobSeniority'),
  jobLevel: (random) => random.word('jobField'),
  job: (random) => ({
    company: company.company(random),
    title: company.jobTitle(random),
    descriptor: company.jobDescriptor(random),
    level: company.jobLevel(random),
  }),
};

module.exports = { person, address, company };
