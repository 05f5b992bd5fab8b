// Converts the rows of the in-memory kv to and from the lines format of `invoke-kv export` (formats/entries.h):
//
//   {"invoke_kv_lines":1,"metadata":{"saved_at_ms":1700000000000,"last_version":412}}
//   {"key":"visits","value":"17","ttl_ms":59000}
//   {"key":"kv:queue:mail","type":"queue","elements":[["id","payload","due", ...]]}
//   {"invoke_kv_end":2}
//
// The metadata lets TTLs run and versions grow between runs. Import skips it, and an export does not have it.
'use strict';

const { KvError } = require('./errors.js');
const { INTERNAL_PREFIX } = require('./internal-keys.js');
const { Jobs } = require('./memory-jobs.js');
const { fieldsOf, restoreJob } = require('./memory-queue.js');
const { bytesOfKey, keyOf } = require('./memory-words.js');
const { isRecord } = require('./options.js');

const MEMBERS = ['key', 'key_base64', 'value', 'value_base64', 'ttl_ms', 'db', 'type', 'elements', 'chunk', 'more', 'discard', 'torn'];
const NEWLINE = 10;

/** @typedef {import('./memory-rows.js').Rows} Rows */
/** @typedef {import('./memory-rows.js').Value} Value */
/** @typedef {Record<string, any>} Members the object on one line */

// --- writing -----------------------------------------------------------------------------------

/** @type {WeakMap<import('./memory-rows.js').Row, string>} Every write of a value makes a new row. */
const encodedRows = new WeakMap();

/**
 * Returns null if the bytes are not UTF-8.
 * @param {Buffer} bytes
 */
function textOf(bytes) {
  const text = bytes.toString();
  return !text.includes('\ufffd') || bytes.equals(Buffer.from(text)) ? text : null;
}

/** @type {(name: string, bytes: Buffer) => Members} */
function memberOf(name, bytes) {
  const text = textOf(bytes);
  return text === null ? { [`${name}_base64`]: bytes.toString('base64') } : { [name]: text };
}

/** @param {Buffer | bigint} field */
const cellOf = (field) => (typeof field === 'bigint' ? String(field) : textOf(field) ?? { base64: field.toString('base64') });

/**
 * Returns a row's line without its TTL and its closing brace.
 * @type {(key: string, value: Value, now: number) => string}
 */
function encodeRow(key, value, now) {
  const content = 'jobs' in value
    ? { type: 'queue', elements: value.jobs.sorted.map((job) => fieldsOf(job, now).map(cellOf)) }
    : memberOf('value', Buffer.from(value));
  return JSON.stringify({ ...memberOf('key', bytesOfKey(key)), ...content }).slice(0, -1);
}

/**
 * Yields the lines of the file.
 * @param {Rows} rows
 * @param {Members} metadata
 */
function* exportRows(rows, metadata) {
  yield `${JSON.stringify({ invoke_kv_lines: 1, metadata })}\n`;
  let count = 0;
  for (const [key, row] of rows.entries()) {
    if (!key.startsWith(INTERNAL_PREFIX)) {
      const start = encodedRows.get(row) ?? encodeRow(key, row.value, rows.now);
      encodedRows.set(row, start);
      yield row.expiresAt === 0 ? `${start}}\n` : `${start},"ttl_ms":${row.expiresAt - rows.now}}\n`;
      count++;
    }
  }
  yield `{"invoke_kv_end":${count}}\n`;
}

// --- reading -----------------------------------------------------------------------------------

/** @type {(condition: unknown, problem: string) => asserts condition} */
function expect(condition, problem) {
  if (!condition) {
    throw new Error(problem);
  }
}

/** @param {unknown} value */
const isCount = (value) => Number.isSafeInteger(value) && /** @type {number} */ (value) >= 0;

/**
 * Exactly one of the two must be given.
 * @type {(text: any, base64: any) => Buffer}
 */
function bytesOf(text, base64) {
  if (base64 === undefined) {
    expect(typeof text === 'string' && !/\p{Cs}/u.test(text), 'a key, a value or a field of a job is missing, or is not a string');
    return Buffer.from(text);
  }
  const bytes = Buffer.from(String(base64), 'base64');
  expect(text === undefined && bytes.toString('base64') === base64, 'the Base64 text is invalid');
  return bytes;
}

