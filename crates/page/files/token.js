// The token with which this browser has signed in. The storage belongs to one origin, unlike a cookie, which a
// browser would also send to every other port of the gate's host.

const KEY = "hyperscale-token";

/** @type {string | null} Serves this page if the browser allows no storage. */
let remembered = null;

/** @returns {string | null} */
export function storedToken() {
  try {
    return localStorage.getItem(KEY) ?? remembered;
  } catch {
    return remembered;
  }
}

/** @param {string} token */
export function storeToken(token) {
  remembered = token;
  try {
    localStorage.setItem(KEY, token);
  } catch (error) {
    console.warn("The browser does not store the token, so each page asks for it.", error);
  }
}
