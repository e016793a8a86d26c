// Files that someone chose or dropped: their paths, their text, and which of them is the test.

/** @typedef {{ path: string, bytes: Uint8Array }} Upload */
/** @typedef {{ path: string, file: File }} Chosen */

/** As Base64, this fits the largest body that a gate takes. */
const UPLOAD_BYTES_MAX = 64 << 20;
const UPLOADS_MAX = 1000;

/** @param {string} path */
export const isScript = path => /\.(js|ts|mjs|cjs|mts)$/.test(path);
/** @param {string} path */
export const canBeTest = path => isScript(path) || /(\.ya?ml|locustfile\.py)$/i.test(path);

/** @param {number} bytes */
export function size(bytes) {
  if (bytes < 1024) return `${bytes} B`;
  return bytes < 1 << 20 ? `${Math.ceil(bytes / 1024)} KiB` : `${(Math.ceil((bytes * 10) / 2 ** 20) / 10).toFixed(1)} MiB`;
}

/**
 * The text of a file in UTF-8, or in UTF-16 with a byte order mark. Its lines end with line feeds.
 * @param {Upload} upload
 */
export function textOf({ path, bytes }) {
  const [a, b] = bytes,
    encoding = a === 0xff && b === 0xfe ? "utf-16le" : a === 0xfe && b === 0xff ? "utf-16be" : "utf-8",
    refusal = `${path} is not text in UTF-8, or in UTF-16 with a byte order mark; save it as UTF-8`;

  let text;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new Error(refusal, { cause });
  }

  // ASCII in UTF-16 or UTF-32 is also valid UTF-8, with zeros between its letters.
  if (text.includes("\0")) throw new Error(refusal);
  return text.replace(/\r\n?/g, "\n");
}

/** @param {Uint8Array} bytes */
export function base64(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; at += 8192) text += String.fromCharCode(...bytes.subarray(at, at + 8192));
  return btoa(text);
}

/**
 * Whether a text names a file, with or without its ending, as a path does.
 * @param {string} text
 * @param {string} path
 */
export function mentions(text, path) {
  const name = path.slice(path.lastIndexOf("/") + 1),
    stem = name.replace(/\.[^.]*$/, "");
  return text.includes(name) || ["'", '"'].some(quote => text.includes(`/${stem}${quote}`));
}

/**
 * The file that is most likely the test: a test file before a script, none that another names, and the least deep.
 * @param {Upload[]} uploads
 * @returns {Upload | undefined}
 */
export function testAmong(uploads) {
  const all = uploads.filter(({ path }) => canBeTest(path) && !path.includes("node_modules/")),
    // Without its zeros, UTF-16 has the same keywords.
    texts = all.map(({ bytes }) => new TextDecoder().decode(bytes.filter(Boolean)));
  const ranked = all.map((upload, i) => {
    const isTest = (isScript(upload.path) ? /export\s+default|export\s+(const|let|var)\s+options/ : /\bworkflows\b/).test(texts[i]),
      isNamed = texts.some((text, other) => other !== i && mentions(text, upload.path));
    return { upload, rank: +isNamed * 4000 + +!isTest * 2000 + +isScript(upload.path) * 1000 + upload.path.split("/").length };
  });
  return ranked.sort((a, b) => a.rank - b.rank)[0]?.upload;
}

/**
 * Reads files, unless they are too much beside those that are there. A folder that holds them all is left out of paths.
 * @param {Chosen[]} chosen
 * @param {Upload[]} others
 * @returns {Promise<Upload[]>}
 */
export async function readChosen(chosen, others) {
  const [top = ""] = chosen[0]?.path.match(/^[^/]*\//) ?? [],
    from = chosen.every(({ path }) => path.startsWith(top)) ? top.length : 0,
    all = chosen.map(({ path, file }) => ({ path: path.slice(from), file })).filter(({ path }) => !/(^|\/)\.[^/]*\//.test(path)),
    kept = others.filter(other => !all.some(({ path }) => path === other.path)),
    bytes = all.reduce((sum, { file }) => sum + file.size, 0) + kept.reduce((sum, { bytes }) => sum + bytes.length, 0);
  if (all.length + kept.length > UPLOADS_MAX) {
    throw new Error(`the page sends at most ${UPLOADS_MAX} files; choose those that the test reads, or use \`hyperscale submit\``);
  }
  if (bytes > UPLOAD_BYTES_MAX) {
    const [{ path, file }] = all.toSorted((a, b) => b.file.size - a.file.size);
    throw new Error(`${path} has ${size(file.size)}, but the page sends at most ${size(UPLOAD_BYTES_MAX)} for all files together`);
  }
  return Promise.all(all.map(async ({ path, file }) => ({ path, bytes: new Uint8Array(await file.arrayBuffer()) })));
}

/**
 * The files of a drop, also those in folders.
 * @param {DataTransfer} transfer
 * @returns {Promise<Chosen[]>}
 */
export async function dropped(transfer) {
  const found = [...transfer.items].map(item => {
    const [entry, file] = [item.webkitGetAsEntry(), item.getAsFile()];
    return entry ? filesIn(entry) : file ? [{ path: file.name, file }] : [];
  });
  return (await Promise.all(found)).flat();
}

/**
 * @param {FileSystemEntry} entry
 * @returns {Promise<Chosen[]>}
 */
async function filesIn(entry) {
  if (entry.isFile) {
    const file = await new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject));
    return [{ path: entry.fullPath.slice(1), file }];
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader(),
    all = [];
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const some = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (!some.length) return all;
    all.push(...(await Promise.all(some.map(filesIn))).flat());
  }
}
