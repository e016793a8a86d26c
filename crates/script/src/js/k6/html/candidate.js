// The selection that the functions of `filter()`, `not()`, and `is()` receive.
'use strict';
const { Selection } = require('./selection.js');

/** k6 passes them the selection of its Go library, goquery, which reads attributes in other ways. */
class Candidate extends Selection {
  /**
   * @param {string} name
   * @returns {[value: string, exists: boolean]}
   */
  attr(name) {
    const value = super.attr(name);
    return [value ?? '', value !== undefined];
  }

  /**
   * @param {string} name
   * @param {string} [otherwise]
   */
  attrOr(name, otherwise = '') {
    return super.attr(name, otherwise);
  }

  /** @param {string} name */
  hasClass(name) {
    return this.toArray().some((one) => one.attr('class')[0].split(/\s/).includes(name));
  }
}

module.exports = { Candidate };
