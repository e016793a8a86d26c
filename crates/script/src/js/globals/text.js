// `TextEncoder` and `TextDecoder`.
'use strict';

class TextEncoder {
  encoding = 'utf-8';

  /** @param {unknown} text */
  encode(text = '') {
    return new Uint8Array(host.bytes(String(text)));
  }

  /**
   * Writes as many whole characters as fit.
   * @param {unknown} text
   * @param {Uint8Array} target
   */
  encodeInto(text, target) {
    const bytes = this.encode(text);
    let written = Math.min(bytes.length, target.length);
    while ((bytes[written] & 0xc0) === 0x80) written--;
    target.set(bytes.subarray(0, written));
    return { read: host.text(bytes.subarray(0, written)).length, written };
  }
}

class TextDecoder {
  #decoder;

  /**
   * @param {unknown} [label]
   * @param {{ fatal?: unknown, ignoreBOM?: unknown } | null} [options]
   */
  constructor(label = 'utf-8', options) {
    this.fatal = Boolean(options?.fatal);
    this.ignoreBOM = Boolean(options?.ignoreBOM);
    this.#decoder = host.decoder.create(String(label), this.fatal, this.ignoreBOM);
    this.encoding = host.decoder.name(this.#decoder);
  }

  /**
   * @param {HostBytes} [data]
   * @param {{ stream?: unknown } | null} [options] With `stream`, an incomplete character waits for the next call.
   */
  decode(data = '', options) {
    return host.decoder.decode(this.#decoder, data, !options?.stream);
  }
}

module.exports = { TextEncoder, TextDecoder };
