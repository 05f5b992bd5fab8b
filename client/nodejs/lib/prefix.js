// kv.count() and kv.deletePrefix(), which visit the keys with a prefix one page at a time.
//
// They use BROWSE because, unlike SCAN, it returns a key that exists throughout exactly once, even across a failover.
'use strict';

const { byteLength, equal, fromText, toText } = require('./bytes.js');
const { errorFor, KvError } = require('./errors.js');
const { isHidden } = require('./internal-keys.js');
const { KEY_MAX } = require('./protocol.js');
const { shortKey } = require('./short-key.js');

const PAGE = 1000;
const EARLY_SIZE_MAX = 64 * 1024 * 1024; // of the keys that one deletion remembers
const ENTRY_SIZE = 64;

/** @typedef {(words: (string | Uint8Array)[]) => Promise<any>} Ask runs a command whose reply has bytes for strings */

/**
 * Passes each page of keys to `visit`. The keys are bytes, because other clients can write keys that are not UTF-8.
 * @param {Ask} browse
 * @param {string} prefix
 * @param {(keys: Uint8Array[]) => unknown} visit
 */
async function forEachPage(browse, prefix, visit) {
  /** @type {Uint8Array | string | null} */
  let from = '';
  let size = PAGE;
  while (from !== null) {
    try {
      /** @type {import('./ordered.js').Answer} */
      const [next, entries] = await browse(['BROWSE', prefix, 'FROM', from, 'COUNT', String(size)]);
      await visit(entries.map(([key]) => key).filter((key) => key[0] !== 0 || !isHidden(toText(key), prefix)));
      from = next;
    } catch (error) {
      // A sandbox's message limit, or a node's max_value, can be too small for a page of long keys.
      if (!(error instanceof KvError) || error.code !== 'TOO_BIG' || size === 1) {
        throw error;
      }
      size >>= 1;
    }
  }
}

/** @type {(browse: Ask, prefix: string) => Promise<number>} */
async function countPrefix(browse, prefix) {
  let count = 0;
  await forEachPage(browse, prefix, (keys) => (count += keys.length));
  return count;
}

// One call of deletePrefix().
//
// Later calls of the same kv must take effect after it, but waiting for a long deletion would make them time out.
// Instead, a key is deleted ahead of the first later request that names it, and the pages then skip that key.
class PrefixDeletion {
  #write;
  #prefix;
  #count = 0;
  /** @type {Set<string>} */
  #early = new Set(); // the keys that were deleted ahead of their page
  #earlySize = 0;
  /** @type {Set<Promise<unknown>>} */
  #pending = new Set();
  /** @type {any[]} */
  #errors = [];
  #isOver = false;

  /**
   * @param {Ask} write
   * @param {string} prefix
   */
  constructor(write, prefix) {
    this.#write = write;
    this.#prefix = prefix;
  }

  /**
   * Must be called before each later request is sent.
   * @param {string[]} words its keys
   * @param {Map<string, Promise<unknown>>} sent the keys that other deletions have deleted ahead of the same request
   */
  precede(words, sent) {
    const keys = [];
    for (const word of this.#isOver ? [] : words) {
      if (word.startsWith(this.#prefix) && !this.#early.has(shortKey(word)) && byteLength(word) <= KEY_MAX) {
        keys.push(word);
      }
    }
    const size = keys.reduce((sum, key) => sum + key.length + ENTRY_SIZE, this.#earlySize);
    if (size > EARLY_SIZE_MAX) {
      throw errorFor('BUSY', 'too many calls have used the keys of a deletePrefix() that is still running; await it first');
    }
    this.#earlySize = size;
    keys.forEach((key) => this.#early.add(shortKey(key)));
    const own = keys.filter((key) => !sent.has(shortKey(key)));
    if (own.length > 0) {
      const request = this.#delete(own);
      own.forEach((key) => sent.set(shortKey(key), request));
    }
    for (const request of new Set(keys.flatMap((key) => sent.get(shortKey(key)) ?? []))) {
      /** @type {Promise<unknown>} */
      const deleted = request.catch((error) => this.#errors.push(error)).then(() => this.#pending.delete(deleted));
      this.#pending.add(deleted);
    }
  }

  /** @param {(string | Uint8Array)[]} keys */
  async #delete(keys) {
    const count = keys.length === 0 ? 0 : await this.#write(['DEL', ...keys]);
    this.#count += count;
  }

  /** @param {Uint8Array} key */
  #isEarly(key) {
    // Bytes that are not UTF-8 can decode to the text of another key.
    return this.#early.size > 0 && this.#early.has(shortKey(toText(key))) && equal(key, fromText(toText(key)));
  }

  /**
   * Resolves to the number of deleted keys.
   * @param {Ask} browse must read at the leader, because a replica may lack some of the keys
   * @param {boolean} isOtherHandle whether `browse` belongs to another handle, and so ignores the earlier writes
   */
  async run(browse, isOtherHandle) {
    try {
      if (isOtherHandle) {
        await this.#write(['BROWSE', this.#prefix, 'FROM', '', 'COUNT', '1']);
      }
      await forEachPage(browse, this.#prefix, (keys) => this.#delete(keys.filter((key) => !this.#isEarly(key))));
    } catch (error) {
      this.#errors.push(error);
    }
    this.#isOver = true;
    await Promise.all(this.#pending);
    if (this.#errors.length === 0) {
      return this.#count;
    }
    const error = this.#errors.find((each) => each?.outcome === 'unknown') ?? this.#errors[0];
    if (this.#count === 0 || !(error instanceof KvError)) {
      throw error;
    }
    // The outcome 'not-done' would promise that the call had no effect.
    const message = `${error.message} (deletePrefix() had already deleted ${this.#count} of the keys)`;
    throw Object.assign(new KvError(error.code, message, error.retryable), { cause: error, outcome: 'unknown', reason: error.reason });
  }
}

module.exports = { countPrefix, PrefixDeletion };
