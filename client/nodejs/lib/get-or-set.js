// What kv.getOrSet() does after a miss: one caller loads and stores the value while the others wait for it.
//
// The callers of one kv take turns locally, so only the first of them competes for the key's lease. A watch of the key
// wakes the waiters of every kv when the value arrives. They notice a free lease only by polling at random intervals,
// because n waiters that all reacted to each failed load would make about n * n / 2 attempts.
'use strict';

const { abortable } = require('./abort.js');
const { errorFor } = require('./errors.js');
const { LoadLease } = require('./load-lease.js');
const { clearTimeout, now, setTimeout } = require('./runtime.js');

const LOAD_MS = 30000; // a loader that takes longer is assumed to hang, and gives up its lease
const WAIT_MS = 2 * LOAD_MS; // leaves time for a second loader
const POLL_MS = 100;
const POLL_MAX_MS = 500; // used while a watch reports the value

/** @typedef {import('./index.js').CallOptions} CallOptions */
/** @typedef {import('./running-calls.js').Generation} Generation */
/** @typedef {{ hasValue: boolean, unstored?: string }} TurnResult */

/**
 * @typedef {object} Link
 * @property {(key: string, limits: CallOptions) => Promise<string | null>} read reads at the leader
 * @property {(keys: string[], limits: CallOptions) => Promise<(string | null)[]>} readMany reads at the leader
 * @property {(words: string[], limits?: CallOptions) => Promise<any>} ask
 * @property {(commands: string[][], limits: CallOptions) => Promise<any[]>} transact
 * @property {import('./lock.js').Track} track
 * @property {import('./key-changes.js').KeyChanges} changes
 */

/**
 * @typedef {object} Request
 * @property {string} key
 * @property {Generation} generation
 * @property {() => Promise<string>} load calls the user's function and encodes its result
 * @property {number} ttlMs
 * @property {number} began when the call was made
 * @property {number} timeout limits the whole call; 0 if the caller has set none
 * @property {AbortSignal | undefined} signal
 */

// One call that has found its key missing.
class Miss {
  #link;
  #request;
  #deadline;
  /** @type {string | undefined} */
  unstored; // the loaded text, if the handle has written the key since this call was made

  /**
   * @param {Link} link
   * @param {Request} request
   */
  constructor(link, request) {
    this.#link = link;
    this.#request = request;
    this.#deadline = request.began + (request.timeout || WAIT_MS);
  }

