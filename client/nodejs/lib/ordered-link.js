// Sits between a store's handles and its transport, and makes the calls of a handle on one key take effect in order.
//
// A call is sent only when the calls before it (call-order.js) have ended, or in one transaction with them
// (call-group.js). The order therefore does not depend on how the transport routes or retries a request.
'use strict';

const { Budget } = require('./budget.js');
const { CallGroup, mergesWithWrites } = require('./call-group.js');
const { CallOrder } = require('./call-order.js');
const { errorFor, errorOf, KvError, REQUEST_MAX, requestTooBig } = require('./errors.js');
const { PendingCall } = require('./pending-call.js');
const { Op } = require('./protocol.js');
const { setReplyTimer } = require('./reply-timer.js');
const { Request } = require('./request.js');
const { now } = require('./runtime.js');
const trace = require('./trace.js');

const FLUSH_CALLS = 1024;
const FLUSH_SIZE = 1024 * 1024;
const UNCOPIED_SIZE = 64 * 1024; // A larger call leaves at once if it can, which saves a copy of its bytes.
const SPLIT_FACTOR = 4;
const SHARED_FAILURES = new Set(['AUTH', 'CLOSED', 'FORKED', 'TLS']); // Each call of a group would get them alone.

/** @type {number[]} */
const NO_COUNTS = [];

/** @typedef {import('./pending-call.js').Handle} Handle */
/** @typedef {PendingCall} Call */

/** @type {Handle} */
const CLUSTER = { target: -1 };

/** @param {unknown} value */
const same = (value) => value;

/** @param {unknown} step */
const isCall = (step) => step instanceof PendingCall;

const timedOut = () => errorOf(10, 'the call timed out behind earlier calls on the same keys, and had no effect');
const unanswered = () => errorFor('UNKNOWN_OUTCOME', 'the write timed out after it was sent, and may still take effect');

