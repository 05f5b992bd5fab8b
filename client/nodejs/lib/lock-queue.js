// The queue of callers that wait for a lock.
//
// Each waiter stores a ticket: an expiring key that sorts after the existing tickets of the lock. The owner of the
// first ticket may try to take the lock. Tickets only decide the order. Mutual exclusion rests on the lock key alone, so
// it also holds when a ticket is lost and with clients that know nothing of tickets.
'use strict';

const { fromText } = require('./bytes.js');
const { digest } = require('./digest.js');
const { KvError } = require('./errors.js');
const { INTERNAL_PREFIX } = require('./internal-keys.js');
const { clearTimeout, now, setTimeout, uniqueId } = require('./runtime.js');

const TICKET_TTL_MS = 3000; // a dead waiter delays the others this long, which is less than the default wait
const REFRESH_MS = 1000;
const POLL_MS = 100; // used while no watch reports releases
const NAME_MAX = 200; // longer lock names are hashed
const DIGITS = 16;

/**
 * @typedef {object} Link
 * @property {(words: string[], options?: object) => Promise<any>} ask runs a command at the leader
 * @property {import('./key-changes.js').KeyChanges} changes
 */

/** @typedef {{ waiters: Set<Waiter>, wakeHead: () => void }} LocalQueue */

/** @param {LocalQueue} queue */
const headOf = (queue) => queue.waiters.values().next().value;

/** @param {string} name */
async function ticketPrefix(name) {
  return `${INTERNAL_PREFIX}lock:${name.length > NAME_MAX ? await digest(fromText(name)) : JSON.stringify(name)}:`;
}

/**
 * @param {Link['ask']} ask
 * @param {string} name of the lock
 * @param {'first' | 'last'} which
 * @param {object} [options]
 * @returns {Promise<string | undefined>}
 */
async function findTicket(ask, name, which, options) {
  const words = ['BROWSE', await ticketPrefix(name), 'COUNT', '1', ...(which === 'last' ? ['REVERSE'] : [])];
  let [next, entries] = await ask(words, options);
  while (entries.length === 0 && next !== null) {
    [next, entries] = await ask([...words, which === 'last' ? 'TO' : 'FROM', next], options);
  }
  return entries[0]?.[0].toString(); // A host reads keys as Buffers.
}

// The waiters of one kv. Only the first waiter for each lock reads its state, and all of them share one watch.
class LockQueues {
  /** @type {Map<string, LocalQueue>} */
  #queues = new Map();
  #joined = 0;
  id = uniqueId();

  /** @param {Link} link */
  constructor(link) {
    this.link = link;
  }

  /** @param {string} name */
  join(name) {
    /** @type {LocalQueue} */
    const queue = this.#queues.get(name) ?? { waiters: new Set(), wakeHead: () => headOf(queue)?.wake() };
    const waiter = new Waiter(this, queue, name, ++this.#joined);
    this.#queues.set(name, queue);
    queue.waiters.add(waiter);
    return waiter;
  }

  /**
   * @param {string} name
   * @param {Waiter} waiter
   */
  leave(name, waiter) {
    const queue = /** @type {LocalQueue} */ (this.#queues.get(name));
    queue.waiters.delete(waiter);
    waiter.wake();
    queue.wakeHead();
    if (queue.waiters.size === 0) {
      this.#queues.delete(name);
      this.link.changes.off(name, queue.wakeHead);
    }
  }

  /**
   * Wakes the first waiter whenever the lock may have become free, until the queue is empty.
   * @param {string} name
   */
  watch(name) {
    const queue = this.#queues.get(name);
    if (queue !== undefined) {
      this.link.changes.on(name, queue.wakeHead, { key: name, owner: this.id });
    }
  }
}

class Waiter {
  #queues;
  #queue;
  #name;
  #serial;
  #refreshAt = 0;
  #isWoken = false;
  #resume = () => {};
  /** @type {string | undefined} */
  ticket;

  /**
   * @param {LockQueues} queues
   * @param {LocalQueue} queue
   * @param {string} name
   * @param {number} serial
   */
  constructor(queues, queue, name, serial) {
    this.#queues = queues;
    this.#queue = queue;
    this.#name = name;
    this.#serial = serial;
  }

  get isLocalHead() {
    return headOf(this.#queue) === this;
  }

  /**
   * Returns whether no other waiter is ahead. A ticket of the same kv counts for its first local waiter, so the local
   * order and the order of the tickets cannot block each other.
   * @param {object} [options]
   */
  async isNext(options) {
    const first = await findTicket(this.#queues.link.ask, this.#name, 'first', options);
    const isFirst = first === undefined || first.endsWith(this.#queues.id) || (this.ticket !== undefined && first > this.ticket);
    return isFirst && this.isLocalHead;
  }

  // Writes the ticket when it is due. A ticket that expired or was cleared regains its position.
  async refreshTicket() {
    if (now() < this.#refreshAt) {
      return;
    }
    this.#refreshAt = now() + REFRESH_MS;
    if (this.ticket === undefined) {
      const prefix = await ticketPrefix(this.#name);
      const lastTicket = await findTicket(this.#queues.link.ask, this.#name, 'last');
      const last = Number(lastTicket?.slice(prefix.length, prefix.length + DIGITS)) || 0;
      this.ticket = `${prefix}${String(last + 1).padStart(DIGITS, '0')}:${this.#serial}:${this.#queues.id}`;
    }
    try {
      await this.#queues.link.ask(['SET', this.ticket, '0', 'PX', String(TICKET_TTL_MS)]);
    } catch (error) {
      // The caller can wait without a stored ticket; it only risks being overtaken.
      if (!(error instanceof KvError) || !['QUOTA', 'NO_SPACE', 'UNKNOWN_OUTCOME'].includes(error.code)) {
        throw error;
      }
    }
  }

  // A ticket that cannot be deleted expires.
  async deleteTicket() {
    if (this.ticket !== undefined) {
      await this.#queues.link.ask(['DEL', this.ticket]).catch(() => {});
    }
  }

  wake() {
    this.#isWoken = true;
    this.#resume();
  }

  /**
   * Returns when the waiter has been woken since its last sleep, has to refresh or poll, or reaches the deadline.
   * @param {number} deadline
   */
  async sleep(deadline) {
    if (!this.#isWoken) {
      const pollAt = this.isLocalHead && !this.#queues.link.changes.isWatching(this.#name) ? now() + POLL_MS : Infinity;
      await new Promise((resolve) => {
        const timer = setTimeout(resolve, Math.max(1, Math.min(deadline, pollAt, this.#refreshAt) - now()));
        this.#resume = () => resolve(clearTimeout(timer));
      });
    }
    this.#isWoken = false;
  }
}

module.exports = { findTicket, LockQueues };
