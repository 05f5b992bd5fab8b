// The part of EventEmitter that a store offers, for runtimes without node:events.
'use strict';

/** @typedef {(event: object) => void} Listener */

class Emitter {
  /** @type {{ name: string, listener: Listener, isOnce: boolean }[]} */
  #entries = [];

  /** @type {(name: string, listener: Listener) => this} */
  on(name, listener) {
    this.#entries.push({ name, listener, isOnce: false });
    return this;
  }

  /** @type {(name: string, listener: Listener) => this} */
  once(name, listener) {
    this.#entries.push({ name, listener, isOnce: true });
    return this;
  }

  /** @type {(name: string, listener: Listener) => this} */
  off(name, listener) {
    const found = this.#entries.find((entry) => entry.name === name && entry.listener === listener);
    this.#entries = this.#entries.filter((entry) => entry !== found);
    return this;
  }

  /** @type {(name: string, event: object) => void} */
  emit(name, event) {
    const called = this.#entries.filter((entry) => entry.name === name);
    this.#entries = this.#entries.filter((entry) => entry.name !== name || !entry.isOnce);
    called.forEach(({ listener }) => listener.call(this, event));
  }
}

module.exports = { Emitter };
