// Sends values in requests, which are compared with those of k6.
import http from 'k6/http';

// JSON with sorted keys, because the objects of k6 have no order. Selections and elements become their names.
function shown(value) {
  if (value === undefined || value === null || typeof value === 'number') return String(value);
  if (typeof value !== 'object') return JSON.stringify(value);
  if (value.nodeName) return `<${value.nodeName()} ${value.id()}>`;
  if (value.toArray) return `$${shown(value.get())}`;
  if (Array.isArray(value)) return `[${value.map(shown)}]`;
  return `{${Object.keys(value).sort().map((key) => `${key}=${shown(value[key])}`)}}`;
}

export function record(name, value) {
  // Each run has a server of its own.
  const address = __ENV.TARGET.split('//')[1];
  const text = `${name} gives ${shown(value)}`.split(address).join('ADDRESS');
  http.post(`${__ENV.TARGET}/value`, text.split(`"${address.split(':')[1]}"`).join('PORT'));
}

// Messages are worded differently, so only the fact of an exception counts.
export function attempt(work) {
  try {
    return work();
  } catch {
    return 'an exception';
  }
}

// Names each result after the position of its function.
export function recordAll(title, works) {
  for (const [at, work] of works.entries()) record(`${title} ${at}`, attempt(work));
}

// The value of a promise, or the name of its error.
export const settled = (promise) => promise.then((value) => value, (error) => `rejected with ${error.name ?? error}`);
