// The calls of a kv that need several requests, and whose later requests must not undo what the kv has done since.
'use strict';

const { footprintOf, isWrite, textOf } = require('./footprint.js');
const { shortKey } = require('./short-key.js');

// These do nothing to a missing key. If they counted, regular use of one could keep a cache from ever being filled.
const EXPIRY_COMMANDS = new Set(['expire', 'pexpire', 'expireat', 'pexpireat', 'persist', 'getex']);

// The calls of getOrSet() on one key between two writes of it. Only the calls of one generation share a load.
class Generation {
  calls = 0;
  isStale = false;
  onStale = () => {};

  /** @param {string} key */
  constructor(key) {
    this.key = key;
  }
}

class RunningCalls {
  isIdle = true; // There is no such call, so requests need not be reported.
  /** @type {Set<import('./prefix.js').PrefixDeletion>} */
  #deletions = new Set();
  /** @type {Map<string, Generation>} */
  #generations = new Map();
  #isOwnRequest = false;

  #update() {
    this.isIdle = this.#deletions.size === 0 && this.#generations.size === 0;
  }

  /**
   * Must be called before a request is sent, unless `isIdle` is set.
   * @param {(string | Uint8Array)[][]} commands
   */
  precede(commands) {
    if (this.#isOwnRequest) {
      return;
    }
    const { uses, clears } = footprintOf(commands);
    this.#deletions.forEach((deletion) => deletion.precede(uses.map(({ key }) => key)));
    if (clears) {
      this.#invalidatePrefix('');
    }
    for (const use of this.#generations.size > 0 ? uses : []) {
      if (isWrite(use) && !EXPIRY_COMMANDS.has(use.by)) {
        this.#invalidate(shortKey(textOf(use.key)));
      }
    }
  }

  /**
   * Sends a request on behalf of a running call, which is therefore not a later one.
   * @template Result
   * @param {() => Result} send
   */
  asOwnRequest(send) {
    const before = this.#isOwnRequest;
    this.#isOwnRequest = true;
    try {
      return send();
    } finally {
      this.#isOwnRequest = before;
    }
  }

  /** @param {string} id */
  #invalidate(id) {
    const generation = this.#generations.get(id);
    if (generation !== undefined) {
      this.#generations.delete(id);
      this.#update();
      generation.isStale = true;
      generation.onStale();
    }
  }

  /** @param {string} prefix */
  #invalidatePrefix(prefix) {
    this.#generations.forEach(({ key }, id) => key.startsWith(prefix) && this.#invalidate(id));
  }

  /**
   * Returns the function that ends the registration.
   * @param {import('./prefix.js').PrefixDeletion} deletion
   * @param {string} prefix
   */
  addDeletion(deletion, prefix) {
    this.#invalidatePrefix(prefix);
    this.#deletions.add(deletion);
    this.#update();
    return () => {
      this.#deletions.delete(deletion);
      this.#update();
    };
  }

  /**
   * Registers a call of getOrSet(), which must call endLoad() once.
   * @param {string} key
   */
  beginLoad(key) {
    const id = shortKey(key);
    const generation = this.#generations.get(id) ?? new Generation(key);
    this.#generations.set(id, generation);
    this.isIdle = false;
    generation.calls++;
    return generation;
  }

  /** @param {Generation} generation */
  endLoad(generation) {
    if (--generation.calls === 0 && !generation.isStale) {
      this.#generations.delete(shortKey(generation.key));
      this.#update();
    }
  }
}

module.exports = { Generation, RunningCalls };
