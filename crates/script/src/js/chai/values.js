// Types, names, and properties of arbitrary values.
'use strict';

/** @type {(value: any) => boolean} */
const isObject = (value) => Object(value) === value;

/**
 * `typeof` for primitives and functions; the tag, such as `Array` or `Map`, for objects.
 * @param {any} value
 * @returns {string}
 */
function typeOf(value) {
  if (value === null) return 'null';
  if (typeof value !== 'object') return typeof value;
  return value === globalThis ? 'global' : Object.prototype.toString.call(value).slice('[object '.length, -1);
}

/** @type {(value: any) => string} */
const kindOf = (value) => typeOf(value).toLowerCase();

/** @type {(value: any) => string | null} */
const nameOf = (value) => (typeof value === 'function' ? value.name : null);

/** @type {(kind: string) => string} */
const withArticle = (kind) => `${/^[aeiou]/.test(kind) ? 'an' : 'a'} ${kind}`;

/** @type {(value: any) => symbol[]} */
const symbolsOf = (value) =>
  Object.getOwnPropertySymbols(value).filter((key) => Object.prototype.propertyIsEnumerable.call(value, key));

/** @type {(value: any) => (string | symbol)[]} */
const keysOf = (value) => [...Object.keys(value), ...symbolsOf(value)];

/** @type {(value: any, key: PropertyKey) => boolean} */
const hasProperty = (value, key) => value !== null && value !== undefined && key in Object(value);

/**
 * Follows a path such as `a.b[0]`, in which a backslash escapes `.`, `[`, and `]`.
 * @param {any} root
 * @param {string} path
 * @returns {{ parent: any, name: any, value: any, exists: boolean }}
 */
function followPath(root, path) {
  const steps = (path.match(/\[\d+\]|(?:\\[.[\]]|(?!\[\d+\])[^.])+/g) ?? ['']).map((step) =>
    /^\[\d+\]$/.test(step) ? Number(step.slice(1, -1)) : step.replace(/\\(?=[.[\]])/g, ''),
  );
  let [parent, value] = [null, root];
  for (const step of steps) [parent, value] = [value, value ? value[step] : null];
  const name = steps[steps.length - 1];
  return { parent, name, value, exists: hasProperty(parent, name) };
}

module.exports = { isObject, typeOf, kindOf, nameOf, withArticle, symbolsOf, keysOf, hasProperty, followPath };
