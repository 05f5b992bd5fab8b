// Locks: a key that expires, with a value that nobody else uses, renewed while it is held.
'use strict';

const { abortable, onAbort } = require('./abort.js');
const check = require('./check.js');
const { KvError } = require('./errors.js');
const { optionsOf } = require('./options.js');
const { AbortController, clearTimeout, now, setTimeout, uniqueId } = require('./runtime.js');

const VALUE_PREFIX = 'kv.lock:'; // The server never evicts a short, expiring JSON string with this prefix.
const TTL = 30000;
const TTL_MIN = 100;
const DAY = 86400000; // no request waits longer, and timers not much

/** @typedef {Pick<import('./index.js').Kv, 'atomic' | 'has'>} Kv */
/** @typedef {import('./lock-queue.js').LockQueues} LockQueues */

/**
 * Announces a lock to the transport before it is taken. A transport that learns of its loss calls `onLost`. The result
 * ends the tracking.
 * @typedef {(name: string, text: string, onLost: () => void) => Promise<() => void> | undefined} Track
 */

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

/**
 * Cluster time runs up to 0.2% fast while it slews, in steps of 1 ms. The rest of the margin covers clock drift.
 * @param {number} sentAt
 * @param {number} ttl
 */
const earliestExpiry = (sentAt, ttl) => sentAt + ttl * 0.99 - 2;

class Lock {
  #kv;
  #ttl;
  #ends; // when the cluster may have let it expire, at the earliest
  #lost = new AbortController();
  #isOver = false;
  /** @type {(() => void) | undefined} */
  #untrack;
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
   * @param {Track} track
   * @param {{ timeout?: number }} options
   * @param {string} [ticket] the waiter's key, which is deleted in the same step
   */
  async take(track, options, ticket) {
    const { name, text } = holderOf(this);
    this.#untrack = await track(name, text, () => this.#lose('its key expired, or was deleted or overwritten'));
    const began = now();
    try {
      const step = this.#kv.atomic().check(name, 0).set(name, JSON.parse(text), this.#ttl);
      const { ok, versions } = await (ticket === undefined ? step : step.delete(ticket)).commit(options);
      this.number = versions.get(name) ?? 0;
      if (ok) {
        this.#ends = earliestExpiry(began, this.#ttl);
        this.#renewIn(this.#ttl / 3);
      } else {
        this.#untrack?.();
      }
      return ok;
    } catch (error) {
      if (!(error instanceof KvError) || error.outcome === 'unknown') {
        this.unlock().catch(() => {});
      } else {
        this.#untrack?.();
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
        this.#lose('its key expired, or was deleted or overwritten');
        return;
      }
      this.#ends = earliestExpiry(began, this.#ttl);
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
      clearTimeout(this.#timer);
      this.#untrack?.();
      const error = new KvError('LOCK_LOST', `the lock ${JSON.stringify(this.name)} is lost: ${why}`);
      this.#lost.abort(Object.assign(error, { cause }));
    }
  }

  unlock() {
    this.#isOver = true;
    clearTimeout(this.#timer);
    this.#unlocked ??= giveBack(this.#kv, this).finally(this.#untrack).then(({ ok }) => ok, (error) => {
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

/** @param {string} name */
const locked = (name) => new KvError('LOCKED', `another caller holds the lock ${JSON.stringify(name)}`, true);

/**
 * Waits in the queue until `take` succeeds. Retryable errors, such as those of a failover, do not end the wait.
 * @param {ReturnType<LockQueues['join']>} waiter
 * @param {() => Promise<boolean>} take
 * @param {number} deadline
 * @param {AbortSignal} signal
 */
async function waitInQueue(waiter, take, deadline, signal) {
  let isTaken = false;
  try {
    while (!signal.aborted) {
      try {
        await waiter.refreshTicket();
        isTaken = waiter.isLocalHead && (await take());
      } catch (error) {
        if (!(error instanceof KvError) || !error.retryable || now() >= deadline) {
          throw error;
        }
      }
      if (isTaken || now() >= deadline) {
        break;
      }
      await waiter.sleep(deadline);
    }
    return isTaken;
  } finally {
    if (!isTaken) {
      await waiter.deleteTicket();
    }
  }
}

/**
 * Takes a lock. `wait` limits the time in the queue and `timeout` the whole call; without either, `patience` does.
 * @param {{ kv: Kv, queues: LockQueues, track: Track }} link
 * @param {string} name
 * @param {{ ttl?: number, wait?: number, timeout?: number, signal?: AbortSignal } | undefined} options
 * @param {number} patience
 */
async function takeLock({ kv, queues, track }, name, options, patience) {
  check.key(name);
  const { ttl = TTL, wait = Infinity, timeout, signal } = optionsOf(options, ['ttl', 'wait', 'timeout', 'signal']) ?? {};
  const ttlMs = check.ttl(ttl);
  if (ttlMs < TTL_MIN) {
    throw new RangeError(`the ttl of a lock must be at least ${TTL_MIN} ms, not ${ttl}`);
  }
  if (typeof wait !== 'number' || !(wait >= 0)) {
    throw new RangeError(`the wait option must be a number of milliseconds, not ${check.describe(wait)}`);
  }
  const began = now();
  const deadline = began + (check.timeout(timeout) || (options?.wait === undefined ? patience : Infinity));
  const left = () => (deadline === Infinity ? {} : { timeout: Math.max(1, deadline - now()) });
  check.signal(signal);
  const stop = new AbortController();
  const forgetSignal = signal && onAbort(signal, () => stop.abort(signal.reason));
  const lock = new Lock(kv, name, JSON.stringify(VALUE_PREFIX + uniqueId()), ttlMs);
  const waiter = queues.join(name);
  const take = (limits = {}) => !stop.signal.aborted && lock.take(track, limits, waiter.ticket);
  const takeIfFree = async () => !(await kv.has(name)) && (await waiter.isNext()) && take();
  let attempt = waiter.isNext(left()).then((isNext) => isNext && take(left()));
  let timer;
  try {
    if (await abortable(attempt, stop.signal)) {
      return lock;
    }
    if (wait > 0) {
      timer = deadline === Infinity ? undefined : setTimeout(() => stop.abort(locked(name)), Math.max(1, deadline - now()));
      queues.watch(name);
      attempt = waitInQueue(waiter, takeIfFree, began + wait, stop.signal);
      if (await abortable(attempt, stop.signal)) {
        return lock;
      }
    }
    throw locked(name);
  } catch (error) {
    // An attempt in flight can still succeed after the caller has stopped waiting.
    attempt.then((isTaken) => isTaken && lock.unlock()).catch(() => {});
    throw error;
  } finally {
    clearTimeout(timer);
    forgetSignal?.();
    queues.leave(name, waiter);
  }
}

module.exports = { earliestExpiry, holderOf, takeLock };
