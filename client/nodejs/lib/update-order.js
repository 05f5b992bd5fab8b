// Keeps the later calls of a kv behind its update() calls. A transport orders single requests, and an update needs several.
//
// The function of an update may itself await a call that waits here, and nothing reveals whether it does. While such a
// function is pending, a new call on its key therefore releases the updates of that key, as does the end of PATIENCE_MS.
// A waiting call on several keys can pass the wait on to any key, so while there is one, a call on any key does the same.
// A call that the wait could make fail also releases the updates ahead of it, because programs from before this order
// existed expect it to succeed. See #limitWait().
// Released updates stay correct because of their version check, and all other calls keep their order.
//
// A kv with strictOrder uses reserve() instead, whose places are released only when their calls end or the link closes.
'use strict';

const { onAbort } = require('./abort.js');
const { errorFor } = require('./errors.js');
const { textOf } = require('./footprint.js');
const { clearTimeout, now, setTimeout } = require('./runtime.js');
const { KEPT, shortKey } = require('./short-key.js');
const { strictTimeout } = require('./strict-order.js');
const { PATIENCE_MS } = require('./turns.js');

const WAITING_MAX = 100000;
const WAITING_SIZE_MAX = 256 * 1024 * 1024;
const ROUNDING_MS = 10; // A call of several steps passes on the rest of its timeout, which is then slightly shorter.
const SIGNAL_WAIT_MS = 50; // A signal may be a deadline, whose time nothing reveals.
const LONG_CHAIN_UPDATES = 8;

/** @type {WeakMap<object, Set<UpdateOrder>>} For each link, the orders in which calls may be waiting. */
const ordersOfLinks = new WeakMap();

/** @typedef {{ granted: Promise<void> | undefined, refusal: () => unknown, end: () => void }} Reservation see UpdatePlace */
/** @typedef {{ uses: { key: string | Uint8Array }[], clears?: boolean, prefix?: string }} Footprint */

/**
 * @typedef {object} UpdatedKey
 * @property {number} updates those that have not ended
 * @property {Set<Place>} holders the updates that have not been released
 * @property {number} functions how many of their functions are pending
 * @property {number} spentMs how long their functions have been pending since the last write or the end of patience
 * @property {number} writeMs the average duration of their writes
 */

/**
 * @typedef {object} UpdatePlace
 * @property {Promise<void> | undefined} granted absent if the update need not wait
 * @property {{ writeMs: number }} queue
 * @property {(send: () => Promise<unknown>) => Promise<unknown>} read calls `send` unless an earlier read still serves
 * @property {() => void} beginWrite
 * @property {(run: () => any) => unknown} runFunction
 * @property {() => void} end must be called once
 */

// An update, or a call that waits. A call that gives up stays until its predecessors have left, for the sake of its followers.
class Place {
  /** @type {Place[]} */
  followers = [];
  /** @type {Place[]} */
  ahead = []; // its predecessors, until it starts or #releaseAhead() has visited it
  start = () => {};
  position = 0;
  /** @type {string | undefined} */
  prefix; // set if it reserves all keys with a prefix
  isWide = false; // It joins the queues of several keys.
  // Functions that throw, as when an item is sold out, would otherwise take a round trip each. An update that does not
  // write therefore passes its read on to the next one, if that had been called when the read was sent.
  /** @type {{ reply: unknown, lastPosition: number } | undefined} */
  read;

  /**
   * @param {string[]} ids of its keys
   * @param {number} predecessors
   * @param {number} size
   */
  constructor(ids, predecessors, size) {
    this.ids = ids;
    this.predecessors = predecessors;
    this.size = size;
    this.isHolding = false; // Its followers wait even after it has started.
  }
}

/** @type {(footprint: Footprint) => string[]} */
const idsOf = ({ uses }) => uses.map(({ key }) => shortKey(textOf(key)));

/** @type {(footprint: Footprint) => string | undefined} */
const startOf = ({ clears, prefix }) => (clears ? '' : prefix?.slice(0, KEPT));

/**
 * Returns the entries that a request concerns.
 * @template Value
 * @param {Map<string, Value>} byId
 * @param {Footprint} footprint
 * @returns {Value[]}
 */
function select(byId, footprint) {
  const start = startOf(footprint);
  return start === undefined
    ? idsOf(footprint).flatMap((id) => byId.get(id) ?? [])
    : [...byId].flatMap(([id, value]) => (id.startsWith(start) ? [value] : []));
}

