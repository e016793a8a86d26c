// Validation against JSON Schema, draft 7. It stops at the first problem, whose text becomes the name of a check.
'use strict';
const { isEqual } = require('./equal.js');

/** @typedef {boolean | Record<string, any>} Schema */
/** @typedef {{ root: Schema, path: string }} Place */
/** @typedef {string[] | string | false | undefined} Outcome Problems with their paths, one without, or none. */
/** @typedef {(limit: any, value: any, place: Place, schema: Record<string, any>) => Outcome} Rule */

const DATE = '\\d{4}-(0[1-9]|1[0-2])-(0[1-9]|[12]\\d|3[01])';
const TIME = '([01]\\d|2[0-3]):[0-5]\\d:([0-5]\\d|60)(\\.\\d+)?';
const ZONE = '(z|[+-]\\d\\d(:?\\d\\d)?)';
const LABEL = '[a-z\\d]([a-z\\d-]{0,61}[a-z\\d])?';
const OCTET = '(25[0-5]|2[0-4]\\d|[01]?\\d\\d?)';
const FORMATS = new Map([
  ['date', DATE],
  ['time', `${TIME}${ZONE}?`],
  ['date-time', `${DATE}[t ]${TIME}${ZONE}`],
  ['email', `[\\w.!#$%&'*+/=?^\`{|}~-]+@${LABEL}(\\.${LABEL})*`],
  ['hostname', `${LABEL}(\\.${LABEL})*\\.?`],
  ['ipv4', `${OCTET}(\\.${OCTET}){3}`],
  ['uri', '[a-z][a-z\\d+.-]*:\\S*'],
  ['url', '(https?|ftp)://[^\\s/]+\\.\\S+'],
  ['uuid', '(urn:uuid:)?[\\da-f]{8}(-[\\da-f]{4}){3}-[\\da-f]{12}'],
]);

/** @param {unknown} value */
const typeOf = (value) => (value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value);

/** @param {string} key */
const step = (key) => (/^[a-z$_][\w$]*$/i.test(key) ? `.${key}` : `['${key}']`);

/**
 * @param {Place} place
 * @param {string} path
 */
const inside = (place, path) => ({ ...place, path: place.path + path });

/**
 * The problems of the first item that has any.
 * @template T
 * @param {T[]} items
 * @param {(item: T, at: number) => Outcome} judge
 */
function first(items, judge) {
  for (const [at, item] of items.entries()) {
    const outcome = judge(item, at);
    if (outcome && outcome.length > 0) return outcome;
  }
  return undefined;
}

/**
 * The rules `max…` and `min…`.
 * @param {string} keyword
 * @param {(value: any) => number} size
 * @param {string[]} words For too much, for too little, and the unit.
 * @returns {Record<string, Rule>}
 */
const sizes = (keyword, size, [more, less, unit]) => ({
  [`max${keyword}`]: (most, value) => size(value) > most && `should NOT ${more} than ${most} ${unit}`,
  [`min${keyword}`]: (least, value) => size(value) < least && `should NOT ${less} than ${least} ${unit}`,
});

/**
 * The rules for each type of value, in the order in which they apply.
 * @type {Record<string, Record<string, Rule>>}
 */
