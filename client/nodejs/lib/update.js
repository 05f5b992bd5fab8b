// kv.update(): reads a value, changes it, and writes it with compare-and-set until no other write interferes.
//
// If n callers retried at once, they would need about n * n / 2 attempts. After a conflict, the callers of one store
// therefore take turns on that key. Turns only save work; correctness rests on the version check.
'use strict';

const { abortable } = require('./abort.js');
const { errorOf } = require('./errors.js');
const { clearTimeout, now, setTimeout } = require('./runtime.js');

// A function that takes longer loses its turn, because it may be waiting for an update that is queued behind it.
const PATIENCE_MS = 250;

/** @typedef {{ turns: Set<Turn>, writeMs: number }} Queue */
/** @typedef {{ signal?: AbortSignal, timeout: number }} Limits */

/**
 * @typedef {object} Target
 * @property {object} link the transport, which all handles of a store share
 * @property {string} project
 * @property {string} key
 * @property {(limits: Limits) => Promise<{ value: unknown, version: number } | null>} read
 * @property {(version: number, value: unknown, limits: Limits) => Promise<boolean>} write
 */

/** @type {WeakMap<object, Map<string, Queue>>} */
const queuesByLink = new WeakMap();

// One attempt's position in the queue of its key.
class Turn {
  #queues;
  #id;
  #wake = () => {};

  /**
   * @param {Map<string, Queue>} queues
   * @param {string} id
   */
  constructor(queues, id) {
    this.#queues = queues;
    this.#id = id;
    /** @type {Queue} */
    this.queue = queues.get(id) ?? { turns: new Set(), writeMs: 0 };
    this.queue.turns.add(this);
    queues.set(id, this.queue);
  }

  /**
   * Resolves to false if the deadline comes before the turn.
   * @param {number} deadline
   * @param {AbortSignal} [signal]
   * @returns {Promise<boolean>}
   */
  async wait(deadline, signal) {
    if (this.queue.turns.size === 1) {
      return true;
    }
    /** @type {NodeJS.Timeout | undefined} */
    let timer;
    return abortable(new Promise((resolve) => {
      timer = setTimeout(() => resolve(false), Math.max(1, deadline - now()));
      this.#wake = () => resolve(true);
    }), signal).finally(() => clearTimeout(timer));
  }

  end() {
    if (this.queue.turns.delete(this)) {
      const [first] = this.queue.turns;
      if (first === undefined) {
        this.#queues.delete(this.#id);
      } else {
        first.#wake();
      }
    }
  }
}

/**
 * Resolves to the value that was written.
 * @param {Target} target
 * @param {(value: unknown) => unknown} change
 * @param {Limits} limits
 */
async function update({ link, project, key, read, write }, change, { signal, timeout }) {
  const queues = queuesByLink.get(link) ?? new Map();
  queuesByLink.set(link, queues);
  const id = JSON.stringify([project, key]);
  const deadline = now() + timeout;
  const left = () => ({ signal, timeout: Math.max(1, deadline - now()) });
  let slowest = 0;
  for (let isRetry = false; ; isRetry = true) {
    const turn = isRetry || queues.has(id) ? new Turn(queues, id) : undefined;
    // A write that starts just before the deadline would end with an unknown outcome.
    const hasTime = () => deadline - now() > 2 * Math.max(slowest, turn?.queue.writeMs ?? 0);
    let patience;
    try {
      if (turn !== undefined && !((await turn.wait(deadline, signal)) && hasTime())) {
        break;
      }
      const old = await read(left());
      patience = turn && setTimeout(() => turn.end(), PATIENCE_MS);
      const value = await abortable(change(old === null ? null : old.value), signal);
      clearTimeout(patience);
      if (!hasTime()) {
        break;
      }
      const began = now();
      const isStored = await write(old?.version ?? 0, value, left());
      slowest = Math.max(slowest, now() - began);
      if (turn !== undefined) {
        // An average, so that one write during a failover does not make all waiting callers give up.
        turn.queue.writeMs += (now() - began - turn.queue.writeMs) / 8;
      }
      if (isStored) {
        return value;
      }
    } finally {
      clearTimeout(patience);
      turn?.end();
    }
  }
  throw errorOf(10, `update() timed out because of concurrent writes or a slow function, on the key ${JSON.stringify(key)}`);
}

module.exports = { update };