class UpdateOrder {
  /** @type {Map<string, Place>} */
  #last = new Map(); // for each key, its latest place since #lastClear
  /** @type {Place | undefined} */
  #lastClear;
  /** @type {Map<string, UpdatedKey>} */
  #keys = new Map();
  /** @type {Set<UpdatedKey>} */
  #pending = new Set(); // the keys that have a pending function and may have holders
  #wideWaiting = 0;
  #lastPosition = 0;
  #lastDeadline = -Infinity; // of all updates so far
  /** @type {AbortSignal | undefined} */
  #sharedSignal; // set if all updates so far have had the same one
  #endedUpdates = 0;
  #waiting = 0;
  #waitingSize = 0;
  /** @type {{ holders: Set<Place> } | undefined} */
  #reserved;
  /** @type {Map<string, Place> | undefined} */
  #prefixes; // for each prefix, its latest reservation
  /** @type {unknown} */
  #refusal;
  #link;
  #onIdle;

  /**
   * @param {object} link
   * @param {() => void} onIdle
   */
  constructor(link, onIdle) {
    this.#link = link;
    this.#onIdle = onIdle;
  }

  /**
   * Starts the waiting calls of a link that is closing. The calls ahead of them can send nothing more, so the order holds.
   * @param {object} link
   */
  static releaseAll(link) {
    for (const order of ordersOfLinks.get(link) ?? []) {
      for (const key of order.#reserved ? [order.#reserved] : [...order.#keys.values()]) {
        order.#release(key, [...key.holders]);
      }
    }
  }

  /**
   * Makes the waiting calls fail instead of starting.
   * @param {unknown} error
   */
  refuse(error) {
    this.#refusal = error;
  }

  /** @param {string} key */
  delaysKey(key) {
    return this.#lastClear !== undefined || this.#prefixes !== undefined || this.#last.has(shortKey(key));
  }

