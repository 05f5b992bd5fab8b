// Makes the calls of one kv over HTTP take effect in the order in which they were made, wherever they share a key and
// one of them writes. client/src/order.h explains the method.
//
// Concurrent HTTP requests arrive in any order. A call therefore waits for the replies to its predecessors, unless it
// can leave in the same request as they do. It then names them with ONCE ... AFTER, in case one of them is refused.
//
// A scan, or another read that cannot go through the log, is an observer. It follows the earlier writes, but no call
// waits for it, because alternating reads and writes would otherwise take a round trip each.
'use strict';

const { footprintOf, textOf } = require('./footprint.js');
const { now } = require('./runtime.js');
const { KEPT, shortKey } = require('./short-key.js');

const PREDECESSORS_MAX = 64; // the server's limit
const LOGGED_READ_BYTES_MAX = 1024 * 1024; // The session keeps up to 2 MiB of such results for retries.
const BACKLOG_READ_BYTES_MAX = 32 * 1024 * 1024;
const READ_BYTES_FIRST = 32 * 1024;
const READ_BYTES_MIN = 256;
const SCANNED_KEYS_MAX = 256; // If more keys have incomplete calls, a scan waits for all earlier calls.
const SCRIPTS = new Set(['eval', 'evalsha']);
const UNLOGGED_READS = /^(elements|eval_ro|evalsha_ro|xread|.*\|.*)$/; // See verb_is_keyed_read() in the server.

/** @typedef {import('./fetch-call.js').Call} Call */
/** @typedef {{ id: string, last: Claim | undefined, lastWrite: number }} Queue */
/** @typedef {{ place: Place, queue: Queue, previous: Claim | undefined, next: Claim | undefined }} Claim */

/** @type {(reply: any) => number} */
const sizeOf = (reply) => (Array.isArray(reply) ? reply.reduce((sum, each) => sum + sizeOf(each), 0) : 8 + (reply?.length ?? 0));

// A call's position among the incomplete calls of its kv.
class Place {
  /** @type {Claim[]} */
  claims = [];
  /** @type {Place | undefined} */
  previous; // in the order of all calls except observers
  /** @type {Place | undefined} */
  next;
  /** @type {Place | undefined} */
  clear; // the latest clear() that was incomplete when the call was made
  /** @type {(Claim | undefined)[] | undefined} */
  observed; // for an observer, the latest earlier claim on each of its keys
  /** @type {(() => void)[]} */
  waiters = []; // called when the call joins a request, or completes
  /** @type {object | undefined} */
  batch; // the latest request that the call has joined
  clears = false;
  isScript = false;
  isFollowed = false; // A later call has named it with AFTER.
  isWaiting = false; // for an earlier call
  progressAt = -Infinity; // that of the order when the wait ended
  isStalled = false; // An earlier call on one of its keys has used up the default timeout.
  isOver = false;

  /**
   * @param {Call} call
   * @param {number} position
   */
  constructor(call, position) {
    this.call = call;
    this.position = position;
    this.isExclusive = call.kind !== 'read'; // This also becomes true for a read that goes through the log.
  }

  wake() {
    if (this.waiters.length > 0) {
      this.waiters.splice(0).forEach((waiter) => waiter());
    }
  }
}

class CallOrder {
  /** @type {Map<string, Queue>} */
  #queues = new Map();
  /** @type {Place | undefined} */
  #last;
  /** @type {Place | undefined} */
  #lastClear;
  #count = 0;
  #progressAt = -Infinity; // when a write that another call was waiting for last got its result
  #readBytes = READ_BYTES_FIRST;
  #hasMeasuredRead = false;
  #backlogReadBytes;

  /** @param {number} maxReply */
  constructor(maxReply) {
    this.#backlogReadBytes = Math.min(BACKLOG_READ_BYTES_MAX, maxReply / 4);
  }

