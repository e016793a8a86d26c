// Values as text for messages and check names.
'use strict';
const config = require('./config.js');
const { shorten, fitList } = require('./layout.js');
const { typeOf, nameOf } = require('./values.js');

/** @typedef {import('./layout.js').Item} Item */

// Quotes, and control and format characters.
const ESCAPED =
  /['\p{Cc}\u00ad\u0600-\u0604\u070f\u200c-\u200f\u2028-\u202f\u2060-\u206f\ufeff\ufff0-\uffff]|\u17b4|\u17b5/gu;
const SHORT_ESCAPES = new Map([["'", "'"], ['\b', 'b'], ['\f', 'f'], ['\n', 'n'], ['\r', 'r'], ['\t', 't']]);
const ERROR_BASICS = /^(name|message|stack|description|number|fileName|(line|column)(Number)?)$/;
const HOOKS = [Symbol.for('chai/inspect'), Symbol.for('nodejs.util.inspect.custom'), 'inspect'];

/** @type {(c: string) => string} */
const escaped = (c) => `\\${SHORT_ESCAPES.get(c) ?? `u${c.charCodeAt(0).toString(16).padStart(4, '0')}`}`;

/**
 * A value that contains no others; null for the rest.
 * @param {any} value
 * @param {string} type
 * @param {number} room
 * @returns {string | null}
 */
function showSimple(value, type, room) {
  switch (type) {
    case 'undefined':
    case 'null':
    case 'boolean':
    case 'Boolean':
    case 'symbol':
    case 'Symbol':
      return String(value?.valueOf() ?? value);
    case 'number':
    case 'Number':
      if (value === 0) return Object.is(value, 0) ? '+0' : '-0';
      return Number.isFinite(Number(value)) ? shorten(String(value), room) : String(value);
    case 'bigint':
    case 'BigInt':
      return `${shorten(String(value), room - 1)}n`.replace(/^…n/, '…');
    case 'string':
    case 'String':
      return `'${shorten(value.replace(ESCAPED, escaped), room - 2)}'`;
    case 'function':
      return value.name ? `[Function ${shorten(String(value.name), room - '[Function ]'.length)}]` : '[Function]';
    case 'Date': {
      const [day, time] = value.toJSON()?.split('T') ?? [];
      return day ? `${day}T${shorten(time, room - day.length - 1)}` : 'Invalid Date';
    }
    case 'RegExp':
      return `/${shorten(value.source, room - value.flags.length - 2)}/${value.flags}`;
    case 'Promise':
    case 'WeakMap':
    case 'WeakSet':
      return `${type}{…}`;
    case 'ArrayBuffer':
    case 'DataView':
    case 'Generator':
      return '';
    default:
      return null;
  }
}

/** Shows one value. An object that occurs in it again is shown as `[Circular]`. */
class Printer {
  /** @type {Set<object>} */
  objects = new Set();
  /** @type {Set<object>} */
  ancestors = new Set();

  /**
   * @param {any} value
   * @param {number} room
   * @returns {string}
   */
  show(value, room) {
    const type = typeOf(value);
    const simple = showSimple(value, type, room);
    if (simple !== null) return simple;
    if (this.ancestors.has(value)) return '[Circular]';
    this.ancestors.add(value);
    const text = this.composite(value, type, room);
    this.ancestors.delete(value);
    return text;
  }

  /**
   * @param {any} value
   * @param {string} type
   * @param {number} room
   * @returns {string}
   */
  composite(value, type, room) {
    /** @type {(one: any, room: number) => Item} */
    const element = (one, room) => ({ text: this.show(one, room), label: 0 });
    /** @type {(open: string, close: string, inner: (room: number) => string) => string} */
    const between = (open, close, inner) => {
      const text = inner(room - open.length - close.length - 2);
      return text || value.length || value.size ? `${open} ${text} ${close}` : open + close;
    };
    if (type === 'Set') return between('Set{', '}', (room) => fitList([...value], room, element));
    if (type === 'Map')
      return between('Map{', '}', (room) => fitList([...value], room, (pair, room) => this.pair(pair, room)));
    if (type === 'Arguments' || ArrayBuffer.isView(value)) {
      return between(`${type}[`, ']', (room) => fitList(/** @type {any} */ (value), room, element));
    }
    if (type === 'Array') {
      const named = Object.keys(value).filter((key) => !/^\d+$/.test(key));
      return between('[', ']', (room) => {
        const elements = fitList(value, room, element);
        return elements + (named.length > 0 ? `, ${this.properties(value, named, room - elements.length)}` : '');
      });
    }
    if (type === 'Error') {
      const title = value.name + (value.message ? `: ${shorten(String(value.message), room - value.name.length)}` : '');
      const keys = Object.getOwnPropertyNames(value).filter((key) => !ERROR_BASICS.test(key));
      return keys.length > 0 ? `${title} { ${this.properties(value, keys, room - title.length - 5)} }` : title;
    }
    const hook = HOOKS.find((key) => typeof value[key] === 'function');
    const custom = hook && value[hook](2, { truncate: room });
    if (custom) return typeof custom === 'string' ? custom : this.show(custom, room);
    return this.object(value, type, room);
  }

  /**
   * @param {any} value
   * @param {string} type
   * @param {number} room
   * @returns {string}
   */
  object(value, type, room) {
    const isPlain = [null, Object.prototype].includes(Object.getPrototypeOf(value)) || value.constructor === Object;
    const name = isPlain ? '' : (Symbol.toStringTag in value ? type : nameOf(value.constructor)) || '<Anonymous Class>';
    const keys = Reflect.ownKeys(value);
    if (keys.length === 0) return `${name}{}`;
    if (this.objects.has(value)) return `${name}[Circular]`;
    this.objects.add(value);
    return `${name}{ ${this.properties(value, keys, room - name.length - 4)} }`;
  }

  /**
   * @param {any} value
   * @param {(string | symbol)[]} keys
   * @param {number} room
   * @returns {string}
   */
  properties(value, keys, room) {
    return fitList(keys, room, (key, room) => {
      let label = `[${String(key)}]: `;
      if (typeof key === 'string') {
        const quoted = JSON.stringify(key).slice(1, -1).replaceAll("'", "\\'").replaceAll('\\"', '"');
        label = /^[a-z_]\w*$/i.test(key) ? `${key}: ` : `'${quoted}': `;
      }
      return { text: label + this.show(value[key], room - label.length), label: label.length };
    });
  }

  /**
   * @param {[any, any]} entry
   * @param {number} room
   * @returns {Item}
   */
  pair([key, value], room) {
    const label = `${this.show(key, room - ' => '.length)} => `;
    return { text: label + this.show(value, room - label.length), label: label.length };
  }
}

/** @type {(value: any) => string} */
const inspect = (value) => new Printer().show(value, config.truncateThreshold || Infinity);

/**
 * As `inspect`, but a function, an array, or an object that is still too long is only outlined.
 * @param {any} value
 * @returns {string}
 */
function display(value) {
  const text = inspect(value);
  if (text.length < (config.truncateThreshold || Infinity)) return text;
  const tag = Object.prototype.toString.call(value);
  if (tag === '[object Function]') return value.name ? `[Function: ${value.name}]` : '[Function]';
  if (tag === '[object Array]') return `[ Array(${value.length}) ]`;
  if (tag !== '[object Object]') return text;
  const keys = Object.keys(value);
  return `{ Object (${keys.slice(0, 2).join(', ')}${keys.length > 2 ? ', ...' : ''}) }`;
}

/** @type {(a: any, b: any) => number} */
const compareByInspect = (a, b) => (inspect(a) < inspect(b) ? -1 : 1);

module.exports = { inspect, display, compareByInspect };
