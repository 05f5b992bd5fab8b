// Locks: a key that expires, with a value that nobody else uses, renewed while it is held.
'use strict';

const check = require('./check.js');
const { KvError } = require('./errors.js');
const { optionsOf } = require('./options.js');

const TTL = 30000;
const TTL_MIN = 100;
const PAUSE_MS = 100; // between two looks at a lock that somebody else has
const DAY = 86400000; // no request waits longer, and timers not much

// As they were before tests put others in their places.
const now = performance.now.bind(performance);
const { clearTimeout, setTimeout } = globalThis;

/** @typedef {import('./index.js').Kv} Kv */

/** @type {WeakMap<object, { name: string, text: string }>} what the key of a lock holds */
const holders = new WeakMap();

/** @param {object} lock */
function holderOf(lock) {
  const holder = holders.get(lock);
  if (holder === undefined) {
    throw new TypeError('check() takes a key and its version, or a lock');
  }
  return holder;
}

/**
 * Gives back what may have been taken without an answer. Where that fails too, it ends by itself.
 * @param {Kv} kv
 * @param {object} lock
 */
const giveBack = (kv, lock) => kv.atomic().check(/** @type {any} */ (lock)).delete(holderOf(lock).name).commit();

class Lock {
  #kv;
  #ttl;
  #ends; // when the cluster may have let it expire, at the earliest
  #lost = new AbortController();
  #isOver = false;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  /** @type {Promise<boolean> | undefined} */
  #unlocked;

  /**
   * @param {Kv} kv
   * @param {string} name
   * @param {string} text what the key holds
   * @param {number} ttl
   */
  constructor(kv, name, text, ttl) {
    this.#kv = kv;
    this.#ttl = ttl;
    this.#ends = 0;
    this.name = name;
    this.number = 0;
    holders.set(this, { name, text });
  }

  get signal() {
    return this.#lost.signal;
  }

  /**
   * Whether it could be taken.
   * @param {{ timeout: number, signal?: AbortSignal }} options
   */
  async take(options) {
    const began = now();
    const { name, text } = holderOf(this);
    try {
      const { ok, versions } = await this.#kv.atomic().check(name, 0).set(name, JSON.parse(text), this.#ttl).commit(options);
      this.number = versions.get(name) ?? 0;
      if (ok) {
        this.#ends = began + this.#ttl;
        this.#renewIn(this.#ttl / 3);
      }
      return ok;
    } catch (error) {
      if (!(error instanceof KvError) || error.outcome === 'unknown') {
        giveBack(this.#kv, this).catch(() => {});
      }
      throw error;
    }
  }

  /** @param {number} ms */
  #renewIn(ms) {
    if (!this.#isOver) {
      this.#timer = setTimeout(() => void this.#renew(), Math.min(ms, DAY, Math.max(1, this.#ends - now())));
      this.#timer.unref?.(); // a program that has ended needs no lock
    }
  }

  // Whatever keeps it from being renewed is tried again until the lock may be somebody else's.
  async #renew() {
    const began = now();
    try {
      const timeout = Math.min(DAY, Math.max(1, this.#ends - began));
      const { ok } = await this.#kv.atomic().check(/** @type {any} */ (this)).expire(this.name, this.#ttl).commit({ timeout });
      if (!ok) {
        this.#lose('it is gone');
        return;
      }
      this.#ends = began + this.#ttl;
      this.#renewIn(this.#ttl / 3);
    } catch (error) {
      if (now() >= this.#ends) {
        this.#lose('it could not be renewed', error);
      }
      this.#renewIn(this.#ttl / 30); // errors may come at once, and nodes be back before the lock ends
    }
  }

  /**
   * @param {string} why
   * @param {unknown} [cause]
   */
  #lose(why, cause) {
    if (!this.#isOver) {
      this.#isOver = true;
      const error = new KvError('LOCK_LOST', `the lock ${JSON.stringify(this.name)} is lost: ${why}`);
      this.#lost.abort(Object.assign(error, { cause }));
    }
  }

  unlock() {
    this.#isOver = true;
    clearTimeout(this.#timer);
    this.#unlocked ??= giveBack(this.#kv, this).then(({ ok }) => ok, (error) => {
      this.#unlocked = error.retryable ? undefined : this.#unlocked;
      throw error;
    });
    return this.#unlocked;
  }

  // Where nobody can be told it ends by itself.
  async [Symbol.asyncDispose ?? Symbol.for('Symbol.asyncDispose')]() {
    await this.unlock().catch(() => {});
  }
}

/**
 * @param {number} ms
 * @param {AbortSignal | undefined} signal
 */
async function pause(ms, signal) {
  await new Promise((resolve) => setTimeout(resolve, Math.max(1, ms)));
  signal?.throwIfAborted();
}

/**
 * Takes a lock, when it is free by the deadline.
 * @param {Kv} kv
 * @param {string} name
 * @param {{ ttl?: number, wait?: number, timeout?: number, signal?: AbortSignal } | undefined} options
 * @param {number} patience
 */
async function takeLock(kv, name, options, patience) {
  check.key(name);
  const { ttl = TTL, wait = Infinity, timeout, signal } = optionsOf(options, ['ttl', 'wait', 'timeout', 'signal']) ?? {};
  const ttlMs = check.ttl(ttl);
  if (ttlMs < TTL_MIN) {
    throw new RangeError(`a lock lives for ${TTL_MIN} ms at least, not ${ttl}`);
  }
  if (typeof wait !== 'number' || !(wait >= 0)) {
    throw new RangeError(`the wait for a lock is a number of milliseconds, not ${check.describe(wait)}`);
  }
  const began = now();
  const deadline = began + (check.timeout(timeout) || patience);
  const lock = new Lock(kv, name, JSON.stringify(crypto.randomUUID()), ttlMs);
  const left = () => ({ timeout: Math.max(1, deadline - now()), signal: check.signal(signal) });
  while (!(await lock.take(left()))) {
    do {
      const pauseMs = PAUSE_MS * (0.5 + Math.random());
      const isLast = now() + 2 * pauseMs > deadline; // else the next look would find no time for its answer
      if (isLast || now() >= began + wait) {
        throw new KvError('LOCKED', `somebody else holds the lock ${JSON.stringify(name)}`, true);
      }
      await pause(Math.min(pauseMs, began + wait - now()), signal);
    } while (await kv.has(name, left()));
  }
  return lock;
}

module.exports = { holderOf, takeLock };
