// The calls of a kv that need several requests, and whose later requests must not undo what the kv has done since,
// or be overtaken by it.
'use strict';

const { footprintOf, isWrite, textOf } = require('./footprint.js');
const { KEPT, shortKey } = require('./short-key.js');
const { UpdateOrder } = require('./update-order.js');

// These do nothing to a missing key. If they counted, regular use of one could keep a cache from ever being filled.
const EXPIRY_COMMANDS = new Set(['expire', 'pexpire', 'expireat', 'pexpireat', 'persist', 'getex']);

/** @typedef {import('./prefix.js').PrefixDeletion} PrefixDeletion */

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
  /** @type {Map<number, Map<string, Set<PrefixDeletion>>>} */
  #deletions = new Map(); // by the length of the prefix, and then by the prefix
  /** @type {Map<string, Generation>} */
  #generations = new Map();
  /** @type {UpdateOrder | undefined} */
  updates; // exists while an update() or a call with a reservation is running
  #isOwnRequest = false;
  #isUpdateRequest = false;

  #update() {
    this.isIdle = this.#deletions.size === 0 && this.#generations.size === 0 && this.updates === undefined;
  }

  /**
   * Whether precede() is needed for a request that uses only this key.
   * @param {string} key
   */
  concerns(key) {
    return this.#deletions.size > 0 || this.#generations.size > 0 || this.updates?.delaysKey(key) === true;
  }

  /**
   * Must be called before a request is sent, unless `isIdle` is set. Returns its footprint if it must wait in `updates`.
   * @param {(string | Uint8Array)[][]} commands
   */
  precede(commands) {
    if (this.#isUpdateRequest) {
      return undefined;
    }
    const footprint = footprintOf(commands);
    if (!this.#isOwnRequest) {
      this.#notify(footprint);
    }
    return this.updates?.delays(footprint) ? footprint : undefined;
  }

  /** @param {{ uses: import('./footprint.js').Use[], clears: boolean }} footprint */
  #notify({ uses, clears }) {
    /** @type {Map<string, Promise<unknown>>} */
    const sent = new Map();
    this.#deletionsOf(uses.map(({ key }) => key)).forEach((keys, deletion) => deletion.precede(keys, sent));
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
   * Returns the deletions that may cover some of the keys, each with those keys.
   * @param {(string | Uint8Array)[]} keys
   */
  #deletionsOf(keys) {
    /** @type {Map<PrefixDeletion, string[]>} */
    const found = new Map();
    for (const [length, byPrefix] of this.#deletions) {
      for (const key of keys) {
        if (typeof key === 'string') {
          byPrefix.get(key.slice(0, length))?.forEach((deletion) => found.get(deletion)?.push(key) ?? found.set(deletion, [key]));
        }
      }
    }
    return found;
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

  /**
   * Sends a request of an update(), which has already taken its place with beginUpdate().
   * @template Result
   * @param {() => Result} send
   */
  asUpdateRequest(send) {
    this.#isUpdateRequest = true;
    try {
      return send();
    } finally {
      this.#isUpdateRequest = false;
    }
  }

  /**
   * @param {object} link
   * @param {string} key
   * @param {{ timeout: number, signal: AbortSignal | undefined }} limits
   */
  beginUpdate(link, key, limits) {
    this.#notify({ uses: [{ key, by: 'set' }], clears: false });
    return this.#orderOf(link).beginUpdate(key, limits);
  }

  /**
   * Takes the place of a call that uses the same keys as this command.
   * @param {object} link
   * @param {string[]} words
   */
  reserve(link, words) {
    return this.#orderOf(link).reserve(footprintOf([words]), words.reduce((size, word) => size + word.length, 0));
  }

  /** @param {object} link */
  #orderOf(link) {
    const updates = (this.updates ??= new UpdateOrder(link, () => {
      // The timer of a function can outlive its aborted update.
      this.updates = this.updates === updates ? undefined : this.updates;
      this.#update();
    }));
    this.isIdle = false;
    return updates;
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
   * @param {PrefixDeletion} deletion
   * @param {string} prefix
   */
  addDeletion(deletion, prefix) {
    this.#invalidatePrefix(prefix);
    const start = prefix.slice(0, KEPT);
    const byPrefix = this.#deletions.get(start.length) ?? new Map();
    const deletions = byPrefix.get(start) ?? new Set();
    this.#deletions.set(start.length, byPrefix.set(start, deletions.add(deletion)));
    this.#update();
    return () => {
      deletions.delete(deletion);
      if (deletions.size === 0) {
        byPrefix.delete(start);
      }
      if (byPrefix.size === 0) {
        this.#deletions.delete(start.length);
      }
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
