'use strict';

const SeekMode = { Start: 0, Current: 1, End: 2 };
class File {
  constructor(path, bytes) {
    Object.assign(this, { path, at: 0 });
    Object.defineProperty(this, 'bytes', { value: new Uint8Array(bytes) });
  }
  async stat() { return { name: this.path.split('/').pop(), size: this.bytes.length }; }
  async read(buffer) {
    const part = this.bytes.subarray(this.at, this.at + buffer.length);
    buffer.set(part);
    this.at += part.length;
    return part.length === 0 ? null : part.length;
  }
  async seek(offset, from) {
    this.at = offset + (from === SeekMode.Start ? 0 : from === SeekMode.Current ? this.at : this.bytes.length);
    return this.at;
  }
}
const fs = {
  SeekMode,
  async open(path) {
    return new File(path, host.readFile(String(path)));
  },
};

module.exports = fs;
