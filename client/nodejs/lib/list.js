// The keys with a prefix, as an async iterator.
'use strict';

const check = require('./check.js');
const { errorOf, KvError } = require('./errors.js');
const { isHidden } = require('./internal-keys.js');

const NOT_THE_PROTOCOL = 13; // of ERRORS
const PAGE = 1000; // keys that one step asks for
const PAGE_WITH_VALUES = 100;

/**
 * What a list needs of a kv.
 * @typedef {object} Source
 * @property {(prefix: string, cursor: string, count: number, options: object) => Promise<[string, string[]]>} listPage
 * @property {(keys: string[], options: object) => Promise<(string | null)[]>} getManyText
 * @property {(cursor: string) => boolean} [isCursor] where cursors are no numbers
 * @property {(index: number) => string} [cursorAfter] the cursor that resumes after this key of the last page
 */

// `cursor` is where to go on: at the keys that have not been handed out, and perhaps some that have. A value that
// cannot be decoded fails its own step alone: the next one goes on behind it.
class List {
  /** @type {Source} */
  #kv;
  #prefix;
  #options;
  #left;
  /** @type {((text: string, key: string) => unknown) | null} */
  #decode;
  /** @type {(string | [string, string])[]} with its text where values are wanted */
  #page = [];
  #at = 0;
  #next;

  /**
   * @param {Source} kv
   * @param {string} prefix
   * @param {{cursor?: string | null, limit?: number, values?: boolean, timeout?: number, signal?: AbortSignal}} options
   * @param {(text: string, key: string) => unknown} decode
   */
  constructor(kv, prefix, options, decode) {
    const { cursor, limit = Infinity, values = false, timeout, signal } = options;
    const isCursor = kv.isCursor?.bind(kv) ?? ((/** @type {string} */ text) => /^\d{1,20}$/.test(text));
    if (cursor !== undefined && cursor !== null && !isCursor(String(cursor))) {
      throw new TypeError('invalid cursor: pass the cursor property of an earlier list() with the same options');
    }
    if (limit !== Infinity && (!Number.isSafeInteger(limit) || limit < 0)) {
      throw new RangeError(`a limit must be a whole number of keys, not ${check.describe(limit)}`);
    }
    this.#kv = kv;
    this.#prefix = prefix;
    this.#options = { timeout, signal };
    this.#left = limit;
    this.#decode = values ? decode : null;
    /** @type {string | null} */
    this.cursor = String(cursor ?? '0');
    this.#next = this.cursor;
    this.done = false;
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  async next() {
    while (!this.done && this.#left > 0) {
      check.signal(this.#options.signal);
      if (this.#at < this.#page.length) {
        this.cursor = this.#kv.cursorAfter?.(this.#at) ?? this.cursor;
        const item = this.#page[this.#at++];
        this.#turn();
        if (isHidden(typeof item === 'string' ? item : item[0], this.#prefix)) {
          continue;
        }
        this.#left--;
        return { value: this.#decode === null ? item : [item[0], this.#decode(item[1], item[0])], done: false };
      }
      await this.#load();
    }
    return { value: undefined, done: true };
  }

  async #load() {
    const count = Math.min(this.#decode === null ? PAGE : PAGE_WITH_VALUES, this.#left);
    const [next, keys] = await this.#kv.listPage(this.#prefix, this.#next, count, this.#options);
    if (keys.some((key) => typeof key !== 'string')) {
      throw errorOf(NOT_THE_PROTOCOL);
    }
    const page = this.#decode === null ? keys : await this.#entries(keys);
    this.cursor = this.#next;
    this.#next = next;
    this.#page = page;
    this.#at = 0;
    this.#turn();
  }

  /**
   * Pairs of key and text. A key that has gone meanwhile is left out; values that are too large for one
   * answer come in several.
   * @param {string[]} keys
   * @returns {Promise<[string, string][]>}
   */
  async #entries(keys) {
    let texts;
    try {
      texts = await this.#kv.getManyText(keys, this.#options);
    } catch (error) {
      if (!(error instanceof KvError) || error.code !== 'TOO_BIG' || keys.length < 2) {
        throw error;
      }
      const middle = keys.length >> 1;
      const first = await this.#entries(keys.slice(0, middle));
      return [...first, ...(await this.#entries(keys.slice(middle)))];
    }
    /** @type {[string, string][]} */
    const entries = [];
    texts.forEach((text, i) => {
      if (text !== null) {
        entries.push([keys[i], text]);
      }
    });
    return entries;
  }

  // At the end of a page the cursor moves on; null at the end of the list.
  #turn() {
    if (this.#at === this.#page.length) {
      this.cursor = this.#next === '0' ? null : this.#next;
      this.done = this.cursor === null;
    }
  }

  /** @param {unknown} [value] */
  async return(value) {
    this.done = true;
    return { value, done: true };
  }
}

module.exports = { List };
