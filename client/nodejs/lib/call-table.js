// A session's calls in flight, by ID and in the order of their insertion.
//
// Most sessions have one call at a time. A Map reallocates its table whenever it becomes empty, so the first call is
// stored outside of it.
'use strict';

/** @template {object} Call */
class CallTable {
  size = 0;
  #firstId = 0;
  /** @type {Call | undefined} */
  #first;
  /** @type {Map<number, Call>} */
  #later = new Map();

  /**
   * @param {number} id which must not be in the table
   * @param {Call} call
   */
  add(id, call) {
    if (this.size++ === 0) {
      this.#firstId = id;
      this.#first = call;
    } else {
      this.#later.set(id, call);
    }
  }

  /** @param {number} id */
  has(id) {
    return (this.#first !== undefined && id === this.#firstId) || this.#later.has(id);
  }

  /**
   * Returns the removed call, if there was one.
   * @param {number} id
   */
  take(id) {
    let call = this.#first;
    if (call !== undefined && id === this.#firstId) {
      this.#first = undefined;
    } else {
      call = this.#later.get(id);
      this.#later.delete(id);
    }
    this.size -= call === undefined ? 0 : 1;
    return call;
  }

  /** @returns {[number, Call][]} a copy */
  entries() {
    return this.#first === undefined ? [...this.#later] : [[this.#firstId, this.#first], ...this.#later];
  }

  values() {
    return this.entries().map(([, call]) => call);
  }
}

module.exports = { CallTable };
