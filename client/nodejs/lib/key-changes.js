// Wakes the callers that wait for a lock or a job when their key may have changed. They share one watch per key.
'use strict';

const WATCHES_MAX = 16; // per kv, because a store's watches are limited

/** @typedef {import('./index.js').Watch} Watch */
/** @typedef {{ key: string, owner: string }} LockWaiter lets a host omit the releases that are another waiter's turn */
/** @typedef {{ listeners: Set<() => void>, watch?: Watch, isWatching: boolean }} Topic */

class KeyChanges {
  /** @type {Map<string, Topic>} */
  #topics = new Map();
  #watches = 0;
  #open;

  /** @param {(key: string, lock?: LockWaiter) => Watch} open reports at least the changes of this key */
  constructor(open) {
    this.#open = open;
  }

  /**
   * Listeners must poll while this is false.
   * @param {string} key
   */
  isWatching(key) {
    return this.#topics.get(key)?.isWatching ?? false;
  }

  /** @type {(key: string, listener: () => void, lock?: LockWaiter) => void} */
  on(key, listener, lock) {
    const topic = this.#topics.get(key) ?? { listeners: new Set(), isWatching: false };
    this.#topics.set(key, topic);
    topic.listeners.add(listener);
    if (topic.watch === undefined && this.#watches < WATCHES_MAX) {
      void this.#follow(key, topic, lock);
    }
  }

  /** @type {(key: string, listener: () => void) => void} */
  off(key, listener) {
    const topic = this.#topics.get(key);
    if (topic?.listeners.delete(listener) && topic.listeners.size === 0) {
      this.#topics.delete(key);
      topic.watch?.close();
    }
  }

  /** @type {(key: string, topic: Topic, lock?: LockWaiter) => Promise<void>} */
  async #follow(key, topic, lock) {
    const wake = () => topic.listeners.forEach((listener) => listener());
    this.#watches++;
    try {
      topic.watch = this.#open(key, lock);
      for await (const event of topic.watch) {
        topic.isWatching = event.type !== 'gap';
        if (event.type === 'change' ? event.key === key || event.kind === 'clear' : event.type !== 'progress') {
          wake();
        }
      }
    } catch {
      // The change feed may be disabled or at its limit. Polling takes over, and reports any other error.
    }
    this.#watches--;
    topic.isWatching = false;
    wake();
  }
}

module.exports = { KeyChanges };
