// `TextEncoder` and `TextDecoder`, for UTF-8.
'use strict';

class TextEncoder {
  encoding = 'utf-8';

  /** @param {unknown} text */
  encode(text = '') {
    return new Uint8Array(host.bytes(String(text)));
  }
}

class TextDecoder {
  encoding = 'utf-8';

  /** @param {HostBytes} data */
  decode(data) {
    return data === undefined ? '' : host.text(data);
  }
}

module.exports = { TextEncoder, TextDecoder };
