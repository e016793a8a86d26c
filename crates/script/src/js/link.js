// Makes the modules of a script for one VU after the other. They are compiled once a realm.
(function (modules, entry, outside) {
  'use strict';
  const { builtin, checkRequire, open, settle, pump, missing, locate, takesDefaultMember } = outside;
  // What compiled TypeScript decorators call.
  globalThis.babelHelpers = {
    decorate(decorators, target, key, property) {
      const isClass = key === undefined;
      let value = isClass ? target : property === null ? Object.getOwnPropertyDescriptor(target, key) : property;
      for (const decorator of decorators.reverse()) {
        value = (isClass ? decorator(value) : decorator(target, key, value)) || value;
      }
      if (!isClass && value) Object.defineProperty(target, key, value);
      return value;
    },
  };
  globalThis.open = (path, mode) => open(entry, path, mode);
  // Both `import x` and `import { x }` find the members of a module that is one object.
  const spread = (value) => {
    if (value?.default === undefined || value.default === value) return { ...value, default: value };
    if (value.__esModule) return { ...value, default: value.default };
    return { ...value, get default() { return takesDefaultMember() ? value.default : value; } };
  };
  const others = (exports) => (other) => {
    for (const key in other) {
      if (key === 'default' || key in exports) continue;
      Object.defineProperty(exports, key, { enumerable: true, configurable: true, get: () => other[key] });
    }
  };

  // As a closure of each VU it would refer to itself, and keep its memory until the next garbage collection.
  const load = (name, loaded, cjs) => {
    if (name in loaded) return loaded[name];
    const module = modules[name];
    if (!module) return (loaded[name] = builtin(name));
    const { kind, run, imports, required } = module;
    if (kind === 'json') return (loaded[name] = { default: run() });
    // All VUs have the same built-in modules, so it is enough that the first one checks them.
    if (globalThis.__VU === 0) {
      for (const [source, member, error] of required) {
        if (!(member in load(source, loaded, cjs))) throw new SyntaxError(error);
      }
    }
    const from = (text) => {
      if (!Object.hasOwn(imports, text)) missing(name, String(text));
      return load(imports[text] || text, loaded, cjs);
    };
    const require = (text) => {
      checkRequire();
      const found = from(text);
      const name = imports[text] || text;
      if (name in cjs) return cjs[name].exports;
      return name in modules && modules[name].kind !== 'json' ? found : found.default;
    };
    const bound = run((path, mode) => open(name, path, mode), require);
    if (kind === 'cjs') {
      const own = (cjs[name] = { exports: {} });
      loaded[name] = own.exports;
      bound.call(own.exports, own.exports, own);
      return (loaded[name] = spread(own.exports));
    }
    // What bundlers add to a module of CommonJS looks for the mark.
    const exports = (loaded[name] = Object.defineProperty({}, '__esModule', { value: true }));
    const meta = { get url() { return locate(name, ''); }, resolve: (text) => locate(name, String(text)) };
    const done = bound(from, exports, others(exports), meta, async (text) => from(text));
    if (kind === 'async') settle(done, pump);
    return exports;
  };

  return function instantiate() {
    const loaded = Object.create(null);
    const cjs = Object.create(null); // What CommonJS modules export, as they are.
    const exports = load(entry, loaded, cjs);
    return entry in cjs ? cjs[entry].exports : exports;
  };
})
