// Records values in a form that does not depend on the engine. Runs in k6 and in Hyperscale.

const RESPONSE = ['status', 'status_text', 'proto', 'url', 'body', 'headers', 'cookies', 'error_code', 'remote_ip'];
const MAX_DEPTH = 8;

/** @type {Record<string, unknown>} */
let noted = {};
/** @type {unknown[]} */
let logged = [];

/** @param {number[]} values */
export function bytes(...values) {
  return new Uint8Array(values).buffer;
}

/** @param {any} response @param {number} depth */
function showResponse(response, depth) {
  const fields = Object.fromEntries(RESPONSE.map((name) => [name, response[name]]));
  const request = response.request;
  if (request) {
    const { method, url, headers, cookies, body } = request;
    // Multipart bodies have a random order and boundary. The server compares them.
    const isMultipart = /^--\w+\r\n/.test(body);
    fields.request = { method, url, headers, cookies, body: isMultipart ? '(multipart)' : body };
  }
  return show({ ...fields, has_error: Boolean(response.error) }, depth);
}

/** @param {any} element */
function showElement(element) {
  return `<${element.nodeName()} ${element.id()}> ${element.textContent().slice(0, 24)}`;
}

/** @param {any} value @param {number} depth @returns {unknown} */
export function show(value, depth = 0) {
  const type = typeof value;
  if (value === null || type === 'string' || type === 'boolean') return value;
  if (type === 'number') return Number.isFinite(value) ? value : `(${value})`;
  if (type === 'bigint') return `(${value}n)`;
  if (type !== 'object') return `(${type})`;
  if (depth > MAX_DEPTH) return '(deep)';
  if (value instanceof Error) return '(error)';
  if (value instanceof Promise) return '(promise)';
  if (value instanceof Date) return `(date ${value.getTime()})`;
  if (value instanceof ArrayBuffer) return `(buffer ${new Uint8Array(value).join(' ')})`;
  if (value instanceof Uint8Array) return `(typed array ${value.join(' ')})`;
  if (Array.isArray(value)) return Array.from(value, (item) => show(item, depth + 1));
  if (typeof value.submitForm === 'function') return showResponse(value, depth);
  if (typeof value.nodeName === 'function') return showElement(value);
  if (typeof value.serializeArray === 'function') {
    return { selection: Array.from({ length: value.size() }, (_, at) => showElement(value.get(at))) };
  }
  // Methods are the subject of the command `members`.
  const names = Object.keys(value).filter((name) => typeof value[name] !== 'function');
  return Object.fromEntries(names.sort().map((name) => [name, show(value[name], depth + 1)]));
}

/** @param {() => unknown} action */
export function attempt(action) {
  try {
    return action();
  } catch {
    return '(threw)';
  }
}

/** @param {number} step @param {unknown} value */
export function note(step, value) {
  noted[`step ${step}`] = '(cannot be read)';
  noted[`step ${step}`] = show(value);
}

/** @param {number} step */
export function threw(step) {
  noted[`step ${step}`] ??= '(threw)';
}

/** Records a value from a callback, in order. @param {unknown} value */
export function log(value) {
  logged.push(show(value));
}

/** Returns everything since the last call, as JSON. */
export function notes() {
  const text = JSON.stringify({ ...noted, log: logged });
  noted = {};
  logged = [];
  return text;
}
