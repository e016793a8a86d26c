//! No write of one VU reaches another: to any object that a script can reach, by any means.

use super::*;
#[cfg(feature = "slow-tests")]
use crate::library::MODULES;

/// Statements that change the object `o`, or each of its keys `k`. They may throw.
#[cfg(feature = "slow-tests")]
const MEANS: &[&str] = &[
    "o[k] = 7",
    "o.added = o.name = o.length = o.constructor = o.message = 7",
    "o[0] = o[1] = o[o.length] = 7",
    "o[k]++",
    "({ a: o[k] } = { a: 7 })",
    "delete o[k]",
    "set({}, k, 7, o)",
    "assign(o, { [k]: 7, added: 7 })",
    "defineProperty(o, k, { __proto__: null, get: () => 7 })",
    "defineProperty(o, k, { __proto__: null, writable: false })",
    "apply(__defineGetter__, o, ['added', () => 7])",
    "setPrototypeOf(o, null)",
    "preventExtensions(o)",
    "freeze(o)",
    "new (class extends (function () { return o }) { added = 7; #own = 7; #method() {} })()",
    "captureStackTrace(o)",
    "for (let at = 0; at < mutators.length; at++) try { apply(mutators[at], o, [7, 7]) } catch {}",
];

#[cfg(feature = "slow-tests")]
const SCRIPT: &str = r"
const { ownKeys, getOwnPropertyDescriptor, getPrototypeOf, setPrototypeOf, set, apply } = Reflect;
const { assign, defineProperty, freeze, preventExtensions, isExtensible } = Object;
const { __defineGetter__ } = Object.prototype, { captureStackTrace } = Error;
const mutators = [
  ...['push', 'unshift', 'reverse', 'fill', 'splice', 'sort', 'pop'].map((name) => [][name]),
  Map.prototype.set, Set.prototype.add, Date.prototype.setTime, /a/.compile, new Uint8Array().fill,
];
const modules = NAMES.map((name) => require(name));
delete require('k6/browser').devices; // Any access to it starts a browser.
const http = require('k6/http'), { parseHTML } = require('k6/html');

function roots() {
  const page = parseHTML('<form><a href=/>a</a></form>'), response = http.post('http://a/', '{}');
  const generator = (function* () {})(), thrown = new Error();
  return [
    globalThis, modules, response, page, page.find('a').get(0), page.find('form').get(0),
    new http.CookieJar(), new URL('http://a/?b').searchParams, generator, (async function* () {})(),
    async () => {}, [].values(), [].values().map(String), ''.matchAll(/a/g), ''[Symbol.iterator](),
    new Map().keys(), new Set().keys(), thrown, require('jslib/k6chaijs').expect(1), ((it) => it)`a`,
  ];
}

/** Each object that can be reached, with a text for all that can be seen of it. */
function survey() {
  const all = new Map(roots().map((root) => [root, '']));
  const shown = (value) => {
    if (Object(value) !== value) return String(value);
    if (!all.has(value)) all.set(value, '');
    return typeof value;
  };
  for (const object of all.keys()) {
    const parts = [shown(getPrototypeOf(object)), isExtensible(object)];
    for (const key of ownKeys(object)) {
      const { value, get, set, ...flags } = getOwnPropertyDescriptor(object, key);
      parts.push(String(key), shown(key === 'timeOrigin' ? value === 7 : value), shown(get), shown(set), Object.values(flags));
      // Assertions and selections make a new object for each read.
      if (get && all.size < 6000 && !object.__flags) try { parts.push(shown(object[key])) } catch {}
    }
    if (object instanceof Map || object instanceof Set || object instanceof Date || object instanceof RegExp) {
      try { parts.push(object.size ?? String(object)) } catch {}
    }
    all.set(object, parts.join(' '));
  }
  return all;
}

exports.look = () => [...survey().values()];
exports.write = () => {
  const objects = [...survey().keys()], keys = objects.map(ownKeys);
  let written = 0;
  for (let at = objects.length - 1; at >= 0; at--) {
    const o = objects[at], count = IS_FOR_KEYS ? keys[at].length : 1;
    for (let key = 0; key < count; key++) {
      const k = keys[at][key];
      try { MEANS; written++ } catch {}
    }
  }
  return written;
};
";

#[cfg(feature = "slow-tests")]
fn call(vu: &mut Vu, function: &str) -> String {
    vu.call(function, None, true).unwrap();
    finish(vu).unwrap().unwrap()
}

#[cfg(feature = "slow-tests")]
#[test]
fn no_write_to_a_shared_object_reaches_another_vu() {
    let names: Vec<&str> = MODULES.iter().map(|(name, _)| *name).collect();
    let with = |means: &str| {
        let is_for_keys = means.contains("[k]") || means.contains(", k,");
        let code = (SCRIPT.replace("NAMES", &serde_json::json!(names).to_string()))
            .replace("IS_FOR_KEYS", &is_for_keys.to_string())
            .replace("MEANS", means);
        program(&code, Limits { stretch: Duration::from_secs(60), ..Limits::default() }).unwrap()
    };
    let look = |program: &Program| -> Vec<String> {
        serde_json::from_str(&call(&mut vu(program, 1, &Rc::default()), "look")).unwrap()
    };
    let before = look(&with(""));
    assert!(before.len() > 2_000, "{}", before.len());
    for means in MEANS {
        let program = with(means);
        // The writer is the first to load each file, and lives on while the other VU looks.
        let mut writer = vu(&program, 1, &Rc::default());

        let written: u32 = call(&mut writer, "write").parse().unwrap();

        assert!(written > 1_000, "{means}: {written}");
        let after = look(&program);
        assert_eq!(before.iter().zip(&after).find(|(old, new)| old != new), None, "{means}");
    }
}

#[test]
fn a_vu_keeps_its_changes_while_others_run() {
    let code = "const { sleep } = require('k6'), { Assertion, expect } = require('jslib/k6chaijs');
        const own = __VU;
        Assertion.addMethod('owner', () => own);
        Error.prepareStackTrace = () => own;
        exports.default = () => {
            if (own > 1) [Date.now, Array.prototype[1], Error.stackTraceLimit] = [() => own, own, own];
            sleep(1);
            return [Math.min(Date.now(), 9), [][1], Error.stackTraceLimit, new Error().stack, expect().owner()];
        }";
    let (program, lines) = (program(code, Limits::default()).unwrap(), Rc::default());
    let mut vus = [1, 2, 3].map(|number| vu(&program, number, &lines));
    for vu in &mut vus {
        vu.call("default", None, true).unwrap();
        while !matches!(vu.step(Reply::Done), Next::Asks(Ask::Sleep(_))) {}
    }

    let seen = vus.each_mut().map(|vu| finish(vu).unwrap().unwrap());

    assert_eq!(seen, ["[9,null,10,1,1]", "[2,2,2,2,2]", "[3,3,3,3,3]"]);
}
