// Lists the members of an object. Runs in k6 and in Hyperscale.

/** @param {any} object @param {string} name */
function typeOf(object, name) {
  let value;
  try {
    value = object[name];
  } catch {
    return 'throws';
  }
  if (value === null) return 'null';
  if (value instanceof ArrayBuffer) return 'ArrayBuffer';
  return Array.isArray(value) ? 'array' : typeof value;
}

/** @param {any} object */
export function members(object) {
  /** @type {Record<string, string>} */
  const found = {};
  const keys = Object.keys(object);
  const ends = [null, Object.prototype, Function.prototype, Array.prototype];
  for (let holder = object; holder === object || !ends.includes(holder); holder = Object.getPrototypeOf(holder)) {
    for (const name of Object.getOwnPropertyNames(holder)) {
      if (name === 'constructor' || Object.prototype.hasOwnProperty.call(found, name)) continue;
      const where = keys.includes(name) ? 'in keys' : holder === object ? 'hidden' : 'inherited';
      found[name] = `${typeOf(object, name)}, ${where}`;
    }
  }
  return found;
}