class OrderedLink {
  #link;
  #budget; // for the calls that wait here; the transport limits the others
  /** @type {import('./request.js').Word[]} */
  #parts = [];
  #counts = NO_COUNTS;
  #size = 0;
  #hasBytes = false;
  /** @type {(Call | undefined)[]} */
  #calls = []; // by ID, until they are settled
  /** @type {number[]} */
  #freeIds = [];
  /** @type {Call[]} */
  #fresh = []; // made since the last flush
  #freshSize = 0;
  /** @type {Call[]} */
  #ready = [];
  #isScheduled = false;
  /** @type {CallOrder | undefined} */
  #guestOrder;
  /** @type {Map<CallOrder | undefined, Call[]>} */
  #parked = new Map(); // while a request of an order joins backlogs: the calls for the next such request
  /** @type {Map<string, { deref: () => object | undefined }>} */
  #shared = new Map(); // handles and orders
  #dropped = globalThis.FinalizationRegistry && new FinalizationRegistry((/** @type {string} */ id) => {
    if (this.#shared.get(id)?.deref() === undefined) {
      this.#shared.delete(id);
    }
  });

  /** @param {any} link a Batch or a FetchLink */
  constructor(link) {
    this.#link = link;
    this.#budget = new Budget(link.limits.maxRequests, link.limits.maxBytes);
    this.timeout = link.timeout;
    this.watches = link.watches;
  }

  get closed() {
    return this.#link.closed;
  }

  /**
   * @template {object} Kv
   * @param {{ name: string, token: string, consistency: string, strictOrder: boolean }} options
   * @param {(handle: Handle) => Kv} makeKv
   */
  openProject(options, makeKv) {
    const { name, token, consistency, strictOrder } = options;
    // Handles share an order because some calls of a handle use another. Calls with different tokens cannot be merged.
    const order = this.#share([name, token], () => new CallOrder());
    // The transport keeps the project open while the handle is reachable, which it is from every pending call.
    return makeKv(this.#share(options, () =>
      this.#link.openProject(options, (/** @type {unknown} */ target) => ({ target, name, consistency, strictOrder, order }))));
  }

  /**
   * Returns the same object for an identity for as long as that object is reachable.
   * @template {object} Shared
   * @param {object} identity
   * @param {() => Shared} make
   * @returns {Shared}
   */
  #share(identity, make) {
    const id = JSON.stringify(identity);
    const known = /** @type {Shared | undefined} */ (this.#shared.get(id)?.deref());
    if (known !== undefined) {
      return known;
    }
    const made = make();
    this.#shared.set(id, this.#dropped ? new WeakRef(made) : { deref: () => made });
    this.#dropped?.register(made, id);
    return made;
  }

  /**
   * Returns a function that runs its argument, and gives the calls which that makes synchronously an order of their
   * own. A host's guests share a kv, but each is a handle to its program and must not wait for the others.
   * @returns {<Result>(run: () => Result) => Result}
   */
  newOrder() {
    const order = new CallOrder();
    return (run) => {
      this.#guestOrder = order;
      try {
        return run();
      } finally {
        this.#guestOrder = undefined;
      }
    };
  }

  async close() {
    this.#flush();
    await this.#link.close();
    this.#flush();
  }

  // --- what lib/kv.js writes -----------------------------------------------------------------------------------------

  /** @param {string | Uint8Array} content */
  piece(content) {
    this.#parts.push(content);
    this.#size += content.length;
    this.#hasBytes ||= typeof content !== 'string';
    if (this.#size > REQUEST_MAX) {
      this.#clear();
      throw requestTooBig();
    }
    return content.length;
  }

  /** @param {string} string */
  text(string) {
    return this.piece(string);
  }

  /** @param {Uint8Array} content */
  bytes(content) {
    return this.piece(content);
  }

  /** @param {number} count */
  number(count) {
    this.#counts = this.#counts === NO_COUNTS ? [] : this.#counts;
    this.#counts.push(count);
  }

  #clear() {
    this.#parts = [];
    this.#counts = NO_COUNTS;
    this.#size = 0;
    this.#hasBytes = false;
  }

  /**
   * @param {number} op
   * @param {Handle | -1} project
   * @param {number} timeout
   * @param {number} size
   * @param {number} valueSize
   * @param {number} number
   * @param {number} extra
   * @param {Call['resolve']} resolve
   * @param {Call['reject']} reject
   * @param {Call['decode']} decode
   */
  add(op, project, timeout, size, valueSize, number, extra, resolve, reject, decode) {
    const handle = project === -1 ? CLUSTER : project;
    const request = new Request(op, this.#parts, this.#counts, size, valueSize, number, extra);
    const length = this.#size;
    const hasBytes = this.#hasBytes;
    this.#clear();
    const order = handle.order && (this.#guestOrder ?? handle.order);
    const call = new PendingCall(handle, order, request, length, timeout || this.timeout, resolve, reject, decode);
    const id = this.#freeIds.pop() ?? this.#calls.length;
    call.id = id;
    this.#calls[id] = call;
    if (trace.isTraced()) {
      call.span = new trace.Call(op, handle.name, request, this.#link.seeds);
    }
    // A refused call must not enter the order, so near the limits, a call is charged before it is known to wait.
    if (!this.#budget.hasRoomFor(length) && (call.releaseBudget = this.#budget.take(handle.name, length)) === null) {
      this.#reject(call, errorOf(3));
      return id;
    }
    const { footprint } = call;
    // A transaction goes to the leader, whatever the handle's consistency.
    const isStale = handle.consistency === 'eventual' && !footprint.writes && op !== Op.TRANSACTION;
    order?.add(call, footprint, isStale, !handle.strictOrder && !footprint.clears && !mergesWithWrites(footprint, this.#link.limits.maxReply));
    this.#fresh.push(call);
    this.#freshSize += length;
    if (call.waits === 0) {
      this.#ready.push(call);
    } else {
      call.releaseBudget ??= this.#budget.take(handle.name, length);
    }
    const leavesNow = hasBytes && call.waits === 0 && length >= UNCOPIED_SIZE; // It has no followers to merge with.
    if (hasBytes && !leavesNow) {
      request.copyBytes();
    }
    if (leavesNow || this.#fresh.length >= FLUSH_CALLS || this.#freshSize >= FLUSH_SIZE) {
      this.#flush();
    } else {
      this.#schedule();
    }
    return id;
  }

  /**
   * A write that is in flight may still take effect, so later calls wait until the transport is done with it.
   * @param {number} id
   * @param {unknown} reason
   */
  abandon(id, reason) {
    const call = this.#calls[id];
    if (call === undefined) {
      return;
    }
    this.#reject(call, reason);
    if (call.linkId >= 0) {
      this.#link.abandon(call.linkId, reason);
      if (!call.footprint.writes) {
        this.#remove(call);
      }
    }
  }

  // --- sending -------------------------------------------------------------------------------------------------------

  #schedule() {
    if (!this.#isScheduled) {
      this.#isScheduled = true;
      this.#link.soon(this.#flushLater);
    }
  }

  #flushLater = () => {
    this.#isScheduled = false;
    this.#flush();
  };

  #flush() {
    const time = now();
    const fresh = this.#fresh;
    this.#fresh = [];
    this.#freshSize = 0;
    for (const call of fresh) {
      call.deadline = time + call.timeout;
    }
    while (this.#ready.length > 0) {
      const ready = this.#ready;
      this.#ready = [];
      this.#start(ready, time);
    }
    for (const call of fresh) {
      if (!call.isSent) {
        this.#watchDeadline(call, time);
      }
    }
    this.#link.flush?.();
  }

  /**
   * @param {Call[]} ready
   * @param {number} time
   */
  #start(ready, time) {
    /** @type {Map<CallOrder | undefined, CallGroup>} */
    const open = new Map();
    const expire = (/** @type {Call} */ call) => {
      if (!call.isSettled && (this.closed || !call.hasTimeAt(time))) {
        this.#reject(call, this.closed ? errorOf(4) : timedOut());
      }
    };
    for (const call of ready) {
      if (call.isSent || call.isDone) {
        continue;
      }
      expire(call);
      const parked = call.joinsBacklogs ? this.#parked.get(call.order) : undefined;
      if (call.isSettled) {
        this.#remove(call);
      } else if (!call.followers.some(isCall)) {
        this.#sendAlone(call, time);
      } else if (parked !== undefined) {
        parked.push(call);
      } else if (!(call.isBehind || this.#link.sendsTransactionsAlone) || !open.get(call.order)?.absorb(call)) {
        const group = new CallGroup(call, this.#link.limits.maxReply, time, expire);
        // Backlogs are combined, and so are transactions if each would take its own HTTP request.
        const staysOpen = call.isBehind ? call.footprint.canMerge : this.#link.sendsTransactionsAlone === true && group.isTransaction;
        const complete = staysOpen ? open.get(call.order) : group;
        if (staysOpen) {
          open.set(call.order, group);
        }
        if (complete !== undefined) {
          this.#sendGroup(complete, time);
        }
      }
    }
    open.forEach((group) => this.#sendGroup(group, time));
  }

  /**
   * A call that waits for two requests can be merged with neither, so calls on overlapping sets of keys would keep
   * splitting into small requests. Parking them until this group has ended lets them all leave together.
   * Returns the function that releases them.
   * @param {Call[]} calls
   */
  #parkBehind(calls) {
    const { order } = calls[0];
    if (this.#parked.has(order) || !calls.some((call) => call.joinsBacklogs)) {
      return undefined;
    }
    /** @type {Call[]} */
    const parked = [];
    this.#parked.set(order, parked);
    return () => {
      this.#parked.delete(order);
      parked.forEach((call) => this.#ready.push(call));
      this.#schedule();
    };
  }

  /**
   * Returns the transport's ID of the request, or -1 if the request has already ended.
   * @param {Handle} handle
   * @param {Request} request
   * @param {number} timeout
   * @param {(value: unknown) => void} resolve
   * @param {(error: any) => void} reject
   * @param {{ resent: (times: number) => void }} [span]
   */
  #send(handle, request, timeout, resolve, reject, span) {
    try {
      const [size, valueSize] = request.writeTo(this.#link);
      const ms = Math.max(1, Math.round(timeout));
      return this.#link.add(request.op, handle.target, ms, size, valueSize, request.number, request.extra, resolve, reject, same, span);
    } catch (error) {
      reject(error);
      return -1;
    }
  }

  /**
   * @param {Call} call
   * @param {number} time
   * @param {() => void} [onEnd]
   */
  #sendAlone(call, time, onEnd) {
    call.isSent = true;
    call.cancelTimer?.();
    const id = this.#send(call.handle, call.request, call.deadline - time, (value) => {
      this.#resolve(call, value);
      this.#remove(call);
      onEnd?.();
    }, (error) => {
      this.#reject(call, error);
      this.#remove(call);
      onEnd?.();
    }, call.span);
    call.linkId = call.isDone ? -1 : id;
  }

  /**
   * @param {CallGroup} group
   * @param {number} time
   */
  #sendGroup(group, time) {
    const { calls, deadline } = group;
    const release = this.#parkBehind(calls);
    if (calls.length === 1) {
      this.#sendAlone(calls[0], time, release);
      return;
    }
    for (const call of calls) {
      call.cancelTimer?.();
      if (call.deadline < deadline) {
        this.#watchDeadline(call, time);
      }
    }
    const span = calls[0].span && { resent: (/** @type {number} */ times) => calls.forEach((call) => call.span?.resent(times)) };
    const fail = (/** @type {any} */ error) => {
      this.#failGroup(group, error);
      release?.();
    };
    this.#send(group.handle, group.toRequest(), deadline - time, (reply) => {
      try {
        this.#endGroup(calls, group.split(reply));
        release?.();
      } catch (error) {
        fail(error);
      }
    }, fail, span);
  }

  /**
   * @param {Call} call
   * @param {number} time
   */
  #watchDeadline(call, time) {
    if (!call.isSettled) {
      call.cancelTimer?.();
      const expire = () => this.#reject(call, call.isSent && call.footprint.writes ? unanswered() : timedOut());
      call.cancelTimer = setReplyTimer(expire, Math.max(1, Math.round(call.deadline - time)));
    }
  }

  // --- results -------------------------------------------------------------------------------------------------------

  /**
   * @param {Call[]} calls
   * @param {ReturnType<CallGroup['split']>} split
   */
  #endGroup(calls, { results, replySize }) {
    const firstReady = this.#ready.length;
    results.forEach(({ value, error }, i) => {
      if (error === undefined) {
        this.#resolve(calls[i], value);
      } else {
        this.#reject(calls[i], error);
      }
      this.#remove(calls[i]);
    });
    this.#sendAgain(calls.slice(results.length), Math.max(1, results.length));
    for (let i = firstReady; i < this.#ready.length; i++) {
      this.#ready[i].replySize = replySize;
    }
  }

  /**
   * One call can make a whole transaction fail, as at the quota. In smaller groups, each call gets its own result.
   * @param {CallGroup} group
   * @param {KvError} error
   */
  #failGroup({ calls, isTransaction, handle }, error) {
    const isUnknown = error.outcome === 'unknown';
    const isShared = SHARED_FAILURES.has(error.code) && (error.code !== 'AUTH' || calls.every((call) => call.handle === handle));
    const isFinal = isUnknown || !isTransaction || !(error instanceof KvError) || isShared;
    const time = now();
    for (const call of calls) {
      if (isUnknown && !call.footprint.writes) {
        this.#reject(call, errorOf(this.closed ? 4 : 10, 'the read got no reply, like the writes that were sent with it'));
      } else if (isFinal || (error.retryable && !call.hasTimeAt(time))) {
        // Each caller gets its own object, because some add to it.
        this.#reject(call, error instanceof KvError ? new KvError(error.code, error.message, error.retryable) : error);
      }
    }
    this.#sendAgain(calls, Math.ceil(calls.length / SPLIT_FACTOR));
  }

  /**
   * @param {Call[]} calls
   * @param {number} groupMax
   */
  #sendAgain(calls, groupMax) {
    const time = now();
    for (const call of calls) {
      call.isSent = false;
      call.groupMax = groupMax;
      this.#watchDeadline(call, time);
      if (call.waits === 0) {
        this.#ready.push(call);
        this.#schedule();
      }
    }
  }

  /**
   * @param {Call} call
   * @param {unknown} value
   */
  #resolve(call, value) {
    if (call.isSettled) {
      return;
    }
    try {
      const result = call.decode(value);
      this.#settle(call);
      call.resolve(result);
    } catch (error) {
      this.#reject(call, error);
    }
  }

  /**
   * The call stays in its order until it is removed, so that its followers still wait for its predecessors. The
   * followers of a scan or a loose call do not rely on that.
   * @param {Call} call
   * @param {unknown} error
   */
  #reject(call, error) {
    if (!call.isSettled) {
      this.#settle(call, error);
      call.reject(error);
      if (!call.isSent && (call.isLoose || (call.footprint.prefix !== undefined && !call.footprint.writes))) {
        this.#remove(call);
      }
    }
  }

  /**
   * @param {Call} call
   * @param {unknown} [error]
   */
  #settle(call, error) {
    call.isSettled = true;
    call.cancelTimer?.();
    call.span?.end(error);
    this.#calls[call.id] = undefined;
    this.#freeIds.push(call.id);
  }

  /** @param {Call} call */
  #remove(call) {
    if (call.isDone) {
      return;
    }
    call.releaseBudget?.();
    call.order?.remove(call, call.footprint, this.#ready);
    call.isDone = true;
    if (this.#ready.length > 0) {
      this.#schedule();
    }
  }

  // --- watches -------------------------------------------------------------------------------------------------------

  /**
   * @param {Handle} handle
   * @param {string} prefix
   * @param {number} from
   * @param {boolean} isBarrier
   */
  openWatch(handle, prefix, from, isBarrier) {
    this.#flush(); // Earlier calls need not wait for the watch.
    return this.#link.openWatch(handle.target, prefix, from, isBarrier);
  }

  /** @param {number} number */
  closeWatch(number) {
    this.#link.closeWatch(number);
  }

  /** @param {boolean} on */
  keepAlive(on) {
    this.#link.keepAlive(on);
  }

  rest() {
    this.#link.rest();
  }
}

module.exports = { OrderedLink };