const RULES = {
  number: {
    maximum: (most, value) => value > most && `should be <= ${most}`,
    exclusiveMaximum: (end, value) => value >= end && `should be < ${end}`,
    minimum: (least, value) => value < least && `should be >= ${least}`,
    exclusiveMinimum: (end, value) => value <= end && `should be > ${end}`,
    multipleOf: (unit, value) => !Number.isInteger(value / unit) && `should be multiple of ${unit}`,
  },
  string: {
    ...sizes('Length', (value) => [...value].length, ['be longer', 'be shorter', 'characters']),
    pattern: (pattern, value) => !new RegExp(pattern).test(value) && `should match pattern "${pattern}"`,
    format(name, value) {
      if (!FORMATS.has(name)) throw new Error(`unsupported format "${name}": expected one of ${[...FORMATS.keys()]}`);
      return !new RegExp(`^${FORMATS.get(name)}$`, 'i').test(value) && `should match format "${name}"`;
    },
  },
  array: {
    ...sizes('Items', (value) => value.length, ['have more', 'have fewer', 'items']),
    items(items, value, place, { additionalItems = true }) {
      const isTuple = Array.isArray(items);
      if (isTuple && !additionalItems && value.length > items.length) {
        return `should NOT have more than ${items.length} items`;
      }
      const schemaAt = (/** @type {number} */ at) => (isTuple ? (items[at] ?? additionalItems) : items);
      return first(value, (item, at) => problems(schemaAt(at), item, inside(place, `[${at}]`)));
    },
    contains: (schema, /** @type {unknown[]} */ value, place) =>
      value.every((item) => problems(schema, item, place).length > 0) && 'should contain a valid item',
    uniqueItems(isOn, /** @type {unknown[]} */ value) {
      const twin = (/** @type {number} */ at) => value.slice(0, at).findLastIndex((one) => isEqual(one, value[at]));
      const at = isOn ? value.findLastIndex((_, index) => twin(index) >= 0) : -1;
      return at >= 0 && `should NOT have duplicate items (items ## ${twin(at)} and ${at} are identical)`;
    },
  },
  object: {
    ...sizes('Properties', (value) => Object.keys(value).length, ['have more', 'have fewer', 'properties']),
    // Those with rules of their own have their turn in `properties`.
    required(/** @type {string[]} */ keys, value, _, { properties = {} }) {
      const key = keys.find((one) => value[one] === undefined && Object.keys(properties[one] ?? {}).length === 0);
      return key !== undefined && `should have required property '${step(key)}'`;
    },
    dependencies: (all, value, place) =>
      first(Object.entries(all), ([key, needs]) => {
        if (value[key] === undefined) return undefined;
        if (!Array.isArray(needs)) return problems(needs, value, place);
        const names = `${needs.length === 1 ? 'property' : 'properties'} ${needs.join(', ')}`;
        return needs.some((one) => value[one] === undefined) && `should have ${names} when property ${key} is present`;
      }),
    propertyNames: (schema, value, place) =>
      first(Object.keys(value), (key) => {
        const found = problems(schema, key, place);
        return found.length > 0 && [...found, `${place.path} property name '${key}' is invalid`];
      }),
    additionalProperties(schema, value, place, { properties = {}, patternProperties = {} }) {
      const patterns = Object.keys(patternProperties).map((pattern) => new RegExp(pattern));
      const unknown = Object.keys(value).filter((key) => !Object.hasOwn(properties, key));
      const others = unknown.filter((key) => !patterns.some((pattern) => pattern.test(key)));
      if (schema === false) return others.length > 0 && 'should NOT have additional properties';
      return first(others, (key) => problems(schema, value[key], inside(place, `['${key}']`)));
    },
    properties: (all, value, place, { required = [] }) =>
      first(Object.keys(all), (key) =>
        value[key] === undefined
          ? required.includes(key) && `should have required property '${key}'`
          : problems(all[key], value[key], inside(place, step(key))),
      ),
    patternProperties: (all, value, place) =>
      first(Object.keys(all), (pattern) => {
        const keys = Object.keys(value).filter((key) => new RegExp(pattern).test(key));
        return first(keys, (key) => problems(all[pattern], value[key], inside(place, `['${key}']`)));
      }),
  },
  any: {
    const: (only, value) => !isEqual(only, value) && 'should be equal to constant',
    enum: (/** @type {unknown[]} */ all, value) =>
      !all.some((one) => isEqual(one, value)) && 'should be equal to one of the allowed values',
    not: (schema, value, place) => problems(schema, value, place).length === 0 && 'should NOT be valid',
    anyOf(/** @type {Schema[]} */ all, value, place) {
      const found = all.map((schema) => problems(schema, value, place));
      const hasMatch = found.some(({ length }) => length === 0);
      return !hasMatch && [...found.flat(), `${place.path} should match some schema in anyOf`];
    },
    oneOf(/** @type {Schema[]} */ all, value, place) {
      const found = all.map((schema) => problems(schema, value, place));
      const matches = found.filter(({ length }) => length === 0).length;
      return matches !== 1 && [...found.flat(), `${place.path} should match exactly one schema in oneOf`];
    },
    allOf: (/** @type {Schema[]} */ all, value, place) => first(all, (schema) => problems(schema, value, place)),
    if: (condition, value, place, schema) =>
      problems(schema[problems(condition, value, place).length === 0 ? 'then' : 'else'] ?? true, value, place),
  },
};

/**
 * @param {any} root
 * @param {string} reference
 * @returns {Schema}
 */
function referred(root, reference) {
  const [start, ...steps] = reference.split('/');
  const keys = steps.map((key) => decodeURIComponent(key).replaceAll('~1', '/').replaceAll('~0', '~'));
  const schema = start === '#' ? keys.reduce((outer, key) => outer?.[key], root) : undefined;
  if (schema === undefined) throw new Error(`cannot resolve "${reference}": expected a path like #/definitions/a`);
  return schema;
}

/**
 * @param {Schema} schema
 * @param {unknown} value
 * @param {Place} place
 * @returns {string[]}
 */
function problems(schema, value, place) {
  if (typeof schema === 'boolean') return schema ? [] : [`${place.path} boolean schema is false`];
  if (schema.$ref !== undefined) return problems(referred(place.root, schema.$ref), value, place);
  const type = typeOf(value);
  const allowed = [schema.type ?? type].flat();
  if (!allowed.includes(type) && !(allowed.includes('integer') && Number.isInteger(value))) {
    return [`${place.path} should be ${allowed}`];
  }
  const rules = Object.entries({ ...RULES[type], ...RULES.any }).filter(([keyword]) => schema[keyword] !== undefined);
  const outcome = first(rules, ([keyword, rule]) => rule(schema[keyword], value, place, schema)) ?? [];
  return typeof outcome === 'string' ? [`${place.path} ${outcome}`] : outcome;
}

/**
 * Each problem begins with the path of its value. A choice of schemas gives several.
 * The original puts the schema as text before each path, and so into the names of its checks.
 * @param {Schema} schema
 * @param {unknown} value
 */
const firstProblems = (schema, value) => problems(schema, value, { root: schema, path: String(schema) });

module.exports = { firstProblems };
