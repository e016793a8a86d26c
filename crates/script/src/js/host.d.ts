// The functions that Rust gives to the JavaScript in this folder: see `api.rs`.

/** Text, bytes, or a list of both, which stands for its parts joined. */
type HostBytes = string | ArrayBuffer | ArrayBufferView | null | undefined | HostBytes[];
type HostTags = Record<string, unknown> | null | undefined;
/** A cookie jar from `newJar()`; without one, that of the VU. */
type HostJar = object | null | undefined;
type HostRequest = [method: string, url: string, body: unknown, params: unknown, more: unknown[] | undefined];

type HostAnswer = [
  error: string | undefined,
  status: number,
  body: string | ArrayBuffer | undefined,
  isLate: boolean,
  head: string,
  isMistake: boolean,
  tookMs: number,
];
/** The end of the operation `id`, or a message for the listen at the place `listen`. */
type HostEvent = { id: number; value?: object; error?: string } | { listen: number; value: HostAnswer };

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
  // Requests
  readonly userAgent: string;
  /** The prototype of responses. */
  readonly response: object;
  fetch(...request: HostRequest): object;
  batch(requests: HostRequest[]): object[];
  timings(response: object, make: (...times: number[]) => unknown): unknown;
  expect(statuses: unknown[] | null | undefined): void;
  newJar(): object;
  cookies(jar: HostJar, url: string): [name: string, value: string][];
  setCookie(jar: HostJar, url: string, cookie: string): boolean;
  clearCookies(jar: HostJar, url: string, name: string | undefined): void;
  talk(
    protocol: string,
    keysAsJson: string,
    timeoutMs: number,
    files: [name: string, key: string][],
  ): HostAnswer;

  // The event loop
  startFetch(id: number, request: HostRequest): void;
  startTalk(id: number, protocol: string, keysAsJson: string, timeoutMs: number, files: [name: string, key: string][]): void;
  /** Returns nothing when the time has come. A negative time is that of a timer which is overdue. */
  wait(withinMs: number, listens: { protocol: string; keys: string }[]): HostEvent | undefined;

  // Metrics
  check(name: string, passed: boolean, tags: HostTags): void;
  /** The kinds are counter, gauge, rate, and trend. Returns the number for `record()`. */
  metric(name: string, kind: 0 | 1 | 2 | 3, isTime: boolean): number;
  record(metric: number, value: number, tags: HostTags): void;
  /** Returns the time for `leave()`. */
  enter(group: string): number;
  leave(outerGroup: string, since: number): void;
  tag(name: string): string | undefined;
  tagNames(): string[];
  setTag(name: string, value: string | undefined): void;

  // The VU and its test
  /** Milliseconds on a monotonic clock. */
  time(): number;
  sleep(seconds: number): void;
  /** Announces that timers or connections are left when the current function returns. */
  later(): void;
  milliseconds(duration: string): number | undefined;
  place(which: number): number;
  scenario(): { name: string; executor: string; startTime: number; progress: number };
  /** As JSON. */
  options(): string;
  secret(name: string): string | undefined;
  abort(why: string): never;
  failTest(why: string): void;
  /** The levels are debug, info, warning, and error. */
  log(level: 0 | 1 | 2 | 3, text: string): void;
  randomSeed(seed: number): void;

  // SharedArray: elements are JSON, and -1 stands for no array.
  shared(name: string): number;
  beginBuilding(): void;
  endBuilding(): void;
  share(name: string, elements: string[]): number;
  sharedLength(array: number): number;
  element(array: number, at: number): string;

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
  subtle(operation: string, algorithm: string, hash: string, size: number, rounds: number, parts: HostBytes[]): ArrayBuffer;
  /** Protocol, user, password, host name, port, path, query, and fragment. */
  parseUrl(text: string, base: string | undefined): string[] | undefined;
  readFile(path: string): ArrayBuffer;
  proto(folders: string[], name: string): [key: string, text: string];
  /** See `html.rs`. */
  readonly dom: Record<string, (...given: unknown[]) => unknown>;
  readonly csv: {
    read(text: string, dialect: CsvDialect): CsvRecord[];
    write(fields: string[], quoted: boolean[], dialect: CsvDialect): string;
  };
  /** Compiles a file that `library.rs` lists. */
  library(path: string): (module: { exports?: unknown }, require: (file: string) => unknown, host: unknown) => void;
};
