// The writes that wait for an update() in a guest. A guest can end at any moment, so it deposits a copy of each with its
// host, which runs the remaining copies when the session ends. The request itself has the same ID and replaces its copy.
'use strict';

const { KvError } = require('./errors.js');

class GuestDeposits {
  #post;
  /** @type {Map<number, number>} */
  #sizes = new Map();
  #bytes = 0;

  /** @param {(message: object) => void} post */
  constructor(post) {
    this.#post = post;
  }

  /**
   * Does nothing if the host's limits leave no room. A request beyond them would not have been sent either.
   * @param {number} id
   * @param {object} request
   * @param {number} bytes
   * @param {{ maxCalls: number, maxMessageBytes: number }} limits
   */
  add(id, request, bytes, { maxCalls, maxMessageBytes }) {
    if (this.#sizes.size < maxCalls && this.#bytes + bytes <= maxMessageBytes) {
      this.#sizes.set(id, bytes);
      this.#bytes += bytes;
      this.#post({ type: 'deposit', id, request });
    }
  }

  /** @param {number} id */
  delete(id) {
    this.#bytes -= this.#sizes.get(id) ?? 0;
    return this.#sizes.delete(id);
  }

  /**
   * Returns the error for a call that fails. If it has a copy, the session may end before the host learns of that.
   * @param {number} id
   * @param {unknown} error
   */
  withdraw(id, error) {
    if (!this.delete(id)) {
      return error;
    }
    this.#post({ type: 'cancel', id });
    return error instanceof KvError ? new KvError('UNKNOWN_OUTCOME', `the call may or may not have taken effect: ${error.message}`) : error;
  }
}

module.exports = { GuestDeposits };
