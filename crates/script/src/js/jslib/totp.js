// The library `totp`: one-time passwords as in RFC 6238.
'use strict';

const BASE32 = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567';

/** @param {string} secret */
function keyOf(secret) {
  const bytes = [];
  let [bits, count] = [0, 0];
  for (const character of String(secret).toUpperCase().replace(/[=\s]/g, '')) {
    const digit = BASE32.indexOf(character);
    if (digit < 0) throw new SyntaxError('invalid TOTP secret: expected Base32');
    bits = ((bits << 5) | digit) & 0xfff;
    count += 5;
    if (count >= 8) bytes.push(bits >> (count -= 8));
  }
  return new Uint8Array(bytes);
}

class TOTP {
  /** @param {string} key In Base32. */
  constructor(key, digits = 6) {
    this.key = key;
    this.digits = digits;
  }

  /** The code that was valid `bias` seconds ago, for periods of `step` seconds. */
  async gen(step = 30, bias = 0) {
    const counter = new DataView(new ArrayBuffer(8));
    counter.setUint32(4, Math.floor((Date.now() / 1e3 - bias) / step));
    const mac = new DataView(/** @type {ArrayBuffer} */ (host.hash('sha1', keyOf(this.key), [counter], 'binary')));
    const number = mac.getUint32(mac.getUint8(19) & 15) & 0x7fffffff;
    return String(number % 10 ** this.digits).padStart(this.digits, '0');
  }

  /**
   * @param {string} code
   * @param {number} [step]
   */
  async verify(code, step) {
    return code === (await this.gen(step));
  }
}

module.exports = { TOTP };
