// Pages of keys in their order, for lib/list.js. Places between keys are bytes: not every client writes text.
'use strict';

const { concat, fromBase64, toBase64Url, toText } = require('./bytes.js');
const check = require('./check.js');
const { KEY_MAX } = require('./protocol.js');

// How a release without TO, REVERSE and VALUES refuses them.
const UNKNOWN = 'syntax_error';

/** @typedef {[place: Uint8Array | null, entries: [key: Uint8Array, size: number, left: number, version: number, value?: Uint8Array][]]} Answer */

/**
 * Returns the smallest key that is greater than this one. The greatest possible key ends every list and needs none.
 * @param {Uint8Array} key
 */
function successorOf(key) {
  if (key.length < KEY_MAX) {
    return concat([key, Uint8Array.of(0)]);
  }
  let last = key.length - 1;
  while (last > 0 && key[last] === 0xff) {
    last--;
  }
  return concat([key.subarray(0, last), Uint8Array.of(key[last] + 1)]);
}

class Ordered {
  #ask;
  #start;
  #end;
  #isReverse;
  #hasValues;
  /** @type {(string | null)[]} */
  #texts = []; // of the last page
  /** @type {Uint8Array[]} */
  #keys = []; // of the last page

  /**
   * @param {(words: (string | Uint8Array)[], options: object, unknown: string) => Promise<Answer>} ask
   * @param {{ start?: string | null, end?: string | null, reverse?: boolean, values?: boolean }} options
   */
  constructor(ask, { start, end, reverse = false, values = false }) {
    this.#ask = ask;
    this.#start = check.prefix(start);
    this.#end = check.prefix(end);
    this.#isReverse = reverse;
    this.#hasValues = values;
  }

  /** @param {string} cursor */
  isCursor(cursor) {
    return cursor === '0' || /^@[\w-]*$/.test(cursor);
  }

  /**
   * @param {string} prefix
   * @param {string} cursor '0' at the beginning and at the end
   * @param {number} count
   * @param {object} options
   * @returns {Promise<[string, string[]]>}
   */
  async listPage(prefix, cursor, count, options) {
    const place = cursor === '0' ? null : fromBase64(cursor.slice(1));
    const [from, to] = this.#isReverse ? [this.#start, place ?? this.#end] : [place ?? this.#start, this.#end];
    const words = ['BROWSE', prefix, 'FROM', from, 'TO', to, 'COUNT', String(count)];
    words.push(...(this.#isReverse ? ['REVERSE'] : []), ...(this.#hasValues ? ['VALUES'] : []));
    const [next, entries] = await this.#ask(words, options, UNKNOWN);
    this.#keys = entries.map(([key]) => key);
    this.#texts = entries.map(([, , , , value]) => (value ? toText(value) : null));
    return [next === null ? '0' : `@${toBase64Url(next)}`, entries.map(([key]) => toText(key))];
  }

  /**
   * TO excludes its key and FROM includes it, so a forward list resumes at the key's successor.
   * @param {number} index
   */
  cursorAfter(index) {
    const key = this.#keys[index];
    return `@${toBase64Url(this.#isReverse ? key : successorOf(key))}`;
  }

  // The page brought them along.
  async getManyText() {
    return this.#texts;
  }
}

module.exports = { Ordered };
