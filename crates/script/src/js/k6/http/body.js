// The bodies of requests: text, bytes, forms, and files.
'use strict';
const { data, isBytes, text } = require('../../values.js');

class FileData {
  /**
   * @param {HostBytes} content
   * @param {string} filename
   * @param {string} type
   */
  constructor(content, filename, type) {
    this.data = content;
    this.filename = filename;
    this.content_type = type;
  }
}

/**
 * @param {unknown} content
 * @param {unknown} [filename]
 * @param {unknown} [type]
 */
function file(content, filename = Date.now() * 1e6, type = 'application/octet-stream') {
  if (ArrayBuffer.isView(content) && host.meets('ViewAsFile')) {
    throw new TypeError('http.file() needs a string or an ArrayBuffer, found a view of one');
  }
  if (arguments.length > 2 && arguments[2] === undefined && host.meets('UndefinedFileType')) type = undefined;
  return new FileData(data(content, 'http.file()'), text(filename), text(type));
}

/**
 * A number as Go prints it: whole ones in full, others with an exponent if they are very large or small.
 * @param {number} number
 */
function printedNumber(number) {
  if (Number.isNaN(number)) return 'NaN';
  if (!Number.isFinite(number)) return number > 0 ? '+Inf' : '-Inf';
  if (Object.is(number, -0)) return '-0';
  if (Number.isInteger(number) && Math.abs(number) <= 2 ** 53) return String(number);
  const [digits, exponent] = number.toExponential().split('e');
  if (Number(exponent) >= -4 && Number(exponent) < 6) return String(number);
  return `${digits}e${exponent[0]}${exponent.slice(1).padStart(2, '0')}`;
}

/**
 * A value as Go prints it, which is what k6 sends in a form.
 * @param {any} value
 * @returns {string}
 */
function printed(value) {
  if (value === null || value === undefined) return '<nil>';
  if (typeof value === 'number') return printedNumber(value);
  if (typeof value !== 'object') return String(value);
  if (Array.isArray(value) || ArrayBuffer.isView(value)) {
    return `[${Array.from(/** @type {unknown[]} */ (value), printed).join(' ')}]`;
  }
  if (value instanceof Date) return value.toISOString().replace('T', ' ').replace(/\.?0*Z$/, ' +0000 UTC');
  if (value instanceof String || value instanceof Number || value instanceof Boolean) return printed(value.valueOf());
  return `map[${Object.keys(value).sort().map((key) => `${key}:${printed(value[key])}`).join(' ')}]`;
}

/** @param {Record<string, unknown>} fields */
function form(fields) {
  const pairs = [];
  for (const key of Object.keys(fields).sort()) {
    const value = fields[key];
    for (const one of Array.isArray(value) ? value : [value]) pairs.push(key, printed(one));
  }
  return host.form(pairs);
}

/** @param {unknown} value */
const oneLine = (value) => String(value).replace(/\r/g, '%0D').replace(/\n/g, '%0A');
/** @param {unknown} value */
const quoted = (value) => oneLine(value).replace(/\\/g, '\\\\').replace(/"/g, '\\"');

/**
 * @param {Record<string, unknown>} fields
 * @returns {Body}
 */
function multipart(fields) {
  const boundary = host.random(30);
  /** @type {HostBytes[]} */
  const parts = [];
  for (const [key, value] of Object.entries(fields)) {
    parts.push(`--${boundary}\r\nContent-Disposition: form-data; name="${quoted(key)}"`);
    if (value instanceof FileData) {
      const type = oneLine(value.content_type);
      parts.push(`; filename="${quoted(value.filename)}"\r\nContent-Type: ${type}\r\n\r\n`, value.data);
    } else {
      parts.push('\r\n\r\n', printed(value));
    }
    parts.push('\r\n');
  }
  parts.push(`--${boundary}--\r\n`);
  return { content: parts, type: `multipart/form-data; boundary=${boundary}` };
}

/** @typedef {{ content?: HostBytes, type?: string, mistake?: string }} Body */

/**
 * What a body stands for, and the type that it implies.
 * @param {any} body
 * @returns {Body}
 */
function bodyOf(body) {
  if (body === null || body === undefined) return {};
  if (typeof body === 'string' || isBytes(body)) return { content: body };
  if (typeof body !== 'object' && typeof body !== 'function' && !host.meets('NumberAsData')) {
    return { content: String(body) };
  }
  if (body instanceof FileData) {
    return { mistake: 'http.file() is a field of a form; pass { name: file }, or file.data' };
  }
  const kind = Object.prototype.toString.call(body).slice('[object '.length, -1);
  if (typeof body !== 'object' || ['Array', 'Date', 'Map', 'Set', 'Promise'].includes(kind)) {
    return { mistake: `the body is of type ${kind}; pass a string, as from JSON.stringify(), bytes, or a form` };
  }
  if (Object.values(body).some((value) => value instanceof FileData)) return multipart(body);
  return { content: form(body), type: 'application/x-www-form-urlencoded' };
}

module.exports = { file, printed, form, bodyOf };
