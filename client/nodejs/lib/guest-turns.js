// The turns for update() that a guest has requested from its host (host-turns.js).
'use strict';

class GuestTurns {
  #post;
  #nextId;
  /** @type {Map<number, () => void>} */
  #grants = new Map();
  limit = 0; // stays 0 if the host gives no turns

  /**
   * @param {(message: object) => void} post
   * @param {() => number} nextId
   */
  constructor(post, nextId) {
    this.#post = post;
    this.#nextId = nextId;
  }

  /**
   * Returns nothing if the host has no turn to give. The caller then proceeds without one.
   * @param {string} key
   * @returns {{ granted: Promise<void>, end: () => void } | undefined}
   */
  request(key) {
    if (this.#grants.size >= this.limit) {
      return undefined;
    }
    const id = this.#nextId();
    /** @type {Promise<void>} */
    const granted = new Promise((resolve) => this.#grants.set(id, resolve));
    this.#post({ type: 'turn', id, key });
    return { granted, end: () => this.#grants.delete(id) && this.#post({ type: 'cancel', id }) };
  }

  /**
   * A refusal also lets the caller proceed, because an update is correct without a turn.
   * @param {number} id of any request that the host has answered
   */
  answer(id) {
    this.#grants.get(id)?.();
  }

  // The next request of each waiting caller reports that the session has ended.
  close() {
    this.limit = 0;
    this.#grants.forEach((grant) => grant());
  }
}

module.exports = { GuestTurns };
