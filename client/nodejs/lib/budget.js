// Limits the number and the size of a store's pending calls, without letting one project lock out the others.
//
// Up to the limit, calls are admitted in order of arrival. Beyond it, a reserve of another quarter admits only projects
// that hold little. Their share shrinks as the reserve fills, as in base/fair_share.h.
'use strict';

/** @type {(limit: number, used: number, own: number, more: number) => boolean} */
function allows(limit, used, own, more) {
  const reserve = Math.ceil(limit / 4);
  const free = Math.max(0, reserve - Math.max(0, used - limit));
  return used + more <= limit || own + more <= (free * free) / reserve;
}

class Budget {
  #maxCalls;
  #maxBytes;
  /** @type {Map<string | undefined, { calls: number, bytes: number }>} */
  #projects = new Map();
  calls = 0;
  bytes = 0;

  /**
   * @param {number} maxCalls
   * @param {number} maxBytes
   */
  constructor(maxCalls, maxBytes) {
    this.#maxCalls = maxCalls;
    this.#maxBytes = maxBytes;
  }

  /**
   * Returns a function that releases the call's share, or null if the call does not fit. A lone call always fits.
   * @param {string | undefined} project
   * @param {number} bytes
   */
  take(project, bytes) {
    const own = this.#projects.get(project) ?? { calls: 0, bytes: 0 };
    const fits = allows(this.#maxCalls, this.calls, own.calls, 1) && allows(this.#maxBytes, this.bytes, own.bytes, bytes);
    if (!fits && this.calls > 0) {
      return null;
    }
    const count = (/** @type {number} */ sign) => [this, own].forEach((total) => {
      total.calls += sign;
      total.bytes += sign * bytes;
    });
    count(1);
    this.#projects.set(project, own);
    return () => {
      count(-1);
      if (own.calls === 0) {
        this.#projects.delete(project);
      }
    };
  }
}

module.exports = { Budget };
