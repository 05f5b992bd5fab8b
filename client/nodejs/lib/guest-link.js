// The transport of a guest's kv: it sends requests to the host as commands. Calls beyond the host's limits wait here.
'use strict';

const bareTimers = require('./bare-timers.js');
const { byteLength, fromText } = require('./bytes.js');
const { CallTable } = require('./call-table.js');
const { closed, NO_GUEST, openChannel, peekType, sessionEnded, tooLong, VERSION } = require('./channel.js');
const { CommandLink } = require('./command-link.js');
const { errorOf, KvError } = require('./errors.js');
const { GuestDeposits } = require('./guest-deposits.js');
const { GuestTurns } = require('./guest-turns.js');
const { ERROR_NUMBERS, EventType, Op, WATCH_PREFIX_MAX } = require('./protocol.js');
const { setReplyTimer } = require('./reply-timer.js');
const { clearTimeout, hasTimers, now, seedIds, setTimeout } = require('./runtime.js');
const { UpdateOrder } = require('./update-order.js');
const { Watchdog } = require('./watchdog.js');
const { fromWire, toWire } = require('./wire.js');

const LINEARIZABLE = 1; // the project number of the kv that reads at the leader
const QUEUED_MAX = 100000;
const QUEUED_BYTES_MAX = 256 * 1024 * 1024;
const TIMER_MAX_MS = 86400000;
const ENVELOPE_BYTES = 64; // for the ID and the timeout
const GRACE_MS = 5000; // the host reports timeouts itself, so the guest gives up only on a host that stays silent
const DRAIN_MS = 30000; // a call can depend on the guest's own code, such as the source of a stream, which may never finish
const RETURN_MICROTASKS = 32; // enough for the outcome of a request to pass through its method and the caller's wrappers
const READS = new Set(/** @type {number[]} */ ([Op.GET, Op.GET_BYTES, Op.GET_MANY, Op.GET_VERSION, Op.HAS, Op.LIST, Op.TTL, Op.USAGE]));
const EVENT_TYPES = new Map(Object.entries(EventType).map(([name, number]) => [name.toLowerCase(), number]));

let sessionCount = 0;

/**
 * @typedef {object} Call
 * @property {string} text the request without its ID and timeout
 * @property {number} bytes
 * @property {number} deadline
 * @property {boolean} isRead
 * @property {boolean} asBytes whether the strings of the result become bytes
 * @property {(value: any) => unknown} decode
 * @property {(value: unknown) => void} resolve
 * @property {(error: unknown) => void} reject
 * @property {(() => void) | undefined} cancelTimer set while the call is queued, and once it is overdue
 * @property {boolean} isAbandoned whether the caller has been told that the host is silent
 * @property {Promise<unknown>} [settled] shared by all drain() calls
 */

/**
 * @typedef {object} Drain
 * @property {number} started the number of method calls before this drain()
 * @property {number} running how many of them have not finished
 * @property {() => void} stopWaiting
 */

/**
 * @param {Call} call one that was sent and will get no reply
 * @param {KvError} error
 */
const unanswered = (call, error) =>
  (call.isRead ? error : new KvError('UNKNOWN_OUTCOME', `the call may or may not have taken effect: ${error.message}`));

/**
 * ASCII text has as many bytes as characters, so it need not be encoded for the checks only to be decoded for the message.
 * @param {string} text
 */
const toWord = (text) => (byteLength(text) === text.length ? text : fromText(text));

/**
 * @param {Call} call
 * @param {unknown} value
 */
function complete(call, value) {
  try {
    call.resolve(call.decode(fromWire(value, call.asBytes)));
  } catch (error) {
    call.reject(error);
  }
}

/**
 * Returns a promise that resolves when the call succeeds or fails.
 * @param {Call} call
 */
const settled = (call) => (call.settled ??= new Promise((done) => {
  for (const name of /** @type {const} */ (['resolve', 'reject'])) {
    const settle = call[name];
    call[name] = (outcome) => done(settle(outcome));
  }
}));

const timedOut = () => new KvError('TIMEOUT', "no answer from the sandbox's host before the call timed out", true);

