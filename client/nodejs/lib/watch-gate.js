// Delays a project's requests until the watches that were opened before them have started. A watch needs a connection
// of its own, so a write issued right after watch() would otherwise overtake it and never be reported.
//
// A watch that cannot start must not make requests fail. When a request has used half of its timeout, or too many
// are waiting, the requests are sent and the watch reports a gap.
'use strict';

const { clearTimeout, now, setTimeout } = require('./runtime.js');

/** @typedef {{ project: string, order: number, send: () => void }} Delayed */

class WatchGate {
  /** @type {Map<number, { project: string, order: number }>} */
  #starting = new Map(); // by watch number
  /** @type {Set<Delayed>} */
  #delayed = new Set();
  #order = 0;
  #onOvertaken;

  /** @param {(watch: number) => void} onOvertaken called for a watch that may miss a change */
  constructor(onOvertaken) {
    this.#onOvertaken = onOvertaken;
  }

  /**
   * @param {number} watch
   * @param {string} project
   */
  add(watch, project) {
    this.#starting.set(watch, { project, order: ++this.#order });
  }

  /** @param {number} watch one that has started or ended */
  remove(watch) {
    if (!this.#starting.delete(watch)) {
      return;
    }
    for (const request of this.#delayed) {
      if (!this.blocks(request.project, request.order)) {
        this.#delayed.delete(request);
        request.send();
      }
    }
  }

  /** @param {string} project */
  blocks(project, order = this.#order) {
    return this.#starting.size > 0 && [...this.#starting.values()].some((watch) => watch.project === project && watch.order <= order);
  }

  /**
   * @param {string} project
   * @param {number} timeout of the request in milliseconds
   * @param {(timeout: number) => void} send receives the remaining timeout
   */
  delay(project, timeout, send) {
    const began = now();
    const timer = setTimeout(() => this.release(project), timeout / 2);
    this.#delayed.add({
      project, order: this.#order,
      send() {
        clearTimeout(timer);
        send(Math.ceil(Math.max(timeout / 2, timeout - (now() - began))));
      },
    });
  }

  /** @param {string} [project] whose requests stop waiting; all projects by default */
  release(project) {
    for (const [number, watch] of this.#starting) {
      if (project === undefined || watch.project === project) {
        this.#onOvertaken(number);
        this.remove(number);
      }
    }
  }
}

module.exports = { WatchGate };
