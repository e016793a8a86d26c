// The module `k6/experimental/fs`.
'use strict';
const { my } = require('../../vu.js');
const { File, SeekMode } = require('./file.js');

/**
 * @param {string} name
 * @param {string} message
 */
const failure = (name, message) => Object.assign(new Error(message), { name });

/** @param {unknown} given */
async function open(given) {
  if (my().runs && host.meets('InitContext')) throw failure('ForbiddenError', 'open() is only available in the init context');
  const path = String(given ?? '');
  if (path === '') throw new TypeError('open() needs a path');
  try {
    return new File(path, host.readFile(path));
  } catch (error) {
    throw failure('NotFoundError', error instanceof Error ? error.message : String(error));
  }
}

module.exports = { SeekMode, open };
