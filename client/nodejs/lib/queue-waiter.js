// Waits until a queue has a due job. A blocking command would delay every other call on the shared connection, so the
// waiter follows the change feed instead, and reads the next due time. It never writes.
'use strict';

const { onAbort } = require('./abort.js');
const { clearTimeout, now, setTimeout } = require('./runtime.js');

const RECHECK_MS = 1000; // The watch may be connected to a node that lags.
const POLL_MS = 80; // used while no watch reports changes
const UNHEEDED_MAX = 1000; // After this many changes without a wait, the watch is only overhead.

class DueWaiter {
  #link;
  #key;
  #probe;
  #deadline;
  #hasExpired;
  #signal;
  #cleanups;
  #changes = 0; // since the last probe began
  #resume = () => {};

  /**
   * @param {import('./queue.js').Link} link
   * @param {string} key
   * @param {() => Promise<number>} probe the milliseconds until the next job is due, or -1
   * @param {number} wait
   * @param {AbortSignal} [signal]
   */
  constructor(link, key, probe, wait, signal) {
    this.#link = link;
    this.#key = key;
    this.#probe = probe;
    this.#deadline = now() + wait;
    this.#signal = signal;
    const expire = () => {
      this.#deadline = 0;
      this.#wake();
    };
    this.#cleanups = [signal && onAbort(signal, this.#wake), link.setAlarm(wait, expire)];
    this.#hasExpired = wait === 0;
  }

  #wake = () => {
    this.#resume();
    if (++this.#changes > UNHEEDED_MAX) {
      this.#link.changes.off(this.#key, this.#wake);
    }
  };

  // Returns false if no job was due by the deadline.
  async untilDue() {
    while (!this.#hasExpired) {
      this.#signal?.throwIfAborted();
      this.#link.changes.on(this.#key, this.#wake);
      this.#changes = 0;
      this.#hasExpired = now() >= this.#deadline;
      const dueIn = await this.#probe();
      if (dueIn === 0) {
        return true;
      }
      if (this.#changes === 0 && !this.#hasExpired) {
        const pollIn = this.#link.changes.isWatching(this.#key) ? RECHECK_MS : POLL_MS;
        await this.sleep(Math.min(dueIn < 0 ? Infinity : dueIn, pollIn, this.#deadline - now()));
      }
    }
    return false;
  }

  /**
   * Returns early after a change or an abort.
   * @param {number} ms
   */
  sleep(ms) {
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.#resume(), Math.max(1, ms));
      const cancelAlarm = this.#link.setAlarm(ms, () => this.#resume());
      this.#resume = () => {
        cancelAlarm?.();
        resolve(clearTimeout(timer));
      };
    });
  }

  close() {
    this.#link.changes.off(this.#key, this.#wake);
    this.#cleanups.forEach((cleanup) => cleanup?.());
  }
}

module.exports = { DueWaiter };