  /**
   * Registers a new call, unless it uses no keys. Returns whether an incomplete call has one of its keys.
   * @param {Call} call
   * @param {(string | Uint8Array)[][]} commands
   */
  add(call, commands) {
    const { uses, clears, prefix } = footprintOf(commands);
    if (uses.length === 0 && !clears && prefix === undefined) {
      return false;
    }
    const place = new Place(call, ++this.#count);
    call.place = place;
    place.clear = this.#lastClear;
    if (uses.length === 0 && !clears) {
      this.#observePrefix(place, prefix?.slice(0, KEPT) ?? '');
      return false;
    }
    if (call.kind === 'read' && (call.isTransaction || UNLOGGED_READS.test(uses[0].by))) {
      place.observed = uses.map(({ key }) => this.#queues.get(shortKey(textOf(key)))?.last);
      return false;
    }
    place.clears = clears;
    place.isScript = !clears && !call.isTransaction && SCRIPTS.has(uses[0].by);
    place.previous = this.#last;
    if (this.#last !== undefined) {
      this.#last.next = place;
    }
    this.#last = place;
    this.#lastClear = clears ? place : this.#lastClear;
    uses.forEach(({ key }) => this.#claim(place, shortKey(textOf(key))));
    return place.clear !== undefined || (clears && place.previous !== undefined) ||
      place.claims.some(({ previous, queue }) => previous !== undefined && queue.lastWrite > 0);
  }

  /**
   * @param {Place} place
   * @param {string} prefix
   */
  #observePrefix(place, prefix) {
    const isBusy = this.#queues.size > SCANNED_KEYS_MAX;
    const queues = isBusy ? [] : [...this.#queues.values()].filter(({ id, lastWrite }) => lastWrite > 0 && id.startsWith(prefix));
    place.observed = queues.map(({ last }) => last);
    place.previous = isBusy ? this.#last : undefined;
  }

  /**
   * @param {Place} place
   * @param {string} id
   */
  #claim(place, id) {
    const queue = this.#queues.get(id) ?? { id, last: undefined, lastWrite: 0 };
    if (queue.last?.place === place) {
      return;
    }
    /** @type {Claim} */
    const claim = { place, queue, previous: queue.last, next: undefined };
    if (queue.last === undefined) {
      this.#queues.set(id, queue);
    } else {
      queue.last.next = claim;
    }
    queue.last = claim;
    queue.lastWrite = place.isExclusive ? place.position : queue.lastWrite;
    place.claims.push(claim);
  }

  /**
   * @param {Call} call one that has ended
   * @param {unknown} reply
   */
  remove({ place, kind, failure }, reply) {
    if (place === undefined || place.isOver || place.observed !== undefined) {
      return;
    }
    for (const { queue, previous, next } of place.claims) {
      if (previous !== undefined) {
        previous.next = next;
      }
      if (next !== undefined) {
        next.previous = previous;
      } else if ((queue.last = previous) === undefined) {
        this.#queues.delete(queue.id);
      }
    }
    if (place.previous !== undefined) {
      place.previous.next = place.next;
    }
    if (place.next !== undefined) {
      place.next.previous = place.previous;
    }
    this.#last = this.#last === place ? place.previous : this.#last;
    place.clear = incompleteClear(place);
    this.#lastClear = this.#lastClear === place ? place.clear : this.#lastClear;
    if (kind === 'read' && reply !== undefined && isBeforeWrite(place)) {
      this.#readBytes = Math.max(READ_BYTES_MIN + sizeOf(reply), this.#readBytes * 7 / 8);
      this.#hasMeasuredRead = true;
    }
    if (place.isExclusive && place.waiters.length > 0 && (reply !== undefined || failure?.isResult)) {
      this.#progressAt = now();
    }
    Object.assign(place, { isOver: true, claims: [], next: undefined }).wake(); // Observers still follow `previous`.
  }

  /**
   * Returns when the calls ahead of this one last made progress while it waited. A call that has stopped waiting gains no
   * more time, and the first call of a chain never waits, so a chain that is stuck still times out.
   * @param {Call} call
   */
  progressOf({ place }) {
    if (place === undefined || place.isStalled) {
      return -Infinity;
    }
    return place.isWaiting ? this.#progressAt : place.progressAt;
  }

  /**
   * Progress is tracked for the whole kv. While other keys make some, the calls on a stuck key would otherwise take one
   * timeout each.
   * @param {Call} call one that has used up the default timeout
   */
  stallSuccessors({ place }) {
    for (const { next } of place?.claims ?? []) {
      for (let claim = next; claim !== undefined && !claim.place.isStalled; claim = claim.next) {
        claim.place.isStalled = true;
      }
    }
  }

  /**
   * Whether a call with several keys follows this write. It can name only the predecessors in its own request.
   * @param {Call} call
   */
  precedesWideCall({ place, kind }) {
    return kind === 'write' && place !== undefined && place.claims.some(({ next }) => next !== undefined && next.place.claims.length > 1);
  }

  /**
   * Whether the call is a script that needs a sequence number, so that it can follow other calls and be followed.
   * @param {Call} call
   */
  isScriptInChain({ place, kind }) {
    return kind === 'action' && place !== undefined && place.isScript && place.claims.some(({ previous }) => previous !== undefined);
  }

  /**
   * Returns the call that a clear() or a scan waits for, or the clear() that another call waits for.
   * @param {Call} call
   */
  blockerOf({ place }) {
    if (place === undefined || place.clears) {
      return place?.previous;
    }
    while (place.observed !== undefined && place.previous?.isOver) {
      place.previous = place.previous.previous;
    }
    place.clear = incompleteClear(place);
    return place.clear ?? (place.observed && place.previous);
  }

  /**
   * Returns the call that has to make progress first, or else the predecessors that `call` must name in `batch`.
   * @param {Call} call
   * @param {{ loggedReads: number }} batch
   * @param {boolean} hasAfter whether the cluster is known to support AFTER
   * @returns {Place | Place[]}
   */
  examine(call, batch, hasAfter) {
    const { place } = call;
    const blocker = this.blockerOf(call);
    if (place === undefined || blocker !== undefined) {
      return blocker ?? [];
    }
    if (place.observed !== undefined) {
      return observedWrite(place.observed) ?? [];
    }
    // A read that has been sent had no write before it, so the next read has none either.
    const first = place.claims.find(({ previous }) =>
      previous !== undefined && (place.isExclusive || previous.place.isExclusive || previous.place.batch === undefined))?.previous?.place;
    if (first === undefined) {
      return [];
    }
    const isNumbered = call.once !== undefined && !call.omitsNumber;
    const mayGetNumber = call.kind === 'read' && place.batch === undefined && isBeforeWrite(place) &&
      batch.loggedReads + 1 <= this.#loggedReadsMax(place);
    if (!hasAfter || !(isNumbered || mayGetNumber)) {
      return first;
    }
    const session = call.once?.session ?? first.call.once?.session;
    const named = new Set();
    for (const other of place.claims.flatMap(({ previous }) => previous?.place ?? [])) {
      const { once, omitsNumber } = other.call;
      // A call that has been sent keeps its number, and the numbers must ascend.
      const isLower = place.batch === undefined || (once?.sequence ?? 0) < (call.once?.sequence ?? 0);
      if (other.batch !== batch || once === undefined || omitsNumber || once.session !== session || !isLower ||
        (named.add(other).size > PREDECESSORS_MAX && place.batch !== undefined)) {
        return other;
      }
    }
    return [...named];
  }

  /**
   * A request normally has only as many logged reads as the session can keep for a retry. A long backlog would time out
   * at that pace, so a request may then take a share of it.
   * @param {Place} place
   */
  #loggedReadsMax({ position }) {
    const share = this.#hasMeasuredRead ? Math.min((this.#count - position) / 2, this.#backlogReadBytes / this.#readBytes) : 0;
    return Math.max(LOGGED_READ_BYTES_MAX / this.#readBytes, share);
  }

  /**
   * Notes that a call has to wait. If that is for its first attempt, it gives back its number, and gets another when it joins a
   * request. Otherwise DONE could not pass the calls ahead of it, and their results would fill the session.
   * @param {Call} call
   */
  postpone({ once, place }) {
    if (place !== undefined) {
      place.isWaiting = true;
    }
    if (once !== undefined && place?.batch === undefined) {
      once.session.release(once.sequence);
      once.sequence = 0;
    }
  }

  /**
   * Lets the call join the request, after examine() has returned these predecessors.
   * @param {Call} call
   * @param {{ loggedReads: number }} batch
   * @param {Place[]} predecessors
   */
  join(call, batch, predecessors) {
    const { place } = call;
    if (place === undefined) {
      return;
    }
    predecessors.forEach((other) => (other.isFollowed = true));
    call.after = predecessors.map((other) => other.call.once?.sequence ?? 0);
    const session = call.once?.session ?? predecessors[0]?.call.once?.session;
    call.relays = session !== undefined && call.after.length > PREDECESSORS_MAX ? relaysOf(call.after, session) : [];
    call.after = call.relays.length > 0 ? call.relays.map(({ sequence }) => sequence) : call.after;
    if (session !== undefined && (call.once?.sequence ?? 0) <= Math.max(0, ...call.after)) {
      call.releaseNumber();
      call.once = { session, sequence: session.take() };
      place.isExclusive = true;
    }
    // A retried read that no longer follows a write should not depend on what writes need.
    call.omitsNumber ||= call.isLoggedRead && predecessors.length === 0 && !call.mayHaveRun;
    batch.loggedReads += call.isLoggedRead ? 1 : 0;
    place.progressAt = this.progressOf(call);
    place.isWaiting = false;
    place.batch = batch;
    place.wake();
  }
}

/**
 * A call with too many predecessors names relays instead, which are trivial reads that each name some of them. Only a first
 * attempt can do so, because it needs a higher number. A relay is never repeated, and its number can be released at once,
 * because DONE cannot pass it before the predecessors have ended.
 * @param {number[]} numbers
 * @param {import('./fetch-sessions.js').Session} session
 */
function relaysOf(numbers, session) {
  return Array.from({ length: Math.ceil(numbers.length / PREDECESSORS_MAX) }, (_, i) => {
    const sequence = session.take();
    session.release(sequence);
    return { sequence, after: numbers.slice(i * PREDECESSORS_MAX, (i + 1) * PREDECESSORS_MAX) };
  });
}

/**
 * Returns a call that an observer has to wait for: a write, or a read that may itself be waiting for one.
 * @param {(Claim | undefined)[]} observed loses the claims that no longer matter
 */
function observedWrite(observed) {
  while (observed.length > 0) {
    let claim = observed.pop();
    while (claim?.place.isOver) {
      claim = claim.previous;
    }
    if (claim !== undefined && (claim.place.isExclusive || claim.place.batch === undefined)) {
      observed.push(claim);
      return claim.place;
    }
  }
  return undefined;
}

/** @param {Place} place */
function incompleteClear(place) {
  let { clear } = place;
  while (clear?.isOver) {
    clear = clear.clear;
  }
  return clear;
}

/** @type {(place: Place) => boolean} */
const isBeforeWrite = ({ claims, position }) => claims.some(({ queue }) => queue.lastWrite > position);

module.exports = { CallOrder, Place, sizeOf };
