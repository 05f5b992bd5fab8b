// The right to load the value of a missing key for kv.getOrSet(). It is a hidden key that expires unless it is renewed.
//
// A lease only saves work, so it needs neither the queue nor the fencing of a lock. Correctness rests on the condition
// with which the loaded value is stored.
'use strict';

const { fromText } = require('./bytes.js');
const { digest } = require('./digest.js');
const { KvError } = require('./errors.js');
const { INTERNAL_PREFIX } = require('./internal-keys.js');
const { clearTimeout, now, setTimeout, uniqueId } = require('./runtime.js');

const TTL_MS = '3000'; // a dead loader delays the others this long
const RENEW_MS = 500; // leaves most of the TTL for a failover
const KEY_MAX = 200; // longer keys are hashed
const TRACKED_MAX = 16; // per kv, because they count toward a sandbox's maxLocks

/** @typedef {import('./get-or-set.js').Link} Link */
/** @typedef {import('./index.js').CallOptions} CallOptions */

/** @type {WeakMap<Link, Set<LoadLease>>} */
const trackedByLink = new WeakMap();

class LoadLease {
  #link;
  #key;
  #name;
  #holder = uniqueId();
  #mayBeHeld = false;
  #sentAt = 0; // of the latest request that sets the TTL, which runs while the reply is on its way
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  #untrack = () => {};

  /** @type {(link: Link, key: string) => Promise<LoadLease>} */
  static async of(link, key) {
    return new LoadLease(link, key, `${INTERNAL_PREFIX}load:${key.length > KEY_MAX ? await digest(fromText(key)) : JSON.stringify(key)}`);
  }

  /**
   * @param {Link} link
   * @param {string} key
   * @param {string} name
   */
  constructor(link, key, name) {
    this.#link = link;
    this.#key = key;
    this.#name = name;
  }

  /**
   * Reads the key's value and the lease at one moment.
   * @param {CallOptions} limits
   */
  async inspect(limits) {
    const [text, holder] = await this.#link.readMany([this.#key, this.#name], limits);
    this.#mayBeHeld = holder === this.#holder;
    return { text, isAvailable: holder === null || this.#mayBeHeld };
  }

  /**
   * Takes the lease if it is free and the key is still missing.
   * @param {CallOptions} limits
   * @returns {Promise<'taken' | 'exists' | 'busy'>}
   */
  async take(limits) {
    const wasHeld = this.#mayBeHeld;
    const isFree = wasHeld ? ['EQUAL', this.#name, this.#holder] : ['CHECK', this.#name, '0'];
    this.#mayBeHeld = true;
    this.#sentAt = now();
    try {
      const reply = await this.#link.ask(['ATOMIC', 'CHECK', this.#key, '0', ...isFree, 'SET', this.#name, this.#holder, 'PX', TTL_MS], limits);
      if (Array.isArray(reply)) {
        return 'taken';
      }
      this.#mayBeHeld = wasHeld;
      return reply === 1 ? 'exists' : 'busy';
    } catch (error) {
      // The caller's key is untouched, so the call must not fail with an unknown outcome. The next attempt finds out.
      if (error instanceof KvError && error.code === 'UNKNOWN_OUTCOME') {
        return 'busy';
      }
      this.#mayBeHeld = wasHeld || !(error instanceof KvError); // An aborted request may still run.
      throw error;
    }
  }

  /**
   * Renews the lease in the background for at most `ms`. `onEnd` is called if that time passes or the lease is lost.
   * @param {number} ms
   * @param {() => void} onEnd
   */
  keep(ms, onEnd) {
    const end = now() + ms;
    const schedule = () => {
      this.#timer = setTimeout(() => void renew(), Math.max(1, this.#sentAt + RENEW_MS - now()));
      this.#timer.unref?.();
    };
    const renew = async () => {
      const isKept = now() < end && (await this.#renew());
      if (isKept && this.#mayBeHeld) {
        schedule();
      } else {
        await this.release();
        onEnd();
      }
    };
    schedule();
    this.#track();
  }

  // The host of a sandbox releases a tracked lease as soon as the guest goes away. Any other lease expires.
  #track() {
    const tracked = trackedByLink.get(this.#link) ?? new Set();
    trackedByLink.set(this.#link, tracked);
    if (tracked.size < TRACKED_MAX) {
      const registration = this.#link.track(this.#name, this.#holder, () => {})?.catch(() => undefined);
      tracked.add(this);
      this.#untrack = () => {
        tracked.delete(this);
        void registration?.then((untrack) => untrack?.());
      };
    }
  }

  // Resolves to false if the lease is certainly lost, or if no later attempt can succeed. The command has the form of a
  // lock's renewal, so it does not wait for the polls of other guests that share the host's kv (see isRenewal()).
  #renew() {
    this.#sentAt = now();
    return this.#link.ask(['ATOMIC', 'EQUAL', this.#name, this.#holder, 'EXPIRE', this.#name, 'PX', TTL_MS])
      .then((reply) => Array.isArray(reply), (error) => error.retryable || error.outcome === 'unknown');
  }

  /**
   * Stores the value unless the key exists, and releases the lease in the same step. Resolves to whether it was stored.
   * The lease need not be held anymore. Otherwise a loader that blocks its event loop could never fill the cache.
   * @param {string} text
   * @param {number} ttlMs
   * @param {CallOptions} limits
   */
  async store(text, ttlMs, limits) {
    const set = ['SET', this.#key, text, 'NX', ...(ttlMs > 0 ? ['PX', String(ttlMs)] : [])];
    const [reply] = await this.#link.transact([set, this.#releaseCommand()], limits);
    this.#stopRenewing();
    this.#untrack();
    return reply !== null;
  }

  // Never rejects, because a lease that cannot be released expires.
  async release() {
    if (this.#mayBeHeld) {
      this.#stopRenewing();
      await this.#link.ask(this.#releaseCommand()).catch(() => {});
      this.#untrack();
    }
  }

  #releaseCommand() {
    return ['DELEX', this.#name, 'IFEQ', this.#holder];
  }

  #stopRenewing() {
    this.#mayBeHeld = false;
    clearTimeout(this.#timer);
  }
}

module.exports = { LoadLease };
