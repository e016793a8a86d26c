'use strict';

const form = {
  FormData: class {
    constructor() {
      this.boundary = `----${host.random(16)}`;
      this.parts = [];
    }
    append(name, value) {
      const isFile = value !== null && typeof value === 'object' && 'data' in value;
      const { data, filename, content_type } = isFile ? value : { data: String(value), content_type: 'text/plain' };
      this.parts.push(`--${this.boundary}\r\nContent-Disposition: form-data; name="${name}"`);
      if (filename) this.parts.push(`; filename="${filename.replaceAll('"', '%22')}"`);
      this.parts.push(`\r\nContent-Type: ${content_type || 'application/octet-stream'}\r\n\r\n`);
      this.parts.push(Array.isArray(data) ? new Uint8Array(data) : data, '\r\n');
    }
    body() { return host.bytes([...this.parts, `--${this.boundary}--\r\n`]); }
  },
};

module.exports = form;
