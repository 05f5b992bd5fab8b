// Queues in which the callers of update() take turns on a key. The handles of a store and the guests that it serves
// share them. Turns only save work; correctness rests on the version check.
'use strict';

const { shortKey } = require('./short-key.js');

// A function that takes longer loses its turn, because it may be waiting for an update that is queued behind it.
const PATIENCE_MS = 250;

/** @typedef {{ turns: Set<Turn>, writeMs: number }} Queue */

/** @type {WeakMap<object, Map<string, Queue>>} */
const queuesByLink = new WeakMap();

/**
 * Guests with different tokens get different queues, so a guest that may only read, or whose token belongs to a deleted
 * project of the same name, cannot delay those that may write.
 * @type {(project: string, key: string, token?: string) => string}
 */
const queueId = (project, key, token = '') => JSON.stringify([project, token, shortKey(key)]);

/** @type {(link: object, id: string) => boolean} */
const hasQueue = (link, id) => queuesByLink.get(link)?.has(id) ?? false;

// One attempt's position in the queue of its key.
class Turn {
  #queues;
  #id;
  #grant = () => {};

  /**
   * @param {object} link the transport, which all handles of a store share
   * @param {string} id
   */
  constructor(link, id) {
    this.#queues = queuesByLink.get(link) ?? new Map();
    queuesByLink.set(link, this.#queues);
    this.#id = id;
    /** @type {Queue} */
    this.queue = this.#queues.get(id) ?? { turns: new Set(), writeMs: 0 };
    this.#queues.set(id, this.queue);
    /** @type {Promise<void>} */
    this.granted = new Promise((resolve) => {
      this.#grant = resolve;
    });
    if (this.queue.turns.add(this).size === 1) {
      this.#grant();
    }
  }

  // Leaves the queue, whether or not the turn has begun. Further calls have no effect.
  end() {
    if (this.queue.turns.delete(this)) {
      const [first] = this.queue.turns;
      if (first === undefined) {
        this.#queues.delete(this.#id);
      } else {
        first.#grant();
      }
    }
  }
}

module.exports = { hasQueue, PATIENCE_MS, queueId, Turn };
