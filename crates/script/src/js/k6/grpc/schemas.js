// The `.proto` files and descriptor sets that a gRPC client has loaded.
'use strict';

const HEALTH = 'grpc.health.v1.Health';
/** The compiler has these files. */
const BUILT_IN = [
  'any', 'api', 'compiler/plugin', 'descriptor', 'duration', 'empty', 'field_mask', 'source_context', 'struct',
  'timestamp', 'type', 'wrappers',
].map((name) => `google/protobuf/${name}.proto`);
const DEFINITION = /\bservice\s+(\w+)\s*\{|\brpc\s+(\w+)\s*\(\s*(stream\s)?[^)]*\)\s*returns\s*\(\s*(stream\s)?/g;
const STRING_OR_COMMENT = /("(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')|\/\/.*|\/\*[^]*?\*\//g;
const STRING_OR_IMPORT = /\bimport\s*(?:public\s*|weak\s*)?["']([^"']+)["']|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'/g;

/**
 * @typedef {{ package: string, service: string, full_method: string, name: string }} MethodInfo
 * @typedef {{ file: HostFile, methods: MethodInfo[], imports: string[] }} Source
 */

/**
 * Reads the methods and the imports of a `.proto` file.
 * @param {string[]} folders
 * @param {string} name
 * @returns {Source}
 */
function readSource(folders, name) {
  const { key, text } = host.carry(folders, name);
  const withoutComments = text.replace(STRING_OR_COMMENT, '$1 ');
  const imports = [...withoutComments.matchAll(STRING_OR_IMPORT)].map(([, path]) => path).filter(Boolean);

  const code = text.replace(STRING_OR_COMMENT, ' ');
  const scope = code.match(/\bpackage\s+([\w.]+)\s*;/)?.[1].concat('.') ?? '';
  const methods = [];
  let service = '';
  for (const [, next, method, input, output] of code.matchAll(DEFINITION)) {
    service = next ?? service;
    if (!method) continue;
    const names = { package: scope.slice(0, -1), service, full_method: `/${scope}${service}/${method}` };
    methods.push({ ...names, name: method, is_client_stream: !!input, is_server_stream: !!output });
  }
  return { file: [name, key], methods, imports };
}

/**
 * Throws before the test if the files do not compile, as k6 does. Otherwise, each call would throw.
 * @param {HostFile[]} files
 * @param {string[]} [services] Those that the first file defines, if they are known.
 */
function check(files, services) {
  const mistake = host.schemaError(files);
  if (mistake === undefined) return;
  if (host.meets('GrpcSchema') || !services || !host.toleratesSchema(services, mistake)) throw new Error(mistake);
}

class Schemas {
  /** @type {Map<string, HostFile>} By their keys. */
  #files = new Map();
  /** @type {HostFile[]} */
  #sets = [];
  /** @type {Map<string, HostFile[]>} The file that defines each service, and then the files that came with it. */
  #services = new Map();

  /** @param {string} path */
  addSet(path) {
    /** @type {HostFile} */
    const set = [`${path.replace(/\.protoset$/, '')}.protoset`, host.carry(['.', ''], path).key];
    this.#sets.push(set);
    check([set]);
  }

  /**
   * Adds files with all that they import, and returns their methods.
   * @param {string[]} folders
   * @param {string[]} names
   */
  addFiles(folders, names) {
    /** @type {Source[]} */
    const sources = [];
    const wanted = new Set(names);
    for (const name of wanted) {
      if (BUILT_IN.includes(name)) continue;
      const source = readSource(folders, name);
      sources.push(source);
      source.imports.forEach((other) => wanted.add(other));
    }

    for (const { file, methods } of sources) {
      const files = [file, ...sources.map((source) => source.file).filter((other) => other !== file)];
      const services = methods.map((method) => method.full_method.split('/')[1]);
      if (names.includes(file[0])) check(files, services);
      this.#files.set(file[1], file);
      for (const service of services) this.#services.set(service, files);
    }
    return sources.flatMap(({ methods }) => methods);
  }

  /**
   * All files, because an `Any` can hold any of their types. Those that define the service come first.
   * @param {string} service
   */
  filesFor(service) {
    const own = this.#services.get(service);
    if (!own) return service === HEALTH ? [] : [...this.#sets, ...this.#files.values()];

    const others = [...this.#files.values()].filter(([name]) => !own.some(([known]) => known === name));
    return [...own, ...others, ...this.#sets];
  }
}

module.exports = { Schemas, HEALTH };
