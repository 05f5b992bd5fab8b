// Tells the guests that wait for a lock when it is their turn.
//
// If each guest watched the lock, every release would make all of them read its state. They share one watch instead, and
// a release is reported only to the guest that owns the first ticket (lock-queue.js). The stored tickets still decide the
// order, so a guest holds nothing here that it could keep from the others.
'use strict';

const check = require('./check.js');
const { checkKey } = require('./host-input.js');
const { findTicket } = require('./lock-queue.js');
const { queueId } = require('./turns.js');
const { commonPrefix } = require('./watch-values.js');

const OWNER_LENGTH_MAX = 128;

/** @typedef {ReturnType<typeof import('./kv.js').Kv.rawAccess>} Project */
/** @typedef {{ type: string, index: number, kind?: string, key?: string }} Event */

/** @type {WeakMap<object, Map<string, SharedWatch>>} */
const watchesByLink = new WeakMap();

// One guest's view of a shared watch.
class Subscription {
  /** @type {Event[]} */
  #events = [];
  /** @type {unknown} */
  #error;
  #isEnded = false;
  #resume = () => {};
  #leave;

  /**
   * @param {Project} project
   * @param {string} owner the end of the guest's tickets
   * @param {() => void} leave
   */
  constructor(project, owner, leave) {
    this.project = project;
    this.owner = owner;
    this.#leave = leave;
  }

  /** @param {Event} event */
  push(event) {
    this.#events.push(event);
    this.#resume();
  }

  /** @param {unknown} [error] */
  close(error) {
    this.#isEnded = true;
    this.#error = error;
    this.#leave();
    this.#resume();
  }

  async *[Symbol.asyncIterator]() {
    while (!this.#isEnded) {
      const event = this.#events.shift();
      if (event === undefined) {
        await new Promise((resolve) => {
          this.#resume = () => resolve(undefined);
        });
      } else {
        yield event;
      }
    }
    if (this.#error !== undefined) {
      throw this.#error;
    }
  }
}

class SharedWatch {
  #key;
  #watch;
  #forget;
  /** @type {Set<Subscription>} */
  #subscriptions = new Set();
  /** @type {Event | undefined} */
  #status; // the last event that was not a change
  /** @type {Event | undefined} */
  #release; // the last one that has not been reported
  #isReporting = false;

  /**
   * @param {Project} project
   * @param {string} key
   * @param {() => void} forget called when the last subscription has ended
   */
  constructor(project, key, forget) {
    this.#key = key;
    this.#watch = project.watch(commonPrefix([key]), 0, false);
    this.#forget = forget;
    this.#follow().catch((error) => this.#subscriptions.forEach((subscription) => subscription.close(error)));
  }

  /** @type {(project: Project, owner: string) => Subscription} */
  subscribe(project, owner) {
    const subscription = new Subscription(project, owner, () => {
      if (this.#subscriptions.delete(subscription) && this.#subscriptions.size === 0) {
        this.#forget();
        this.#watch.close();
      }
    });
    this.#subscriptions.add(subscription);
    if (this.#status !== undefined) {
      subscription.push({ type: this.#status.type === 'gap' ? 'gap' : 'ready', index: this.#status.index });
    }
    return subscription;
  }

  async #follow() {
    for await (const event of this.#watch) {
      if (event.type !== 'change') {
        this.#status = event;
        this.#subscriptions.forEach((subscription) => subscription.push(event));
      } else if (event.kind === 'clear' || (event.key === this.#key && event.kind !== 'set')) {
        this.#release = event;
        void this.#report();
      }
    }
  }

  // Releases that happen during one read share the next read.
  async #report() {
    if (this.#isReporting) {
      return;
    }
    this.#isReporting = true;
    while (this.#release !== undefined && this.#subscriptions.size > 0) {
      const event = this.#release;
      this.#release = undefined;
      const first = await this.#firstTicket();
      for (const subscription of this.#subscriptions) {
        if (first === undefined || first.endsWith(subscription.owner)) {
          subscription.push(event);
        }
      }
    }
    this.#isReporting = false;
  }

  // After an error, all guests are woken and read the state themselves.
  #firstTicket() {
    const [{ project }] = this.#subscriptions;
    return findTicket((words) => project.linearizable().command(words), this.#key, 'first').catch(() => undefined);
  }
}

/**
 * Returns a watch of a lock that omits the changes which concern only other waiters.
 * @param {Project} project
 * @param {{ key: string, owner: string }} waiter as the guest has sent it
 */
function watchLock(project, { key, owner }) {
  checkKey(key);
  if (check.string(owner, 'owner').length > OWNER_LENGTH_MAX) {
    throw new RangeError(`the owner of a ticket has more than ${OWNER_LENGTH_MAX} characters`);
  }
  /** @type {Map<string, SharedWatch>} */
  const watches = watchesByLink.get(project.link) ?? new Map();
  watchesByLink.set(project.link, watches);
  const id = queueId(project.name, key, project.token);
  const watch = watches.get(id) ?? new SharedWatch(project, key, () => watches.delete(id));
  watches.set(id, watch);
  return watch.subscribe(project, owner);
}

module.exports = { watchLock };
