// What the libraries of assertions share.
'use strict';
const k6 = require('../../k6/index.js');

/**
 * Records a check whose name has values in it. `::` separates groups, so a name cannot contain it.
 * @param {string} name
 * @param {boolean} passed
 * @param {HostTags} [tags]
 */
const record = (name, passed, tags) => k6.check(null, { [name.replace(/::+/g, ':')]: passed }, tags);

/**
 * Runs a part of a test in a group, and returns false if it throws. The test continues.
 * @param {string} name
 * @param {() => void} work
 * @param {(error: any) => boolean} isRecorded Recognizes the errors of assertions, which have their check already.
 */
function describe(name, work, isRecorded) {
  return k6.group(name, () => {
    try {
      work();
      return true;
    } catch (error) {
      if (isRecorded(error)) return false;
      host.log(3, `describe("${name}") ended early and counts as failed: ${error}`);
      return record(`Exception raised "${error}"`, false);
    }
  });
}

/** @param {any} response */
function hasJson(response) {
  try {
    response.json();
    return true;
  } catch {
    return false;
  }
}

module.exports = { describe, hasJson, record };