  /** @param {Footprint} footprint */
  delays(footprint) {
    const hasKeys = footprint.uses.length > 0 || footprint.clears || footprint.prefix !== undefined;
    return hasKeys && (this.#lastClear !== undefined || this.#overlapping(footprint).length > 0);
  }

  /**
   * Returns the latest places of the keys and reserved prefixes that a request concerns.
   * @param {Footprint} footprint
   */
  #overlapping(footprint) {
    const places = select(this.#last, footprint);
    if (this.#prefixes !== undefined) {
      const start = startOf(footprint);
      const ids = idsOf(footprint);
      this.#prefixes.forEach((place, prefix) => {
        if (start === undefined ? ids.some((id) => id.startsWith(prefix)) : start.startsWith(prefix) || prefix.startsWith(start)) {
          places.push(place);
        }
      });
    }
    return places;
  }

  /**
   * @param {Footprint} footprint
   * @param {number} size
   */
  #add(footprint, size) {
    const predecessors = new Set([...this.#overlapping(footprint), ...(this.#lastClear ? [this.#lastClear] : [])]);
    const place = new Place(idsOf(footprint), predecessors.size, size);
    place.position = ++this.#lastPosition;
    if (predecessors.size > 0) {
      // A store with raised limits would accept these calls if they did not have to wait.
      const { maxRequests = 0, maxBytes = 0 } = /** @type {{ maxRequests?: number, maxBytes?: number }} */ (this.#link);
      if (this.#waiting >= Math.max(WAITING_MAX, maxRequests) || this.#waitingSize + size > Math.max(WAITING_SIZE_MAX, maxBytes)) {
        throw errorFor('BUSY', 'too many calls are waiting for an update() or another call that is still running; await it first');
      }
      if (this.#waiting++ === 0) {
        ordersOfLinks.set(this.#link, (ordersOfLinks.get(this.#link) ?? new Set()).add(this));
      }
      this.#waitingSize += size;
      place.ahead = [...predecessors];
      predecessors.forEach((other) => other.followers.push(place));
      for (const key of this.#wideWaiting > 0 ? this.#pending : select(this.#keys, footprint)) {
        if (this.#pending.delete(key)) {
          // By then, a synchronous function has returned.
          void Promise.resolve().then(() => key.functions > 0 && this.#release(key, [...key.holders]));
        }
      }
      place.isWide = footprint.clears === true || place.ids.some((id) => id !== place.ids[0]);
      this.#wideWaiting += Number(place.isWide);
    }
    if (footprint.clears) {
      this.#last.clear();
      this.#lastClear = place;
    } else {
      place.ids.forEach((id) => this.#last.set(id, place));
    }
    return place;
  }

  /**
   * @param {{ holders: Set<Place> }} key
   * @param {Place[]} updates
   */
  #release(key, updates) {
    const released = updates.filter((place) => key.holders.delete(place));
    released.forEach((place) => (place.isHolding = false));
    const leaving = released.filter((place) => place.predecessors === 0);
    for (const place of leaving) {
      place.ids.forEach((id) => this.#last.get(id) === place && this.#last.delete(id));
      this.#lastClear = this.#lastClear === place ? undefined : this.#lastClear;
      if (place.prefix !== undefined && this.#prefixes?.get(place.prefix) === place) {
        this.#prefixes.delete(place.prefix);
      }
      for (const follower of place.followers.splice(0)) {
        if (--follower.predecessors === 0) {
          if (--this.#waiting === 0) {
            ordersOfLinks.get(this.#link)?.delete(this);
          }
          this.#wideWaiting -= Number(follower.isWide);
          this.#waitingSize -= follower.size;
          follower.ahead.length = 0;
          follower.read = follower.isHolding && follower.position <= (place.read?.lastPosition ?? 0) ? place.read : undefined;
          follower.start();
          if (!follower.isHolding) {
            leaving.push(follower);
          }
        }
      }
    }
    if (this.#keys.size === 0 && !this.#reserved?.holders.size) {
      this.#onIdle();
    }
  }

  /**
   * Releases the updates that a call waits for, directly or through other calls. All other updates keep their places.
   * @param {Place} waiting
   */
  #releaseAhead(waiting) {
    const places = waiting.ahead.splice(0);
    for (const place of places) {
      place.ahead.splice(0).forEach((other) => places.push(other));
    }
    for (const place of places) {
      const key = this.#keys.get(place.ids[0]);
      if (key !== undefined) {
        this.#release(key, [place]);
      }
    }
  }

  /**
   * Returns the timer that keeps a waiting call from timing out behind an update that may have more time, or in a long
   * chain of alternating updates and other calls. Without the order, the updates of such a chain could run concurrently.
   * A chain that has stalled keeps its order, because a release would not help.
   * @param {Place} place
   * @param {{ timeout: number, signal: AbortSignal | undefined }} limits a timeout of 0 starts after the wait
   * @param {boolean} alternates whether this is an update that waits for another kind of call
   */
  #limitWait(place, { timeout, signal }, alternates) {
    const hasOwnSignal = signal !== undefined && signal !== this.#sharedSignal;
    const mayEndFirst = hasOwnSignal || (timeout > 0 && now() + timeout + ROUNDING_MS < this.#lastDeadline);
    if (!mayEndFirst && !alternates) {
      return undefined;
    }
    const endedBefore = this.#endedUpdates;
    return setTimeout(() => {
      if (mayEndFirst || this.#endedUpdates - endedBefore >= LONG_CHAIN_UPDATES) {
        this.#releaseAhead(place);
      }
    }, Math.min(timeout / 2 || Infinity, hasOwnSignal ? SIGNAL_WAIT_MS : Infinity));
  }

  /**
   * Sends a request after the updates that delay it. They have deadlines, so a default timeout can start afterwards.
   * Reservations have none, so `strictWaitMs` limits the wait for them.
   * @param {Footprint} footprint
   * @param {{ size: number, timeout: number, signal: AbortSignal | undefined, strictWaitMs: number }} request
   *   a timeout of 0 means the default
   * @param {(timeout: number) => void} send
   * @param {(error: unknown) => void} reject
   */
  hold(footprint, { size, timeout, signal, strictWaitMs }, send, reject) {
    const place = this.#add(footprint, size);
    const deadline = now() + timeout;
    const stopWaiting = () => {
      place.start = () => {};
      clearTimeout(timer);
      clearTimeout(limit);
      forget?.();
    };
    const fail = (/** @type {unknown} */ error) => {
      stopWaiting();
      reject(error);
    };
    const expire = () => fail(this.#reserved ? strictTimeout() : errorFor('TIMEOUT', 'an earlier update() of the same key had not completed by the deadline'));
    const waitMs = timeout || (this.#reserved ? strictWaitMs : 0);
    const timer = waitMs > 0 ? setTimeout(expire, waitMs) : undefined;
    const limit = this.#limitWait(place, { timeout, signal }, false);
    const forget = signal && onAbort(signal, () => fail(signal.reason));
    place.start = () => {
      if (this.#refusal !== undefined) {
        fail(this.#refusal);
        return;
      }
      stopWaiting();
      try {
        send(timeout > 0 ? Math.max(1, Math.floor(deadline - now())) : 0);
      } catch (error) {
        reject(error);
      }
    };
  }

  /**
   * @param {Footprint} footprint
   * @param {number} size
   * @returns {Reservation}
   */
  reserve(footprint, size) {
    const place = this.#add(footprint, size);
    const reserved = (this.#reserved ??= { holders: new Set() });
    reserved.holders.add(place);
    place.prefix = startOf(footprint);
    if (place.prefix !== undefined) {
      (this.#prefixes ??= new Map()).set(place.prefix, place);
    }
    place.isHolding = true;
    return {
      granted: place.predecessors > 0 ? new Promise((resolve) => (place.start = resolve)) : undefined,
      refusal: () => this.#refusal,
      end: () => this.#release(reserved, [place]),
    };
  }

  /**
   * @param {string} name the key
   * @param {{ timeout: number, signal: AbortSignal | undefined }} limits
   * @returns {UpdatePlace}
   */
  beginUpdate(name, limits) {
    const alternates = (this.#last.get(shortKey(name)) ?? this.#lastClear)?.isHolding === false;
    const place = this.#add({ uses: [{ key: name }] }, name.length);
    const limit = place.predecessors > 0 ? this.#limitWait(place, limits, alternates) : undefined;
    this.#lastDeadline = Math.max(this.#lastDeadline, now() + limits.timeout);
    this.#sharedSignal = this.#keys.size === 0 || limits.signal === this.#sharedSignal ? limits.signal : undefined;
    const [id] = place.ids;
    const key = this.#keys.get(id) ?? { updates: 0, holders: new Set(), functions: 0, spentMs: 0, writeMs: 0 };
    this.#keys.set(id, key);
    key.updates++;
    key.holders.add(place);
    place.isHolding = true;
    this.#countFunctions(key, 0);
    return {
      granted: place.predecessors > 0 ? new Promise((resolve) => (place.start = () => resolve(clearTimeout(limit)))) : undefined,
      queue: key,
      read: async (send) => {
        const lastPosition = this.#lastPosition;
        return (place.read ??= { reply: await send(), lastPosition }).reply;
      },
      beginWrite: () => {
        place.read = undefined;
        key.spentMs = 0;
      },
      runFunction: (run) => this.#runFunction(key, run),
      end: () => {
        clearTimeout(limit);
        this.#endedUpdates++;
        if (--key.updates === 0) {
          this.#keys.delete(id);
        }
        this.#release(key, [place]);
      },
    };
  }

  /**
   * @param {UpdatedKey} key
   * @param {number} change
   */
  #countFunctions(key, change) {
    key.functions += change;
    if (key.functions > 0) {
      this.#pending.add(key);
    } else {
      this.#pending.delete(key);
    }
  }

  /**
   * @param {UpdatedKey} key
   * @param {() => any} run
   */
  #runFunction(key, run) {
    let result;
    this.#countFunctions(key, 1);
    try {
      result = run();
    } finally {
      this.#countFunctions(key, -1);
    }
    if (typeof result?.then !== 'function') {
      return result;
    }
    const began = now();
    let isPending = true;
    const stopCounting = () => {
      clearTimeout(timer);
      this.#countFunctions(key, isPending ? -1 : 0);
      key.spentMs += isPending ? now() - began : 0;
      isPending = false;
    };
    // Functions that do not write share the patience, because they could all have run at the same time.
    const timer = setTimeout(() => {
      stopCounting();
      key.spentMs = 0;
      this.#release(key, [...key.holders]);
    }, Math.max(1, PATIENCE_MS - key.spentMs));
    this.#countFunctions(key, 1);
    return Promise.resolve(result).finally(stopCounting);
  }
}

module.exports = { UpdateOrder };
