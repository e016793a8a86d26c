// The globals that k6 has beside those of JavaScript.
'use strict';
const { load } = require('../files.js');
require('./locale.js');

Object.assign(globalThis, {
  console: require('./console.js'),
  crypto: require('./crypto.js').crypto,
  ...require('../k6/timers.js'),
  ...require('./text.js'),
});

// The library `url` makes them global, and scripts use them without importing it again.
for (const name of ['URL', 'URLSearchParams']) {
  Object.defineProperty(globalThis, name, {
    enumerable: true,
    configurable: true,
    get: () => load('jslib/url.js')[name],
    set(value) {
      Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
    },
  });
}
