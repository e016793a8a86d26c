// `k6/secrets`.
'use strict';

/** @param {unknown} name */
async function get(name) {
  const value = host.secret(String(name));
  if (value !== undefined) return value;
  throw new Error(
    `no value for secret "${name}": give it with --secret-source=mock=${name}=…, or as an environment variable`,
  );
}

/** @param {string} name */
const source = (name) => ({ get: (/** @type {unknown} */ key) => get(name === 'default' ? key : `${name}/${key}`) });

module.exports = { get, source };
