// The functions that Rust gives to the JavaScript in this folder: see `api.rs`.

/** Text, bytes, or a list of both, which stands for its parts joined. */
type HostBytes = string | ArrayBuffer | ArrayBufferView | null | undefined | HostBytes[];
type HostTags = Record<string, unknown> | null | undefined;
/** A cookie jar from `newJar()`; without one, that of the VU. */
type HostJar = object | null | undefined;
/** What the parameters of a request do not say: the type of its body, the name of its URL, or why it cannot be sent. */
type HostExtras = { type?: string; name?: string; mistake?: string; lacksUrl?: boolean };
type HostRequest = [method: string, url: string, body: unknown, params: unknown, extras: HostExtras | undefined];
type HostField = [name: string, value: string];
/** A file that travels with the test: its name in a step, and the key from `carry()`. */
type HostFile = [name: string, key: string];

/** A step of a protocol, with the keys that it has in test files. */
interface HostCall {
  protocol: string;
  keys: object;
  /** Milliseconds; a minute by default. */
  timeout?: number;
  /** For each key that names files. */
  files?: Record<string, HostFile[]>;
  jar?: HostJar;
}

type HostEventKind = 'text' | 'binary' | 'ping' | 'pong' | 'end';
/** What has happened on a connection. An end has a code, and its reason as the body of the answer. */
type HostProtocolEvent = { connection: number; kind: HostEventKind; code?: number };

interface HostAnswer {
  error?: string;
  status?: number;
  body?: string | ArrayBuffer;
  /** Reading `body` throws, and says why it was not kept. */
  isUnreadable?: true;
  headers: HostField[];
  trailers: HostField[];
  /** Of the protocol's own metrics. Times are in seconds. */
  values?: [name: string, value: number][];
  /** Values that a later one with the same ID replaces. */
  provisional?: [id: number, name: string, value: number][];
  /** For a step with `listen`. */
  event?: HostProtocolEvent;
  isLate: boolean;
  /** The step cannot be taken as it is written, so nothing was sent. */
  isMistake: boolean;
  /** Milliseconds. */
  took: number;
}

/** A part of a stream of server-sent events. */
type HostPart = { kind: 'head' } | { kind: 'event'; lines: string[] };
/** The end of the operation `id`, or a part of its response. */
type HostEnd = { id: number; value?: Record<string, unknown>; error?: string; part?: HostPart };
type HostEvent = HostEnd | { heard: HostAnswer };

/** A parsed page. Its nodes are numbers, and the document itself is 0. */
type HostDoc = object;

/** See `html.rs`. */
interface HostDom {
  parse(text: string): HostDoc;
  /** The `nodeType` of the DOM. */
  kind(doc: HostDoc, node: number): 1 | 3 | 8 | 9 | 10;
  name(doc: HostDoc, node: number): string;
  data(doc: HostDoc, node: number): string;
  parent(doc: HostDoc, node: number): number | undefined;
  first(doc: HostDoc, node: number): number | undefined;
  last(doc: HostDoc, node: number): number | undefined;
  next(doc: HostDoc, node: number): number | undefined;
  previous(doc: HostDoc, node: number): number | undefined;
  children(doc: HostDoc, node: number): number[];
  elements(doc: HostDoc, node: number): number[];
  attributes(doc: HostDoc, node: number): HostField[];
  attribute(doc: HostDoc, node: number, name: string): string | undefined;
  text(doc: HostDoc, nodes: number[]): string;
  inner(doc: HostDoc, node: number): string;
  find(doc: HostDoc, nodes: number[], selector: string): number[];
  filter(doc: HostDoc, nodes: number[], selector: string): number[];
}

/** The signs of a kind of CSV. An empty one never matches. */
interface CsvDialect {
  delimiter: string;
  newline: string;
  quote: string;
  escape: string;
  comment: string;
}

interface CsvRecord {
  fields: string[];
  /** Position after the record and its line break. */
  end: number;
  problems: [code: 'InvalidQuotes' | 'MissingQuotes', position: number][];
}

