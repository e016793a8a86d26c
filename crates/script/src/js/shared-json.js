// A VU's own view of large JSON that all VUs share. It behaves like a parsed copy, which the VU can change.
//
// A large array or object is a proxy. Its target has the members that the VU has changed, and the others are parsed
// when they are read. The VU keeps the members that it has read recently, so that it sees its changes inside them. An
// older member is dropped again, unless it has changed or the script still refers to it.
'use strict';

// A script may replace these.
const { parse, stringify } = JSON;
const { defineProperty, hasOwn } = Object;

/** The JSON of the members that a VU keeps has about this many characters. */
const KEPT_CHARS_MAX = 128 << 10;
/** A shorter string is parsed again for each read. */
const KEPT_STRING_CHARS_MIN = 4 << 10;
/** Members that must stay could otherwise be examined again for each new one. */
const EXAMINED_MAX = 4;

/** @typedef {{ owner: Container, key: string, json: string, value: any }} Kept */

/** @param {Kept} member */
function hasChanged({ value, json }) {
  if (typeof value !== 'object') return false;
  try {
    return stringify(value) !== json;
  } catch {
    return true; // It has gained a cycle or a BigInt.
  }
}

/**
 * Lets go of a member's value. Returns false, and keeps the value, if the script still refers to it.
 * @param {Kept} member
 */
function release(member) {
  if (typeof member.value !== 'object') return true;
  const reference = new WeakRef(member.value);
  member.value = undefined;
  member.value = reference.deref();
  return member.value === undefined;
}

/** The members that a VU has read, the oldest first. */
class RecentMembers {
  /** @type {Set<Kept>} */
  members = new Set();
  chars = 0;

  /** @param {Kept} member */
  add(member) {
    for (let examined = 0; examined < EXAMINED_MAX && this.chars > KEPT_CHARS_MAX; examined++) this.dropOldest();
    this.members.add(member);
    this.chars += member.json.length;
    member.owner.kept.set(member.key, member);
  }

  /** @param {Kept} member */
  remove(member) {
    this.members.delete(member);
    this.chars -= member.json.length;
    member.owner.kept.delete(member.key);
  }

  dropOldest() {
    const [oldest] = this.members;
    if (hasChanged(oldest)) {
      oldest.owner.adopt(oldest.key);
    } else if (release(oldest)) {
      this.remove(oldest);
    } else {
      this.members.delete(oldest);
      this.members.add(oldest);
    }
  }
}

/** The handler of the proxy for one large array or object. */
class Container {
  /** @type {Map<string, Kept>} */
  kept = new Map();
  /** @type {Set<string>} */
  deleted = new Set();
  isSealed = false;

  /** @param {number} id @param {RecentMembers} recent */
  constructor(id, recent) {
    this.id = id;
    this.recent = recent;
    /** For an array, the number of shared elements that the VU has not cut off. */
    this.length = host.jsonLength(id);
    /** @type {any} */
    this.target = this.length === undefined ? {} : Object.assign([], { length: this.length });
  }

  /** Whether a member is in the shared data, and has been neither adopted nor removed. @param {string | symbol} key */
  isShared(key) {
    if (typeof key !== 'string' || this.isSealed || hasOwn(this.target, key) || this.deleted.has(key)) return false;
    if (this.length === undefined) return host.jsonHas(this.id, stringify(key));
    const index = Number(key) >>> 0;
    return index < this.length && String(index) === key;
  }

  /** @param {string} key */
  read(key) {
    const kept = this.kept.get(key);
    if (kept) return kept.value;

    const json = host.jsonMember(this.id, this.length === undefined ? stringify(key) : key);
    if (typeof json === 'number') return this.store(key, proxyOf(json, this.recent));

    const value = parse(json);
    const isObject = typeof value === 'object' && value !== null;
    if (isObject || json.length >= KEPT_STRING_CHARS_MIN) this.recent.add({ owner: this, key, json, value });
    return value;
  }

  /** @param {string} key @param {unknown} value */
  store(key, value) {
    this.forget(key);
    defineProperty(this.target, key, { value, writable: true, enumerable: true, configurable: true });
    return value;
  }

  /** Makes a shared member the VU's own. @param {string} key */
  adopt(key) {
    if (this.isShared(key)) this.store(key, this.read(key));
    else this.forget(key);
  }

  /** @param {string} key */
  forget(key) {
    const kept = this.kept.get(key);
    if (kept) this.recent.remove(kept);
  }

  /** @param {string} key @param {() => boolean} write Changes the target. */
  change(key, write) {
    this.adopt(key);
    const isChanged = write();
    if (this.length !== undefined) this.length = Math.min(this.length, this.target.length);
    return isChanged;
  }

  // The traps of the proxy.

  /** @param {object} target @param {any} key @param {unknown} receiver */
  get(target, key, receiver) {
    return this.isShared(key) ? this.read(key) : Reflect.get(target, key, receiver);
  }

  /** @param {object} target @param {any} key */
  has(target, key) {
    return this.isShared(key) || key in target;
  }

  /** @param {object} target @param {any} key */
  getOwnPropertyDescriptor(target, key) {
    if (!this.isShared(key)) return Reflect.getOwnPropertyDescriptor(target, key);
    return { value: this.read(key), writable: true, enumerable: true, configurable: true };
  }

  /**
   * Without this trap, QuickJS would refuse to change the `length` of an array.
   * @param {object} target @param {any} key @param {unknown} value @param {unknown} receiver
   */
  set(target, key, value, receiver) {
    return this.change(key, () => Reflect.set(target, key, value, key === 'length' ? target : receiver));
  }

  /** @param {object} target @param {any} key @param {PropertyDescriptor} descriptor */
  defineProperty(target, key, descriptor) {
    return this.change(key, () => Reflect.defineProperty(target, key, descriptor));
  }

  /** @param {object} target @param {any} key */
  deleteProperty(target, key) {
    this.forget(key);
    const isDeleted = Reflect.deleteProperty(target, key);
    if (isDeleted && this.isShared(key)) this.deleted.add(key);
    return isDeleted;
  }

  /** @param {any} target */
  ownKeys(target) {
    const isPresent = (/** @type {string} */ key) => hasOwn(target, key) || this.isShared(key);
    /** @type {string[]} */
    const ordered = this.length === undefined
      ? parse(host.jsonKeys(this.id)).filter((/** @type {string} */ key) => !this.deleted.has(key))
      : Array.from({ length: target.length }, (_, index) => String(index));
    return [...new Set([...ordered.filter(isPresent), ...Reflect.ownKeys(target)])];
  }

  /** A proxy that cannot be extended must have all its members in its target. @param {object} target */
  preventExtensions(target) {
    for (const key of this.ownKeys(target)) if (typeof key === 'string') this.adopt(key);
    this.isSealed = true;
    return Reflect.preventExtensions(target);
  }
}

/** @type {(id: number, recent: RecentMembers) => object} */
function proxyOf(id, recent) {
  const container = new Container(id, recent);
  return new Proxy(container.target, container);
}

module.exports = { viewOf: (/** @type {number} */ root) => proxyOf(root, new RecentMembers()) };