// Checks the lines of a file in order, and collects its rows.
class Importer {
  /** @type {Members | undefined} */
  metadata;
  /** @type {Map<string, { value: Value, ttlMs: number }>} */
  entries = new Map();
  isComplete = false;
  #count = 0;
  /** @type {{ key: string, jobs: Jobs, chunk: number } | undefined} a queue that continues on the next line */
  #unfinished;

  /** @param {Buffer} line */
  read(line) {
    const text = textOf(line)?.trim();
    expect(text !== undefined, 'the line is not UTF-8');
    if (text === '') {
      return;
    }
    expect(this.metadata !== undefined || text.includes('"invoke_kv_lines"'), 'it is not in the format of `invoke-kv export --format lines`');
    let members;
    try {
      members = JSON.parse(text);
    } catch {
      // The parser's message would quote the data.
    }
    expect(isRecord(members), 'the line is not a JSON object');
    expect(!this.isComplete, 'there is data after invoke_kv_end');
    if (this.metadata === undefined) {
      this.#readHeader(members);
    } else if ('invoke_kv_end' in members) {
      expect(members.invoke_kv_end === this.#count && !this.#unfinished, `invoke_kv_end does not match the ${this.#count} lines before it`);
      this.isComplete = true;
    } else {
      this.#readEntry(members);
      this.#count++;
    }
  }

  /** @param {Members} members */
  #readHeader({ invoke_kv_lines: version, metadata = {} }) {
    expect(version === 1, 'this release reads only version 1 of the format');
    expect(isRecord(metadata) && Number.isSafeInteger(metadata.saved_at_ms ?? 0) && isCount(metadata.last_version ?? 0), 'the metadata is invalid');
    this.metadata = metadata;
  }

  /** @param {Members} members */
  #readEntry(members) {
    const { db = 0, type = 'string', ttl_ms: ttlMs = 0 } = members;
    expect(Object.keys(members).every((name) => MEMBERS.includes(name)), 'the line has an unknown member');
    if (db !== 0 || !['string', 'queue'].includes(type)) {
      throw new KvError('UNSUPPORTED', 'the in-memory kv holds only the values and queues of database 0; for other data, use startLocal()');
    }
    expect(isCount(ttlMs), 'ttl_ms is not a number of milliseconds');
    const key = keyOf(bytesOf(members.key, members.key_base64));
    expect((this.#unfinished?.key ?? key) === key && (type === 'queue' || !this.#unfinished), 'a chunk of a queue is missing');
    const value = type === 'queue' ? this.#readQueue(key, members) : bytesOf(members.value, members.value_base64);
    if (value !== undefined) {
      this.entries.set(key, { value, ttlMs });
    }
  }

  /**
   * Returns the queue if this line completes it.
   * @type {(key: string, members: Members) => Value | undefined}
   */
  #readQueue(key, { elements, chunk = 0, more = false, discard = false }) {
    const queue = this.#unfinished ?? { key, jobs: new Jobs(), chunk: 0 };
    expect(chunk === queue.chunk++, 'a chunk of a queue is missing');
    expect(Array.isArray(elements) && elements.every(Array.isArray), 'the elements of a queue are not arrays');
    for (const cells of elements) {
      restoreJob(queue.jobs, cells.map((/** @type {any} */ cell) => (isRecord(cell) ? bytesOf(undefined, cell.base64) : bytesOf(cell, undefined))));
    }
    this.#unfinished = more && !discard ? queue : undefined;
    return more || discard || queue.jobs.bytes === 0 ? undefined : { jobs: queue.jobs, length: queue.jobs.bytes };
  }
}

/**
 * Throws a KvError unless the file is complete and the in-memory kv can hold all of it.
 * @param {Buffer} content
 * @param {string} file the name for messages
 */
function parseExport(content, file) {
  const importer = new Importer();
  let number = 1;
  try {
    for (let at = 0; at < content.length; number++) {
      const end = content.indexOf(NEWLINE, at) + 1 || content.length;
      importer.read(content.subarray(at, end));
      at = end;
    }
    expect(importer.isComplete, 'the file ends before invoke_kv_end, so a part of it is missing');
  } catch (error) {
    const { message } = /** @type {Error} */ (error);
    throw new KvError(error instanceof KvError ? error.code : 'INVALID', `cannot load ${file}: line ${number}: ${message}`);
  }
  return { metadata: importer.metadata ?? {}, entries: importer.entries };
}

module.exports = { exportRows, parseExport };