  #timedOut() {
    return errorFor('TIMEOUT', `getOrSet() timed out while the value of the key ${JSON.stringify(this.#request.key)} was being loaded`);
  }

  /** @returns {CallOptions} */
  #limits() {
    const { timeout, signal } = this.#request;
    return { signal, timeout: timeout > 0 ? Math.max(1, this.#deadline - now()) : undefined };
  }

  /**
   * Settles like `work`, unless the deadline or an abort comes first.
   * @template Result
   * @param {Promise<Result>} work
   * @returns {Promise<Result>}
   */
  inTime(work) {
    /** @type {NodeJS.Timeout | undefined} */
    let timer;
    return abortable(new Promise((resolve, reject) => {
      timer = setTimeout(() => reject(this.#timedOut()), Math.max(1, this.#deadline - now()));
      work.then(resolve, reject);
    }), this.#request.signal).finally(() => clearTimeout(timer));
  }

  read() {
    return this.#link.read(this.#request.key, this.#limits());
  }

  /**
   * Resolves to the key's text, whether this caller or another one has loaded it.
   * @param {() => void} endTurn lets the next local caller compete
   */
  async fill(endTurn) {
    const lease = await LoadLease.of(this.#link, this.#request.key);
    try {
      const stored = this.#request.generation.isStale ? null : await this.#awaitValueOrLease(lease);
      return stored ?? (await this.#load(lease, endTurn));
    } finally {
      // The next local caller should find the lease free, but this one must keep to its deadline and signal.
      await this.inTime(lease.release()).catch(() => {});
    }
  }

  /**
   * Resolves to the key's text, or to null once the lease has been taken.
   * @param {LoadLease} lease
   */
  async #awaitValueOrLease(lease) {
    const { changes } = this.#link;
    const { key } = this.#request;
    let wake = () => {};
    const listener = () => wake();
    /** @type {NodeJS.Timeout | undefined} */
    let timer;
    try {
      for (let round = 0; ; round++) {
        const woken = new Promise((resolve) => (wake = () => resolve(undefined)));
        const { text, isAvailable } = round === 0 ? { text: null, isAvailable: true } : await lease.inspect(this.#limits());
        if (text !== null) {
          return text;
        }
        const outcome = isAvailable ? await lease.take(this.#limits()) : 'busy';
        // Unlike inspect(), read() reports a key of the wrong type.
        const stored = outcome === 'exists' ? await this.read() : null;
        if (outcome === 'taken' || stored !== null) {
          return stored;
        }
        // If no watch can be opened, on() calls the listener at once, so repeating it would never let the waiter sleep.
        if (round === 0) {
          changes.on(key, listener);
        }
        const pollMs = changes.isWatching(key) ? Math.min(POLL_MS * round, POLL_MAX_MS) : POLL_MS;
        timer = setTimeout(wake, Math.max(POLL_MS, pollMs) * (0.5 + Math.random()));
        await this.inTime(woken);
        clearTimeout(timer);
      }
    } finally {
      clearTimeout(timer);
      changes.off(key, listener);
    }
  }

  /**
   * @param {LoadLease} lease
   * @param {() => void} endTurn
   */
  async #load(lease, endTurn) {
    const { generation, load, ttlMs, timeout, signal } = this.#request;
    const loadMs = Math.max(LOAD_MS, timeout / 2);
    // Nobody should wait for a value that will not be stored. Without the lease, only the timer ends a hanging turn.
    if (generation.isStale) {
      void lease.release();
    } else {
      lease.keep(loadMs, endTurn);
    }
    generation.onStale = () => void lease.release();
    const timer = setTimeout(endTurn, loadMs);
    timer.unref?.();
    const text = await (timeout > 0 ? this.inTime(load()) : abortable(load(), signal)).finally(() => clearTimeout(timer));
    if (generation.isStale) {
      this.unstored = text;
      return (await this.read()) ?? text;
    }
    // A write that starts after the deadline would end with an unknown outcome.
    if (timeout > 0 && now() >= this.#deadline) {
      throw this.#timedOut();
    }
    return (await lease.store(text, ttlMs, this.#limits())) ? text : (await this.read()) ?? text;
  }
}

// The misses of one kv.
class Misses {
  #link;
  /** @type {Map<Generation, Promise<TurnResult>>} The turn of each generation's first caller. */
  #turns = new Map();

  /** @param {Link} link */
  constructor(link) {
    this.#link = link;
  }

  /**
   * Resolves to the text of the key's value.
   * @param {Request} request
   */
  async resolve(request) {
    const miss = new Miss(this.#link, request);
    for (let turn; (turn = this.#turns.get(request.generation));) {
      const { hasValue, unstored = null } = await miss.inTime(turn);
      // Each caller reads for itself, because the first one's value may have been deleted before this call was made.
      const text = hasValue ? (await miss.read()) ?? unstored : null;
      if (text !== null) {
        return text;
      }
    }
    const endTurn = this.#beginTurn(request.generation);
    try {
      const text = await miss.fill(() => endTurn({ hasValue: false }));
      endTurn({ hasValue: true, unstored: miss.unstored });
      return text;
    } finally {
      endTurn({ hasValue: false });
    }
  }

  /**
   * Returns the function that ends the turn. Only its first call has an effect.
   * @param {Generation} generation
   */
  #beginTurn(generation) {
    /** @type {(result: TurnResult) => void} */
    let settle = () => {};
    /** @type {Promise<TurnResult>} */
    const turn = new Promise((resolve) => (settle = resolve));
    this.#turns.set(generation, turn);
    return (/** @type {TurnResult} */ result) => {
      if (this.#turns.get(generation) === turn) {
        this.#turns.delete(generation);
        settle(result);
      }
    };
  }
}

module.exports = { Misses };
