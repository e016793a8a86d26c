// `k6/browser`. Scripts can import it and run their other scenarios; using it throws.
'use strict';

/** @param {string} name */
const refusing = (name) =>
  new Proxy({}, {
    get(_, member) {
      if (typeof member === 'symbol' || member === 'then' || member === 'toJSON') return undefined;
      throw new Error(
        `cannot use ${name}.${member} of k6/browser: browsers are driven by a plug-in ` +
          '(`hyperscale reference plug-ins`)',
      );
    },
  });

module.exports = { browser: refusing('browser'), chromium: refusing('chromium'), devices: {}, networkProfiles: {} };
