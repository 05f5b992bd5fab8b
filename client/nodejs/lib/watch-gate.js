// Delays a project's requests until the watches that were opened before them have started. A watch takes another route
// than requests, so a write issued right after watch() could otherwise overtake it and never be reported.
//
// A watch that cannot start must not make requests fail. When a request has used half of its timeout, or too many
// are waiting, the requests are sent and the watch reports a gap.
'use strict';

const { setReplyTimer } = require('./reply-timer.js');
const { now } = require('./runtime.js');

class WatchGate {
  /** @type {Map<number, string>} */
  #starting = new Map(); // the project of each watch
  /** @type {Map<string, Set<number | (() => void)>>} */
  #queues = new Map(); // each project's starting watches and delayed requests, in order of arrival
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
    this.#starting.set(watch, project);
    this.#queues.set(project, (this.#queues.get(project) ?? new Set()).add(watch));
  }

  /** @param {number} watch one that has started or ended */
  remove(watch) {
    const project = this.#starting.get(watch);
    if (project === undefined) {
      return;
    }
    this.#starting.delete(watch);
    const queue = this.#queues.get(project) ?? new Set();
    queue.delete(watch);
    for (const entry of queue) {
      if (typeof entry === 'number') {
        return;
      }
      queue.delete(entry);
      entry();
    }
    this.#queues.delete(project);
  }

  /** @param {string} project */
  blocks(project) {
    return this.#queues.size > 0 && this.#queues.has(project);
  }

  /**
   * @param {string} project one that is blocked
   * @param {number} timeout of the request in milliseconds
   * @param {(timeout: number) => void} send receives the remaining timeout
   */
  delay(project, timeout, send) {
    const began = now();
    const cancel = setReplyTimer(() => this.release(project), timeout / 2);
    this.#queues.get(project)?.add(() => {
      cancel();
      send(Math.ceil(Math.max(timeout / 2, timeout - (now() - began))));
    });
  }

  /** @param {string} [project] whose requests stop waiting; all projects by default */
  release(project) {
    for (const entry of project === undefined ? this.#starting.keys() : this.#queues.get(project) ?? []) {
      if (typeof entry === 'number') {
        this.#onOvertaken(entry);
        this.remove(entry);
      }
    }
  }
}

module.exports = { WatchGate };