declare const host: {
  /** Whether the script has k6's dialect. Use `meets()` where a warning would help. */
  readonly followsK6: boolean;
  /** The call has met a difference of `differences.rs`. Returns whether to do as k6 does, and may warn. */
  meets(difference: string): boolean;

  // `__ENV`: see `Environment` in `bundle.rs`.
  readonly guardsEnvironment: boolean;
  readonly withheld: string[];
  readonly likelyWithheld: string[];
  /** As JSON. */
  scenarioEnvironment(): string | undefined;

  // Requests
  readonly userAgent: string;
  /** See `response.rs`. */
  readonly response: {
    readonly prototype: object;
    readonly fields: Record<string, (response: object) => unknown>;
    json(response: object, path?: string): unknown;
    jsonOfText(text: string, path?: string): unknown;
    timings(response: object, make: (...times: number[]) => unknown): unknown;
  };
  fetch(method: string, url: string, body: unknown, params: unknown): object;
  fetch(...request: HostRequest): object;
  batch(requests: HostRequest[]): object[];
  /** Names and values in turn, as the body of a form. */
  form(parts: string[]): string;
  /** With names as Go writes them, and the values of each joined. */
  headers(fields: HostField[]): Record<string, string>;
  expect(statuses: unknown[] | null | undefined): void;
  newJar(): object;
  cookies(jar: HostJar, url: string): [name: string, value: string][];
  setCookie(jar: HostJar, url: string, name: string, value: string, attributes: string): boolean;
  removeCookie(jar: HostJar, url: string, name: string): void;
  call(step: HostCall): HostAnswer;

  // The event loop
  /** Returns a response at once if the request cannot be sent. */
  startFetch(id: number, request: HostRequest): object | undefined;
  /** Starts a request whose response is read with `nextPart()`. */
  startStream(id: number, request: HostRequest): void;
  start(id: number, step: HostCall): void;
  /** Returns nothing when the time has come. A negative time is that of a timer which is overdue. */
  wait(withinMs: number, listens: HostCall[]): HostEvent | undefined;
  /** Waits for the next part or the end of a stream, and closes it unless it `goesOn`. */
  nextPart(id: number, goesOn: boolean): HostEnd;

  // Metrics
  check(name: string, passed: boolean, tags?: HostTags): void;
  /** Creates k6's `check()`, which passes each result to `record`. */
  newCheck(
    record: (name: string, passed: boolean, tags?: HostTags) => void,
    asyncFunction: object,
    validateTags: (tags: unknown) => void,
  ): (value: unknown, sets: Record<string, unknown>, tags?: HostTags) => boolean;
  /** The kinds are counter, gauge, rate, and trend. Returns the number for `record()`. */
  metric(name: string, kind: 0 | 1 | 2 | 3, isTime: boolean): number;
  record(metric: number, value: number, tags: HostTags): void;
  /** Throws as `record()` would, so that a call with invalid tags is not sent. */
  checkTags(tags: unknown): void;
  /** Returns the time for `leave()`. */
  enter(group: string): number;
  leave(outerGroup: string, since: number): void;
  tag(name: string): string | undefined;
  tagNames(): string[];
  setTag(name: string, value: string | undefined): void;
  setMetadata(name: string, value: string | undefined): void;

  // The VU and its test
  /** Milliseconds on a monotonic clock. */
  time(): number;
  sleep(seconds: number): void;
  /** Announces that timers or connections are left when the current function returns. */
  later(): void;
  milliseconds(duration: string): number | undefined;
  readonly place: { vu(): number; vuInTest(): number; iteration(): number; iterationInInstance(): number; iterationInTest(): number };
  instance(): { completed: number; interrupted: number; active: number; initialized: number; milliseconds: number };
  scenario(): { name: string; executor: string; startTime: number; progress: number };
  /** As JSON. */
  options(): string;
  secret(name: string): string | undefined;
  abort(why: string): never;
  failTest(why: string): void;
  /** The levels are debug, info, warning, and error. */
  log(level: 0 | 1 | 2 | 3, text: string): void;
  /** Unlike the log, this is shown once, and reaches the client and the report. */
  warn(text: string): void;
  /** The place in the script that has called, as `file:line:column: `. */
  caller(): string;
  /** True on the client, which has no network for init code. A worker then runs that code as VU 0. */
  leavesToWorkers(): boolean;
  randomSeed(seed: number): void;

  // The large argument of a VU. A key is JSON, and a member is JSON or the number of another container.
  jsonLength(container: number): number | undefined;
  jsonKeys(container: number): string;
  jsonHas(container: number, key: string): boolean;
  jsonMember(container: number, key: string): string | number;

  // SharedArray: elements are given as JSON, and -1 stands for no array.
  shared(name: string): number;
  beginBuilding(): boolean;
  endBuilding(): void;
  share(name: string, elements: string[]): number;
  sharedLength(array: number): number;
  element(array: number, at: number): unknown;

  readonly decoder: {
    create(label: string, isFatal: boolean, keepsMark: boolean): object;
    name(decoder: object): string;
    decode(decoder: object, data: HostBytes, isLast: boolean): string;
  };

  // Data
  bytes(data: HostBytes): ArrayBuffer;
  text(data: HostBytes): string;
  /** In hexadecimal. */
  random(bytes: number): string;
  randomBytes(bytes: number): ArrayBuffer;
  hexEncode(data: HostBytes): string;
  b64encode(data: HostBytes, alphabet: string): string;
  b64decode(text: string, alphabet: string, asText: boolean): string | ArrayBuffer;
  hash(algorithm: string, hmacKey: HostBytes, data: HostBytes, encoding: string): string | ArrayBuffer;
  subtle(
    operation: string, algorithm: string, hash: string, size: number, rounds: number, parts: HostBytes[],
  ): ArrayBuffer;
  /** Protocol, user, password, host name, port, path, query, and fragment. */
  parseUrl(text: string, base: string | undefined): string[] | undefined;
  parseDotenv(text: string): Record<string, string>;
  /** An entry of a dictionary that `fake_words.rs` lists. */
  fakeWord(dictionary: string, seed: number): string;
  readFile(path: string): ArrayBuffer;
  /** Opens the first file of this name in the folders, so that it travels with the test. */
  carry(folders: string[], name: string): { key: string; text: string };
  /** Why these `.proto` files or protosets do not compile. Only the client checks them, before the test. */
  schemaError(files: HostFile[]): string | undefined;
  /** Whether the script names none of the services of an invalid schema. The user then gets a warning. */
  toleratesSchema(services: string[], error: string): boolean;
  readonly dom: HostDom;
  readonly csv: {
    read(text: string, dialect: CsvDialect): CsvRecord[];
    write(fields: string[], quoted: boolean[], dialect: CsvDialect): string;
  };
  /** Has the client write a file. */
  saveFile(path: string, content: HostBytes): void;
  /** The file of a module that `library.rs` lists. */
  moduleFile(name: string): string;
  /**
   * Calls a function that creates objects for all VUs. It sees none of the VU's globals or changes, and cannot wait.
   * A VU that changes a property of such an object gets its own copy. Variables and the contents of a `Map` stay shared.
   */
  forAllVus<T>(create: () => T): T;
  /** Compiles a file that `library.rs` lists. */
  library(path: string): (module: { exports?: unknown }, require: (file: string) => unknown, host: unknown) => void;
};
