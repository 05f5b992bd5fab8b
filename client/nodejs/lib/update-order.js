// Keeps the later calls of a handle behind an update(), which needs several requests.
//
// A request waits here until the earlier updates of its keys have ended, and the link orders it from then on. An
// asynchronous function of update() may itself wait for such a request, so no update of its key keeps a place meanwhile.
'use strict';

const { Budget } = require('./budget.js');
const { CallOrder, Step } = require('./call-order.js');
const { errorOf, REQUEST_MAX, requestTooBig } = require('./errors.js');
const { footprintOf } = require('./footprint.js');
const { Op } = require('./protocol.js');
const { setReplyTimer } = require('./reply-timer.js');
const { Request } = require('./request.js');
const { now } = require('./runtime.js');

const WAITING_MAX = 100000; // requests of all handles of a store
const WAITING_SIZE_MAX = 256 * 1024 * 1024;
const TIME_LEFT_MIN_MS = 5; // A write that is sent later would only get an unknown outcome.

/** @typedef {import('./footprint.js').Footprint} Footprint */

/**
 * @typedef {object} KeyState
 * @property {number} updates that have not ended
 * @property {number} callbacks the asynchronous functions that are pending
 * @property {number} writeMs the average duration of a write
 * @property {Entry} [holder] the update that has started and still keeps its place
 */

/** @type {WeakMap<object, Budget>} */
const budgets = new WeakMap();

class Entry extends Step {
  /**
   * @param {Footprint} footprint
   * @param {() => boolean} start called when no earlier entry is left. It returns whether this one keeps its place.
   */
  constructor(footprint, start) {
    super();
    this.footprint = footprint;
    this.start = start;
  }
}

class UpdateOrder {
  #order = new CallOrder();
  /** @type {Map<string, KeyState>} */
  #keys = new Map();
  #entries = 0;

  get isEmpty() {
    return this.#entries === 0;
  }

  /** @param {Entry} entry */
  #add(entry) {
    this.#entries++;
    this.#order.add(entry, entry.footprint, false);
    if (entry.waits === 0 && !entry.start()) {
      this.#remove(entry);
    }
  }

  /** @param {Entry} first */
  #remove(first) {
    const ended = [first];
    for (const entry of ended) {
      /** @type {Entry[]} */
      const ready = [];
      this.#entries--;
      this.#order.remove(entry, entry.footprint, ready);
      ready.forEach((next) => next.start() || ended.push(next));
    }
  }

  /** @param {KeyState} state */
  #release(state) {
    const { holder } = state;
    state.holder = undefined;
    if (holder !== undefined) {
      this.#remove(holder);
    }
  }

  /**
   * Gives an update its place. The update may start when `granted` has resolved, and must call end() once.
   * @param {string} key
   */
  enter(key) {
    const state = this.#keys.get(key) ?? { updates: 0, callbacks: 0, writeMs: 0 };
    this.#keys.set(key, state);
    state.updates++;
    let hasEnded = false;
    let grant = () => {};
    /** @type {Promise<void>} */
    const granted = new Promise((resolve) => (grant = resolve));
    /** @type {Entry} */
    const entry = new Entry(footprintOf(new Request(Op.CAS, [key], [], key.length, 0, 0, 0)), () => {
      grant();
      state.holder = hasEnded || state.callbacks > 0 ? undefined : entry;
      return state.holder === entry;
    });
    this.#add(entry);
    return {
      granted,
      mustWait: entry.waits > 0,
      queue: state,
      /** @type {<Result>(callback: Promise<Result>) => Promise<Result>} */
      yieldDuring: (callback) => {
        state.callbacks++;
        this.#release(state);
        return callback.finally(() => state.callbacks--);
      },
      end: () => {
        hasEnded = true;
        if (state.holder === entry) {
          this.#release(state);
        }
        if (--state.updates === 0) {
          this.#keys.delete(key);
        }
      },
    };
  }

  /**
   * Sends a request when the earlier updates allow it. Returns a function that drops it if it is still waiting.
   * @param {{ link: object, project: string, request: Request, footprint: Footprint, timeout: number }} call
   * @param {(timeout: number) => void} send
   * @param {(error: unknown) => void} reject
   */
  hold({ link, project, request, footprint, timeout }, send, reject) {
    const size = request.parts.reduce((sum, part) => sum + part.length, 0);
    const budget = budgets.get(link) ?? new Budget(WAITING_MAX, WAITING_SIZE_MAX);
    budgets.set(link, budget);
    /** @type {(() => void) | null} */
    let releaseBudget = null;
    /** @type {number | undefined} */
    let deadline; // stays undefined if the request need not wait
    let cancelTimer = () => {};
    let isDropped = false;
    const drop = (/** @type {unknown} */ error) => {
      isDropped = true;
      cancelTimer();
      reject(error);
    };
    const timeOut = () => drop(errorOf(10, 'the call timed out behind an earlier update() of the same key, and had no effect'));
    const entry = new Entry(footprint, () => {
      cancelTimer();
      releaseBudget?.();
      const left = deadline === undefined ? timeout : Math.ceil(deadline - now());
      if (left < Math.min(TIME_LEFT_MIN_MS, timeout / 2)) {
        timeOut();
      } else if (!isDropped) {
        send(left);
      }
      return false;
    });
    this.#add(entry);
    if (entry.waits > 0) {
      releaseBudget = size > REQUEST_MAX ? null : budget.take(project, size);
      if (releaseBudget === null) {
        request.parts = [];
        drop(size > REQUEST_MAX ? requestTooBig() : errorOf(3));
      } else {
        request.copyBytes();
        deadline = now() + timeout;
        cancelTimer = setReplyTimer(timeOut, timeout);
      }
    }
    return drop;
  }
}

/** @typedef {ReturnType<UpdateOrder['enter']>} Place */

module.exports = { UpdateOrder };
