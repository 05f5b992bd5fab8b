// Tells the running calls of getOrSet() that their own handle has written or deleted the key since they were made.
'use strict';

const { fullNameOf } = require('./command-link.js');

const CLEARING = new Set(['flushdb', 'flushall']);

// The calls of getOrSet() on one key between two writes of it. Only the calls of one generation share a load.
class Generation {
  calls = 0;
  isStale = false;
  #resolve = () => {};
  /** @type {Promise<void>} */
  becameStale = new Promise((resolve) => (this.#resolve = resolve));

  invalidate() {
    this.isStale = true;
    this.#resolve();
  }
}

class Invalidations {
  /** @type {Map<string, Generation>} */
  #current = new Map();

  get isEmpty() {
    return this.#current.size === 0;
  }

  /**
   * @template Result
   * @param {string} key
   * @param {(generation: Generation) => Promise<Result>} call
   */
  async during(key, call) {
    const generation = this.#current.get(key) ?? new Generation();
    this.#current.set(key, generation);
    generation.calls++;
    try {
      return await call(generation);
    } finally {
      if (--generation.calls === 0 && !generation.isStale) {
        this.#current.delete(key);
      }
    }
  }

  /** @param {string} key */
  noteKey(key) {
    this.#current.get(key)?.invalidate();
    this.#current.delete(key);
  }

  /** @param {string} prefix */
  notePrefix(prefix) {
    this.#current.forEach((_, key) => key.startsWith(prefix) && this.noteKey(key));
  }

  /**
   * A script without declared keys does not count, or a loader that runs one could never fill the cache.
   * @param {import('./request.js').Request} request
   * @param {import('./footprint.js').Footprint} footprint
   */
  noteRequest(request, { writes, keys, prefix }) {
    if (writes) {
      keys.forEach((key) => this.noteKey(key));
    }
    if (writes && prefix !== undefined && request.commands().some((words) => CLEARING.has(fullNameOf(words)))) {
      this.notePrefix('');
    }
  }
}

module.exports = { Generation, Invalidations };
