// Sends the commands of queues for a kv whose reads at the leader belong to another handle.
//
// Writes use the kv itself, so that they keep their order with its other calls, such as clear(). The other handle knows
// nothing of that order, so a read first waits for the latest write of its queue.
'use strict';

const { abortable } = require('./abort.js');
const check = require('./check.js');
const TABLE = require('./command-table.js');
const { KvError } = require('./errors.js');
const { isRenewal } = require('./footprint.js');
const { clearTimeout, now, setTimeout } = require('./runtime.js');

/** @typedef {import('./index.js').CallOptions} CallOptions */
/** @typedef {(words: string[], options?: CallOptions) => Promise<any>} Ask */

class QueueOrder {
  /** @type {Map<string, Promise<void>>} */
  #latestWrites = new Map(); // by key, while they are incomplete
  #write;
  #read;
  #timeout;

  /**
   * @param {Ask} write
   * @param {Ask} read
   * @param {number} timeout the default
   */
  constructor(write, read, timeout) {
    this.#write = write;
    this.#read = read;
    this.#timeout = timeout;
  }

  /** @type {Ask} */
  ask(words, options) {
    const [name, key] = words;
    if (TABLE[name.toLowerCase()][1] === 'read') {
      const latest = this.#latestWrites.get(key);
      return latest === undefined ? this.#read(words, options) : this.#readAfter(latest, words, options);
    }
    const reply = this.#write(words, options);
    if (!isRenewal(words)) {
      const forget = () => void (this.#latestWrites.get(key) === ended && this.#latestWrites.delete(key));
      /** @type {Promise<void>} */
      const ended = reply.then(forget, forget);
      this.#latestWrites.set(key, ended);
    }
    return reply;
  }

  /**
   * @param {Promise<void>} write
   * @param {string[]} words
   * @param {CallOptions} [options]
   */
  async #readAfter(write, words, options) {
    const timeout = check.timeout(options?.timeout) || this.#timeout;
    const signal = check.signal(options?.signal);
    const deadline = now() + timeout;
    /** @type {NodeJS.Timeout | undefined} */
    let timer;
    await abortable(new Promise((resolve, reject) => {
      timer = setTimeout(() => reject(new KvError('TIMEOUT', 'timed out waiting for an earlier write of the queue', true)), timeout);
      void write.then(resolve);
    }), signal).finally(() => clearTimeout(timer));
    return this.#read(words, { timeout: Math.max(1, Math.floor(deadline - now())), signal });
  }
}

module.exports = { QueueOrder };
