'use strict';

class TOTP {
  constructor(secret, digits = 6) {
    let [bits, count, bytes] = [0, 0, []];
    for (const c of String(secret).toUpperCase().replace(/[= ]/g, '')) {
      bits = ((bits << 5) | 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567'.indexOf(c)) & 0xfff;
      count += 5;
      if (count >= 8) bytes.push((bits >> (count -= 8)) & 255);
    }
    Object.assign(this, { key: new Uint8Array(bytes), digits });
  }
  // A code is valid for so many seconds.
  async gen(step = 30) {
    const counter = new DataView(new ArrayBuffer(8));
    const count = Math.floor(Date.now() / 1e3 / step);
    if (Number.isFinite(count)) counter.setBigInt64(0, BigInt(count));
    const code = new DataView(host.hash('sha1', this.key, [counter.buffer], 'binary'));
    const number = code.getUint32(code.getUint8(19) & 15) & 0x7fffffff;
    return String(number % 10 ** this.digits).padStart(this.digits, '0');
  }
  async verify(code, step) { return (await this.gen(step)) === String(code); }
}

module.exports = { TOTP };