/** @extends {CommandLink<string | Uint8Array>} */
class GuestLink extends CommandLink {
  #channel;
  #limits = { maxCalls: 0, maxMessageBytes: 0, maxWatches: 0 };
  #lastId = 0;
  /** @type {Map<number, Call>} */
  #queued = new Map();
  #queuedBytes = 0;
  /** @type {CallTable<Call>} */
  #sent = new CallTable();
  #sentBytes = 0;
  #watchdog = new Watchdog((time) => this.#checkSent(time));
  /** @type {Map<number, () => void>} */
  #locks = new Map();
  /** @type {{ resolve: (welcome: any) => void, reject: (error: KvError) => void } | undefined} */
  #greeting;
  #isHostListening = false;
  // These count the calls of methods, each of which can make several requests.
  #startedCalls = 0;
  #runningCalls = 0;
  /** @type {Set<Drain> | undefined} */
  #drains;
  #stopTicks = () => {};
  #deposits = new GuestDeposits((message) => this.#post(message));
  /** @type {{ id: number, isCopy: boolean } | undefined} */
  #deposit; // the one that the request being added belongs to
  mayHoldCalls = false; // An older host takes no deposits and keeps no order, so calls do not wait for an update().
  closed = false;
  timeout = 0;
  /** @type {Map<number, { told: (type: number, event: unknown[]) => void }>} */
  watches = new Map();
  turns = new GuestTurns((message) => this.#post(message), () => ++this.#lastId);

  /** @param {unknown} carrier */
  constructor(carrier) {
    super(toWord);
    this.#channel = openChannel(carrier, {
      maxBytes: Infinity, // the host is trusted to keep to its own limit
      accepts: (text, session) => this.#accepts(text, session),
      onMessage: (text) => this.#receive(text),
      onEnd: (reason) => this.close(reason),
    });
    this.#channel.session = `${Math.random().toString(36).slice(2)}-${++sessionCount}`;
  }

  /**
   * @param {string} text
   * @param {string} [session]
   */
  #accepts(text, session) {
    if (session === undefined) {
      // The host does not tag its messages. Those before its welcome belong to an earlier session.
      return this.#isHostListening || peekType(text) === 'welcome';
    }
    // NO_GUEST marks the end of a session that saw no hello. In a backlog, that was an earlier, unused session.
    return session === NO_GUEST ? !this.#isHostListening && !this.#channel.mayHaveBacklog : session === this.#channel.session;
  }

  /**
   * @param {number} timeout
   * @returns {Promise<{ project: string, values: string, linearizable?: boolean, eventual?: boolean }>}
   */
  greet(timeout) {
    const cancelTimer = setReplyTimer(() => this.close(new KvError('TIMEOUT', `no host answered within ${timeout} ms; check that the host calls serveKv() on this channel`, true)), timeout);
    return new Promise((resolve, reject) => {
      this.#greeting = { resolve, reject };
      this.#post({ type: 'hello', version: VERSION });
    }).finally(cancelTimer);
  }

  /** @param {KvError | string} [reason] a string describes a normal end, whose error usually has no recipient */
  close(reason) {
    if (this.closed) {
      return;
    }
    this.closed = true;
    if (this.#isHostListening) {
      this.#channel.send('{"type":"bye"}'); // At any other time, this would reach the next session's host.
    }
    this.#channel.close();
    const error = () => (reason = typeof reason === 'object' ? reason : sessionEnded(reason));
    this.#greeting?.reject(error());
    this.#queued.forEach((_, id) => this.#remove(id)?.reject(error()));
    this.#sent.entries().forEach(([id, call]) => this.#remove(id)?.reject(unanswered(call, error())));
    UpdateOrder.releaseAll(this);
    this.#watchdog.stop();
    this.watches.forEach((_, id) => this.#endWatch(id, error()));
    this.#locks.forEach((onLost) => onLost());
    this.turns.close();
    this.#drains?.forEach((drain) => drain.stopWaiting());
    this.#stopTicks();
  }

  /** @param {Record<string, any>} message */
  #welcome(message) {
    this.#isHostListening = true;
    this.#limits = message.limits;
    this.timeout = message.timeout;
    this.turns.limit = message.turns === true ? message.limits.maxCalls : 0;
    this.mayHoldCalls = message.deposits === true;
    this.keepsOrder = this.mayHoldCalls && message.keepsOrder;
    seedIds(message.seed ?? '');
    if (!hasTimers && message.seed === undefined) {
      this.close(new KvError('UNSUPPORTED', 'this sandbox has no timers, and its host cannot provide them; upgrade invoke-kv in the host'));
    } else if (!hasTimers) {
      this.#stopTicks = bareTimers.addHost((delay) => this.#post({ type: 'timer', delay: Math.min(delay, TIMER_MAX_MS) }));
    }
    this.#greeting?.resolve(message);
    this.#greeting = undefined;
  }

  /** @param {object} message */
  #post(message) {
    if (!this.closed) {
      this.#channel.send(JSON.stringify(message));
    }
  }

  /** @param {string} text */
  #receive(text) {
    try {
      const message = JSON.parse(text);
      const { type, id } = message;
      const call = type === 'result' || type === 'error' ? this.#remove(id) : undefined;
      if (call === undefined) {
        this.turns.answer(id);
      }
      if (type === 'welcome') {
        this.#welcome(message);
      } else if (type === 'tick') {
        bareTimers.tick();
      } else if (type === 'result' && call !== undefined) {
        complete(call, message.value);
      } else if (type === 'error') {
        const error = new KvError(message.code, message.message, message.retryable);
        call?.reject(call.isRead ? error : Object.assign(error, { outcome: message.outcome }));
        this.#endWatch(id, error);
      } else if (type === 'events') {
        for (const { type: name, index, kind = '', key = '' } of message.events) {
          this.watches.get(id)?.told(EVENT_TYPES.get(name) ?? EventType.GAP, [0, index, kind, key]);
        }
        this.#post({ type: 'ack', id });
      } else if (type === 'bye') {
        this.#isHostListening = false;
        this.close(`the host ended the session: ${message.message}`);
      }
      if (this.#queuedBytes > 0) {
        this.#sendQueued();
      }
    } catch (error) {
      this.close(new KvError('PROTOCOL', `invalid message from the host: ${/** @type {Error} */ (error).message}`));
    }
  }

  // --- calls ---------------------------------------------------------------------------------------------------------

  /**
   * @param {number} op
   * @param {number} project
   * @param {number} timeout
   * @param {number} size
   * @param {number} valueSize
   * @param {number} number
   * @param {number} extra
   * @param {Call['resolve']} resolve
   * @param {Call['reject']} reject
   * @param {(value: any) => unknown} decode
   */
  add(op, project, timeout, size, valueSize, number, extra, resolve, reject, decode) {
    const deposit = this.#deposit;
    this.#deposit = undefined; // Sending can run other code.
    const id = deposit?.id ?? ++this.#lastId;
    const fail = deposit === undefined ? reject : (/** @type {unknown} */ error) => reject(this.#deposits.withdraw(id, error));
    try {
      const { commands, asBytes } = this.takeRequest(op, size, valueSize, number, extra);
      const linearizable = project === LINEARIZABLE || undefined;
      const request = op === Op.TRANSACTION
        ? { type: 'transaction', commands: toWire(commands), linearizable }
        : { type: 'command', words: toWire(commands[0]), linearizable };
      if (!deposit?.isCopy) {
        this.#call(id, request, timeout || this.timeout, READS.has(op), asBytes, decode, resolve, fail);
      } else if (!READS.has(op) && !this.closed && this.#queuedBytes === 0) {
        const copy = { ...request, timeout: timeout || this.timeout };
        this.#deposits.add(id, copy, byteLength(JSON.stringify(copy)) + ENVELOPE_BYTES, this.#limits);
      }
    } catch (error) {
      fail(error);
    }
    return id;
  }

  /**
   * Deposits a copy of a request that must wait in the kv. The caller later passes the request itself to `redeem`, or
   * its error to `withdraw`.
   * @param {() => void} addCopy calls add()
   */
  deposit(addCopy) {
    const id = ++this.#lastId;
    const run = (/** @type {() => void} */ add, /** @type {boolean} */ isCopy) => {
      this.#deposit = { id, isCopy };
      try {
        add();
      } finally {
        this.#deposit = undefined;
      }
    };
    run(addCopy, true);
    return {
      redeem: (/** @type {() => void} */ add) => run(add, false),
      withdraw: (/** @type {unknown} */ error) => this.#deposits.withdraw(id, error),
    };
  }

  /**
   * Drops an aborted call unless it has been sent. The host counts a sent call until it replies.
   * @param {number} id
   * @param {unknown} reason
   */
  abandon(id, reason) {
    if (this.#queued.has(id)) {
      this.#remove(id)?.reject(reason);
    }
  }

  /**
   * The caller gets a new promise, so that a failure which it does not handle is still reported as unhandled.
   * @type {import('./signatures.js').TrackCall}
   */
  trackCall = (call) => {
    const number = ++this.#startedCalls;
    this.#runningCalls++;
    return call.then((value) => {
      this.#finishCall(number);
      return value;
    }, (error) => {
      this.#finishCall(number);
      throw error;
    });
  };

  /** @param {number} number */
  #finishCall(number) {
    this.#runningCalls--;
    this.#drains?.forEach((drain) => {
      if (number <= drain.started && --drain.running === 0) {
        drain.stopWaiting();
      }
    });
  }

  /**
   * Waits for the calls made so far. Later ones do not count, or a loop in the background could delay it forever.
   * Resolves to the number of them that are still running at the time limit or at the end of the session. Success must
   * be falsy, because programs pass the result on, as in `drain().then(process.exit)` or `drain().then(callback)`.
   */
  async drain() {
    const drain = { started: this.#startedCalls, running: this.#runningCalls, stopWaiting() {} };
    const drains = (this.#drains ??= new Set()).add(drain);
    // Requests have their own timeouts, which may be longer than the limit.
    const requests = [...this.#sent.values(), ...this.#queued.values()].filter((call) => !call.isAbandoned);
    await Promise.all([...requests.map(settled), drain.running > 0 && !this.closed && this.#awaitCalls(drain)]);
    // A call whose last request has just ended still has to return, and its caller may then log a failure or send a
    // write. A timer cannot wait for that, because a sandbox may have none after the end of its session.
    for (let i = 0; i < RETURN_MICROTASKS; i++) {
      await undefined;
    }
    drains.delete(drain);
    return drain.running;
  }

  /** @param {Drain} drain */
  #awaitCalls(drain) {
    return new Promise((resolve) => {
      const cancelTimer = setReplyTimer(() => resolve(undefined), Math.max(DRAIN_MS, this.timeout));
      drain.stopWaiting = () => {
        cancelTimer();
        resolve(undefined);
      };
    });
  }

  /**
   * Sends or queues a request. Throws if it is refused.
   * @param {number} id
   * @param {object} request
   * @param {number} timeout
   * @param {boolean} isRead
   * @param {boolean} asBytes
   * @param {Call['decode']} decode
   * @param {Call['resolve']} resolve
   * @param {Call['reject']} reject
   */
  #call(id, request, timeout, isRead, asBytes, decode, resolve, reject) {
    const text = JSON.stringify(request);
    const bytes = byteLength(text) + ENVELOPE_BYTES;
    if (this.closed) {
      throw closed();
    }
    if (bytes > this.#limits.maxMessageBytes) {
      throw tooLong(this.#limits.maxMessageBytes);
    }
    /** @type {Call} */
    const call = { text, bytes, deadline: now() + timeout, isRead, asBytes, decode, resolve, reject, cancelTimer: undefined, isAbandoned: false };
    if (this.#queuedBytes === 0 && this.#hasRoom(call)) {
      this.#send(id, call, timeout);
      return;
    }
    if (this.#queued.size >= QUEUED_MAX || this.#queuedBytes + bytes > QUEUED_BYTES_MAX) {
      throw new KvError('BUSY', 'the kv request queue of this sandbox is full; await pending calls and retry', true);
    }
    // The queue can be too long for the watchdog to search.
    const timer = setTimeout(() => this.#remove(id)?.reject(timedOut()), timeout);
    call.cancelTimer = () => clearTimeout(timer);
    this.#queued.set(id, call);
    this.#queuedBytes += bytes;
    this.#sendQueued();
  }

  /** @param {Call} call */
  #hasRoom(call) {
    return this.#sent.size < this.#limits.maxCalls && this.#sentBytes + call.bytes <= this.#limits.maxMessageBytes;
  }

  /**
   * @param {number} id
   * @param {Call} call
   * @param {number} timeLeft
   */
  #send(id, call, timeLeft) {
    this.#deposits.delete(id);
    this.#sent.add(id, call);
    this.#sentBytes += call.bytes;
    this.#watchdog.watch(call.deadline);
    this.#channel.send(`{"id":${id},"timeout":${Math.max(1, Math.floor(timeLeft))},${call.text.slice(1)}`);
  }

  #sendQueued() {
    for (const [id, call] of this.#queued) {
      if (!this.#hasRoom(call)) {
        return;
      }
      this.#remove(id);
      this.#send(id, call, call.deadline - now());
    }
  }

  /**
   * Starts the grace period of each overdue call. The call stays in #sent afterward, because the host still counts it.
   * @param {number} time
   */
  #checkSent(time) {
    for (const call of this.#sent.values()) {
      if (call.deadline > time) {
        this.#watchdog.watch(call.deadline);
      } else {
        call.cancelTimer ??= setReplyTimer(() => {
          call.isAbandoned = true;
          call.reject(unanswered(call, timedOut()));
        }, GRACE_MS);
      }
    }
  }

  /** @param {number} id */
  #remove(id) {
    const sent = this.#sent.take(id);
    const call = sent ?? this.#queued.get(id);
    if (call === undefined) {
      return undefined;
    }
    call.cancelTimer?.();
    call.cancelTimer = undefined;
    if (sent !== undefined) {
      this.#sentBytes -= call.bytes;
    } else {
      this.#queued.delete(id);
      this.#queuedBytes -= call.bytes;
    }
    if (this.#sent.size === 0) {
      this.#watchdog.rest();
    }
    return call;
  }

  // --- locks and watches ---------------------------------------------------------------------------------------------

  /**
   * Registers a lock with the host, which releases it when this guest goes away.
   * @param {string} key
   * @param {string} value
   * @param {() => void} onLost
   */
  async trackLock(key, value, onLost) {
    const id = ++this.#lastId;
    const untrack = () => {
      if (this.#locks.delete(id)) {
        this.#post({ type: 'cancel', id });
      }
    };
    this.#locks.set(id, onLost);
    try {
      await new Promise((resolve, reject) => {
        this.#call(id, { type: 'track', key, value }, this.timeout, true, false, Boolean, resolve, reject);
      });
    } catch (error) {
      untrack();
      throw error;
    }
    return untrack;
  }

  /**
   * @param {number} _project
   * @param {string} prefix
   * @param {number} from
   * @param {boolean} barrier
   * @param {import('./key-changes.js').LockWaiter} [lock] An older host ignores it and reports every change.
   */
  openWatch(_project, prefix, from, barrier, lock) {
    const message = { type: 'watch', id: ++this.#lastId, prefix, from, barrier, lock };
    if (byteLength(prefix) > WATCH_PREFIX_MAX || byteLength(JSON.stringify(message)) > this.#limits.maxMessageBytes) {
      throw errorOf(1);
    }
    if (this.watches.size >= this.#limits.maxWatches) {
      throw new KvError('BUSY', 'the sandbox has reached the maxWatches limit of serveKv(); close a watch first', true);
    }
    this.#post(message);
    return message.id;
  }

  /** @param {number} id */
  closeWatch(id) {
    this.#post({ type: 'cancel', id });
  }

  /**
   * @param {number} id
   * @param {KvError} error
   */
  #endWatch(id, { code, message }) {
    this.watches.get(id)?.told(EventType.END, [ERROR_NUMBERS.get(code), 0, '', '', message]);
  }
}

module.exports = { GuestLink, LINEARIZABLE };
