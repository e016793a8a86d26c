import { check } from 'k6';
import faker, { Faker } from 'k6/x/faker';

export const options = { thresholds: { checks: ['rate==1'] } };

const SHAPES = [
  [/^[a-z]+\d{9}@example\.com$/, 'email'],
  [/^[A-Z]\S+ [A-Z]\S+$/, 'name'],
  [/^\d{10}$/, 'phone'],
  [/^\d+ \S+ \S+$/, 'street'],
  [/^[A-Z]{2}$/, 'stateAbbreviation'],
  [/^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/, 'uuid'],
  [/^[345]$/, 'intRange', 3, 5],
  [/^[1-9]\d-x$/, 'numerify', '##-x'],
  [/^(?=.*[a-z])(?=.*\d)[a-z\d]{8}$/, 'password', true, false, true, false, false, 8],
  [/^[A-Z][a-z]*( [a-z]+){2}\.$/, 'sentence', 3],
  [/^0[1-3]\.02\.2024$/, 'dateRange', '2024-02-01', '2024-02-03', 'dd.MM.yyyy'],
  [/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/, 'date'],
  [/^4\d{3}( \d{4}){3}$/, 'creditCardNumber', ['visa'], [], true],
  [/^1\d(\.\d\d?)?$/, 'price', 10, 20],
];
const WITHOUT_ARGUMENTS = `firstName lastName namePrefix nameSuffix city country countryAbbreviation state timezoneRegion company
  companySuffix buzzword bs slogan jobTitle jobLevel jobDescriptor currencyShort currencyLong isin domainSuffix userAgent
  fileExtension fileMimeType word username url paragraph pastTime creditCardExp hexUint32`.split(/\s+/);

function errorOf(call) {
  try {
    call();
  } catch ({ message }) {
    return message;
  }
  return '';
}

function passesLuhn(number) {
  const doubled = [0, 2, 4, 6, 8, 1, 3, 5, 7, 9];
  return [...number].reverse().reduce((sum, digit, place) => sum + (place % 2 ? doubled[digit] : Number(digit)), 0) % 10 === 0;
}

export default function () {
  console.log(`first: ${faker.strings.uuid()}`);
  const often = (make) => Array.from({ length: 20 }, make);

  for (const [shape, method, ...values] of SHAPES) {
    check(often(() => faker.call(method, ...values)), { [method]: (all) => all.every((it) => shape.test(it)) && new Set(all).size > 1 });
  }
  for (const method of WITHOUT_ARGUMENTS) check(faker.zen[method](), { [method]: (it) => typeof it === 'string' && it !== '' });
  check(null, {
    'a seed repeats': () => new Faker(11).person.email() === new Faker(11).person.email(),
    'seeds differ': () => new Faker(11).person.email() !== new Faker(12).person.email(),
    'cards are valid': () => often(() => faker.payment.creditCard().number).every(passesLuhn),
    'an address has its parts': () => Math.abs(faker.address.address().latitude) <= 90,
    'a missing method throws': () => errorOf(() => faker.beer.beerName()).includes('beer.beerName() is not supported'),
    'a missing format throws': () => errorOf(() => faker.time.date('UnixDate')).includes('not supported'),
    'a missing argument throws': () => errorOf(() => faker.numbers.intRange(1)).includes('two integers'),
  });
}
