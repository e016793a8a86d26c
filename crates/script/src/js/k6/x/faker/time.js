// Fake dates and times. All are in UTC.
'use strict';

/** @typedef {import('./random.js').Generators} Generators */
/** @typedef {InstanceType<typeof import('./random.js').Random>} Random */

const DAY_MS = 86_400_000;
const MONTHS = 'January February March April May June July August September October November December'.split(' ');
const WEEKDAYS = 'Sunday Monday Tuesday Wednesday Thursday Friday Saturday'.split(' ');
/** @type {Record<string, [start: number, end: number]>} Where the parts of a format are in an ISO date. */
const PARTS = { yyyy: [0, 4], yy: [2, 4], MM: [5, 7], dd: [8, 10], HH: [11, 13], mm: [14, 16], ss: [17, 19] };

/** @type {(time: number, format: string) => string} */
function formatted(time, format) {
  const iso = new Date(time).toISOString();
  if (format === 'RFC3339') return `${iso.slice(0, 19)}Z`;

  const unsupported = () => new Error(`the date format \`${format}\` is not supported; use RFC3339, or ${Object.keys(PARTS).join(', ')}`);
  // Digits are a layout of Go, such as `2006-01-02`.
  if (/\d/.test(format)) throw unsupported();
  return format.replace(/'([^']*)'|([a-zA-SU-Z])\2*/g, (part, literal) => {
    if (literal !== undefined) return literal;
    if (!PARTS[part]) throw unsupported();
    return iso.slice(...PARTS[part]);
  });
}

/** @type {Generators} */
const time = {
  date: (random, format = 'RFC3339') => formatted(random.integer(Date.UTC(1900, 0), Date.UTC(new Date().getUTCFullYear(), 0)), format),
  dateRange(random, start = '1970-01-01', end = new Date().toISOString().slice(0, 10), format = 'yyyy-MM-dd') {
    const [first, last] = [start, end].map((date) => (/^\d{4}-\d\d-\d\d(T.*(Z|[+-]\d\d:\d\d))?$/.test(date) ? Date.parse(date) : NaN));
    if (Number.isNaN(first + last)) throw new Error(`expected two dates such as 2024-05-31, found ${start} and ${end}`);
    return formatted(random.integer(first, last), format);
  },
  pastTime: (random) => formatted(Date.now() - random.integer(1000, DAY_MS / 2), 'RFC3339'),
  futureTime: (random) => formatted(Date.now() + random.integer(DAY_MS / 24, DAY_MS / 2), 'RFC3339'),
  year: (random) => random.integer(1900, new Date().getUTCFullYear()),
  month: (random) => random.integer(1, 12),
  monthString: (random) => random.pick(MONTHS),
  weekday: (random) => random.pick(WEEKDAYS),
  day: (random) => random.integer(1, 31),
  hour: (random) => random.integer(0, 23),
  minute: (random) => random.integer(0, 59),
  second: (random) => random.integer(0, 59),
  nanosecond: (random) => random.integer(0, 999_999_999),
  timezoneRegion: (random) => random.word('timeZone'),
};

module.exports = { time };
