// An open file of `k6/experimental/fs`, from which `k6/experimental/csv` reads, too.
'use strict';

/** @typedef {{ bytes: Uint8Array, at: number }} Cursor */

const SeekMode = Object.freeze({ Start: 0, Current: 1, End: 2 });

/** @type {(file: unknown) => Cursor} */
let cursorOf;

class File {
  /** @type {Cursor} */
  #cursor;

  static {
    cursorOf = (file) => {
      if (!(file instanceof File)) throw new TypeError('expected a file: await open() of k6/experimental/fs');
      return file.#cursor;
    };
  }

  /**
   * @param {string} path
   * @param {ArrayBuffer} content
   */
  constructor(path, content) {
    this.path = path;
    this.#cursor = { bytes: new Uint8Array(content), at: 0 };
  }

  async stat() {
    return { name: this.path.slice(this.path.lastIndexOf('/') + 1), size: this.#cursor.bytes.length };
  }

  /**
   * Returns the number of bytes, or null at the end of the file.
   * @param {Uint8Array} buffer
   */
  async read(buffer) {
    if (!(buffer instanceof Uint8Array)) throw new TypeError('read() needs a Uint8Array');
    const { bytes, at } = this.#cursor;
    if (at === bytes.length) return null;
    const part = bytes.subarray(at, at + buffer.length);
    buffer.set(part);
    this.#cursor.at += part.length;
    return part.length;
  }

  /**
   * As in k6, `SeekMode.End` counts from the last byte, not from behind it.
   * @param {number} offset
   * @param {number} mode
   */
  async seek(offset, mode) {
    const { bytes, at } = this.#cursor;
    const origin = Number.isInteger(mode) ? [0, at, bytes.length - 1][mode] : undefined;
    if (!Number.isInteger(offset) || origin === undefined) {
      throw new TypeError('seek() needs an integer and a SeekMode');
    }
    const target = origin + offset;
    if (target < 0 || target > bytes.length || (mode === SeekMode.End && offset > 0)) {
      throw new TypeError(`cannot seek by ${offset} from ${origin}: the file has ${bytes.length} bytes`);
    }
    return (this.#cursor.at = target);
  }
}

module.exports = { File, SeekMode, cursorOf };
