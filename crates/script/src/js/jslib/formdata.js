// The library `formdata`: multipart bodies whose fields keep their order and can repeat.
'use strict';
const { isBytes } = require('../values.js');

/** @typedef {{ data?: unknown, filename?: string, content_type?: string }} File */
/** @typedef {{ boundary: string, parts: { field: string, file: File }[] }} Form */

/**
 * As in the original, each character of a string is one byte, so that binary strings arrive unchanged.
 * @param {any} data
 * @returns {HostBytes}
 */
function bytesOf(data) {
  if (typeof data === 'string') {
    return /[\x80-\uffff]/.test(data) ? Uint8Array.from(data.split(''), (unit) => unit.charCodeAt(0)) : data;
  }
  if (Array.isArray(data)) return new Uint8Array(data);
  return isBytes(data) ? data : '';
}

const methods = {
  /**
   * A value that is neither a string nor a file gives an empty part, as in the original.
   * @this {Form}
   * @param {string} field
   * @param {string | File} value
   */
  append(field, value) {
    if (arguments.length < 2) throw new SyntaxError('append() needs a name and a value');
    this.parts.push({ field, file: typeof value === 'string' ? { data: value, content_type: 'text/plain' } : value });
  },

  /** @this {Form} */
  body() {
    const pieces = this.parts.flatMap(({ field, file: { data, filename, content_type } }) => [
      `--${this.boundary}\r\nContent-Disposition: form-data; name="${field}"`,
      filename ? `; filename="${filename.replaceAll('"', '%22')}"` : '',
      `\r\nContent-Type: ${content_type || 'application/octet-stream'}\r\n\r\n`,
      data,
      '\r\n',
    ]);
    return host.bytes([...pieces, `--${this.boundary}--\r\n`].map(bytesOf));
  },
};

/** Works with and without `new`. */
function FormData() {
  const form = Object.create((new.target ?? FormData).prototype);
  return Object.assign(form, { boundary: `------${host.random(16)}`, parts: [] });
}
Object.assign(FormData.prototype, methods);

module.exports = { FormData };
