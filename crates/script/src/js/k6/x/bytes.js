// The byte slices that extensions return.
'use strict';

/** k6 shows a slice of Go as an array. This class also works where a typed array is expected. */
class ByteSlice extends Uint8Array {
  /** @type {(convert: (...values: any[]) => any, self?: unknown) => any} The results need not be bytes. */
  map(convert, self) {
    return Array.from(this).map(convert, self);
  }

  /** @param {any[]} others */
  concat(...others) {
    return Array.from(this).concat(...others.map((other) => (other instanceof ByteSlice ? Array.from(other) : other)));
  }

  toJSON() {
    return Array.from(this);
  }
}

/** @param {ArrayBuffer} buffer */
const byteSlice = (buffer) => (host.followsK6 ? new ByteSlice(buffer) : new Uint8Array(buffer));

module.exports = { ByteSlice, byteSlice };
