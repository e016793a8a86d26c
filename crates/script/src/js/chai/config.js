// The settings that scripts know as `chai.config`.
'use strict';

module.exports = {
  // Has no effect: a stack always shows the calls of the script, and only those.
  includeStack: false,
  showDiff: true,
  // Characters of a value in a message; 0 for no limit.
  truncateThreshold: 40,
  // Throw on a misspelled word in a chain, which would otherwise assert nothing.
  useProxy: true,
  proxyExcludedKeys: ['then', 'catch', 'inspect', 'toJSON'],
  /** @type {((a: any, b: any) => boolean) | null} */
  deepEqual: null,
};
