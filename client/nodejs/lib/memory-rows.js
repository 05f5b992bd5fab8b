// The keys of the in-memory kv: what a shard's state machine does with a project's rows, in a Map.
'use strict';

/** @typedef {Uint8Array | { jobs: import('./memory-jobs.js').Jobs, length: number }} Value a string or a queue */

/**
 * Keys are the bytes of their UTF-8, one character each: their order is that of the bytes.
 * @typedef {object} Row
 * @property {Value} value
 * @property {number} expiresAt - 0: never
 * @property {number} version
 */

const QUOTA = 2 ** 30; // of a project, where nobody set another one

// What a server refuses, in its words.
class Refusal extends Error {
  /**
   * @param {string} prefix
   * @param {string} text
   */
  constructor(prefix, text) {
    super(`${prefix} ${text}`);
    this.prefix = prefix;
  }
}

const wrongType = () => new Refusal('WRONGTYPE', 'Operation against a key holding the wrong kind of value');

/** @param {Value} value */
function stringOf(value) {
  if ('jobs' in value) {
    throw wrongType();
  }
  return value;
}

/** @param {Value | undefined} value */
const stringOrNull = (value) => (value === undefined || 'jobs' in value ? null : value);

class Rows {
  #project;
  /** @type {Map<string, Row>} */
  #rows = new Map();
  /** @type {string[] | null} */
  #sorted = []; // null: to be made anew
  #nextExpiry = Infinity; // nothing expires before
  #clock;
  #tell;
  /** @type {Map<string, Row | undefined> | null} The rows that the running transaction has changed. */
  #saved = null;

  /**
   * @param {string} project
   * @param {number | undefined} quota - bytes; without one the project begins with its first key
   * @param {() => number} clock
   * @param {(index: number, kind: string, key: string) => void} tell
   */
  constructor(project, quota, clock, tell) {
    this.#project = project;
    this.quota = quota ?? QUOTA;
    this.exists = quota !== undefined;
    this.#clock = clock;
    this.#tell = tell;
    this.now = 0;
    this.index = 1; // of the last command: what it writes has this version
    this.usedBytes = 0;
  }

  get size() {
    return this.#rows.size;
  }

  get project() {
    return this.#project;
  }

  // When the next key expires at the earliest; Infinity: none does.
  get nextExpiry() {
    return this.#nextExpiry;
  }

  // Every command begins here: what has expired by now is gone.
  begin() {
    this.now = this.#clock();
    this.index++;
    if (this.now < this.#nextExpiry) {
      return;
    }
    this.#nextExpiry = Infinity;
    for (const [key, row] of this.#rows) {
      if (row.expiresAt !== 0 && row.expiresAt <= this.now) {
        this.remove(key, 'expired');
      } else {
        this.#noteExpiry(row.expiresAt);
      }
    }
  }

  /** @param {number} expiresAt */
  #noteExpiry(expiresAt) {
    if (expiresAt !== 0 && expiresAt < this.#nextExpiry) {
      this.#nextExpiry = expiresAt;
    }
  }

  /** @param {string} key */
  find(key) {
    return this.#rows.get(key);
  }

  /**
   * Refuses a key that holds a queue.
   * @param {string} key
   */
  string(key) {
    const row = this.#rows.get(key);
    return row && stringOf(row.value);
  }

  /**
   * @param {number} added
   * @param {number} removed
   */
  checkQuota(added, removed) {
    const wanted = this.usedBytes - removed + added;
    if (this.#saved === null && added > removed && wanted > this.quota) {
      const usage = `project ${this.#project}: ${wanted} of ${this.quota} bytes of the storage quota would be used`;
      throw new Refusal('QUOTA', `${usage}; delete keys or raise the quota with PROJECT SET-QUOTA`);
    }
  }

  /**
   * Rolls the changes back if `body` throws, or if their net effect exceeds the quota.
   * @template T
   * @param {() => T} body
   */
  allOrNothing(body) {
    const { usedBytes, exists } = this;
    const tell = this.#tell;
    /** @type {[number, string, string][]} */
    const events = [];
    /** @type {Map<string, Row | undefined>} */
    const saved = new Map();
    this.#saved = saved;
    this.#tell = (/** @type {[number, string, string]} */ ...event) => void events.push(event);
    try {
      const result = body();
      const wanted = this.usedBytes;
      this.#saved = null;
      this.usedBytes = usedBytes;
      this.checkQuota(wanted, usedBytes);
      this.usedBytes = wanted;
      events.forEach((event) => tell(...event));
      return result;
    } catch (error) {
      saved.forEach((row, key) => (row === undefined ? this.#rows.delete(key) : this.#rows.set(key, row)));
      saved.forEach((row) => this.#noteExpiry(row?.expiresAt ?? 0));
      Object.assign(this, { usedBytes, exists });
      this.#sorted = null;
      throw error;
    } finally {
      this.#saved = null;
      this.#tell = tell;
    }
  }

  /** @param {string} key */
  #save(key) {
    if (this.#saved?.has(key) === false) {
      const row = this.#rows.get(key);
      this.#saved.set(key, row && { ...row });
    }
  }

  /** @param {string} key */
  bytesOf(key) {
    const row = this.#rows.get(key);
    return row === undefined ? 0 : key.length + row.value.length;
  }

  /**
   * Stores a value that the quota has room for.
   * @param {string} key
   * @param {Value} value
   * @param {number} expiresAt
   */
  put(key, value, expiresAt) {
    this.#save(key);
    this.restore(key, value, expiresAt);
    this.#tell(this.index, 'jobs' in value ? 'change' : 'set', key);
  }

  /**
   * Stores a value without reporting a change.
   * @param {string} key
   * @param {Value} value
   * @param {number} expiresAt
   */
  restore(key, value, expiresAt) {
    this.usedBytes += key.length + value.length - this.bytesOf(key);
    if (!this.#rows.has(key)) {
      this.#sorted = null;
    }
    this.exists = true;
    this.#rows.set(key, { value, expiresAt, version: this.index });
    this.#noteExpiry(expiresAt);
  }

  /**
   * Gives a key another expiry; one that has passed deletes it.
   * @param {string} key
   * @param {Row} row
   * @param {number} expiresAt
   */
  touch(key, row, expiresAt) {
    this.#save(key);
    if (expiresAt !== 0 && expiresAt <= this.now) {
      this.remove(key, 'del');
    } else if (expiresAt !== row.expiresAt) {
      row.expiresAt = expiresAt;
      row.version = this.index;
      this.#noteExpiry(expiresAt);
      this.#tell(this.index, expiresAt === 0 ? 'persist' : 'expire', key);
    }
  }

  /**
   * @param {string} key
   * @param {'del' | 'expired'} kind
   */
  remove(key, kind) {
    this.#save(key);
    this.usedBytes -= this.bytesOf(key);
    this.#rows.delete(key);
    this.#sorted = null;
    this.#tell(this.index, kind, key);
  }

  clear() {
    if (this.#rows.size > 0) {
      this.#rows.forEach((_, key) => this.#save(key));
      this.#rows.clear();
      this.#sorted = [];
      this.#nextExpiry = Infinity;
      this.usedBytes = 0;
      this.#tell(this.index, 'clear', '');
    }
  }

  entries() {
    return this.#rows.entries();
  }

  // All keys in their order.
  sorted() {
    this.#sorted ??= [...this.#rows.keys()].sort((a, b) => (a < b ? -1 : 1));
    return this.#sorted;
  }
}

module.exports = { Refusal, Rows, stringOf, stringOrNull, wrongType };
