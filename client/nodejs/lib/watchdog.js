// One timer for the earliest of many deadlines. Nearly all calls finish long before theirs, so the timer stays set
// between calls, which is much cheaper than a timer for each.
'use strict';

const { clearTimeout, now, setTimeout } = require('./runtime.js');

class Watchdog {
  #check;
  #at = Infinity;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /** @param {(time: number) => void} check handles the deadlines up to this time, and calls watch() for the later ones */
  constructor(check) {
    this.#check = check;
  }

  /** @param {number} deadline */
  watch(deadline) {
    if (deadline >= this.#at) {
      this.#timer?.ref?.();
      return;
    }
    this.stop();
    this.#at = deadline;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      this.#at = Infinity;
      this.#check(Math.max(deadline, now())); // A timer can fire slightly before the clock reaches its time.
    }, Math.max(1, Math.ceil(deadline - now())));
  }

  // When no deadline is left, the timer must not keep the process running.
  rest() {
    if (typeof this.#timer?.unref === 'function') {
      this.#timer.unref();
    } else {
      this.stop();
    }
  }

  stop() {
    if (this.#timer !== undefined) {
      clearTimeout(this.#timer);
    }
    this.#timer = undefined;
    this.#at = Infinity;
  }
}

module.exports = { Watchdog };
