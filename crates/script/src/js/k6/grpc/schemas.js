// The `.proto` files and descriptor sets that a gRPC client has loaded.
'use strict';

const HEALTH = 'grpc.health.v1.Health';
const DEFINITION = /\bservice\s+(\w+)\s*\{|\brpc\s+(\w+)\s*\(\s*(stream\s)?[^)]*\)\s*returns\s*\(\s*(stream\s)?/g;

class Schemas {
  /** @type {HostFile[]} */
  #files = [];
  /** @type {HostFile[]} */
  #sets = [];
  /** @type {Map<string, HostFile>} The file that defines each service. */
  #services = new Map();

  /** @param {string} path */
  addSet(path) {
    this.#sets.push([`${path.replace(/\.protoset$/, '')}.protoset`, host.carry(['.', ''], path).key]);
  }

  /**
   * Adds a file with all that it imports, and returns their methods.
   * @param {string[]} folders
   * @param {string} name
   * @returns {{ package: string, service: string, full_method: string, name: string }[]}
   */
  addFile(folders, name) {
    if (name.startsWith('google/protobuf/') || this.#files.some(([known]) => known === name)) return [];
    const { key, text } = host.carry(folders, name);
    /** @type {HostFile} */
    const file = [name, key];
    this.#files.push(file);
    const code = text.replace(/"[^"\n]*"|\/\/.*|\/\*[^]*?\*\//g, '');
    const scope = code.match(/package\s+([\w.]+)\s*;/)?.[1].concat('.') ?? '';
    const methods = [];
    let service = '';
    for (const [, next, method, input, output] of code.matchAll(DEFINITION)) {
      if (next) {
        this.#services.set(scope + (service = next), file);
        continue;
      }
      const names = { package: scope.slice(0, -1), service, full_method: `/${scope}${service}/${method}` };
      methods.push({ ...names, name: method, is_client_stream: !!input, is_server_stream: !!output });
    }
    const imports = [...text.matchAll(/^\s*import\s+(?:public\s+|weak\s+)?"([^"]+)"/gm)];
    return [...methods, ...imports.flatMap(([, other]) => this.addFile(folders, other))];
  }

  /**
   * The file that defines the service comes first. Without files, it is built in, or the server is asked.
   * @param {string} service
   * @param {boolean} reflects
   */
  filesFor(service, reflects) {
    const file = this.#services.get(service);
    if (file) return [file, ...this.#files.filter((other) => other !== file)];
    if (reflects || service === HEALTH) return [];
    return this.#sets.length > 0 ? this.#sets : this.#files;
  }
}

module.exports = { Schemas, HEALTH };
