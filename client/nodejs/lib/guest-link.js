// The transport of a guest's kv: it sends requests to the host as commands. Calls beyond the host's limits wait here.
'use strict';

const bareTimers = require('./bare-timers.js');
const { byteLength } = require('./bytes.js');
const { closed, NO_GUEST, openChannel, peekType, tooLong, VERSION } = require('./channel.js');
const { CommandLink } = require('./command-link.js');
const { errorOf, KvError } = require('./errors.js');
const { GuestTurns } = require('./guest-turns.js');
const { ERROR_NUMBERS, EventType, Op, WATCH_PREFIX_MAX } = require('./protocol.js');
const { setReplyTimer } = require('./reply-timer.js');
const { clearTimeout, hasTimers, now, seedIds, setTimeout } = require('./runtime.js');
const { fromWire, toWire } = require('./wire.js');

const LINEARIZABLE = 1; // the project number of the kv that reads at the leader
const QUEUED_MAX = 100000;
const QUEUED_BYTES_MAX = 256 * 1024 * 1024;
const TIMER_MAX_MS = 86400000;
const ENVELOPE_BYTES = 64; // for the ID and the timeout
const GRACE_MS = 5000; // the host reports timeouts itself, so the guest gives up only on a host that stays silent
const DRAIN_MS = 30000; // a call can depend on the guest's own code, such as the source of a stream, which may never finish
const READS = new Set(/** @type {number[]} */ ([Op.GET, Op.GET_BYTES, Op.GET_MANY, Op.GET_VERSION, Op.HAS, Op.LIST, Op.TTL, Op.USAGE]));
const EVENT_TYPES = new Map(Object.entries(EventType).map(([name, number]) => [name.toLowerCase(), number]));

let sessionCount = 0;

/**
 * @typedef {object} Call
 * @property {string} text the request without its ID and timeout
 * @property {number} bytes
 * @property {number} deadline
 * @property {boolean} isRead
 * @property {NodeJS.Timeout} timer
 * @property {() => void} [cancelGrace]
 * @property {(value: unknown) => void} resolve
 * @property {(error: unknown) => void} reject
 */

/**
 * @param {Call} call one that was sent and will get no reply
 * @param {KvError} error
 */
const unanswered = (call, error) =>
  (call.isRead ? error : new KvError('UNKNOWN_OUTCOME', `the call may or may not have taken effect: ${error.message}`));

class GuestLink extends CommandLink {
  #channel;
  #limits = { maxCalls: 0, maxMessageBytes: 0, maxWatches: 0 };
  #lastId = 0;
  /** @type {Map<number, Call>} */
  #queued = new Map();
  #queuedBytes = 0;
  /** @type {Map<number, Call>} */
  #sent = new Map();
  #sentBytes = 0;
  /** @type {Map<number, () => void>} */
  #locks = new Map();
  /** @type {{ resolve: (welcome: any) => void, reject: (error: KvError) => void } | undefined} */
  #greeting;
  #isHostListening = false;
  /** @type {Map<number, Promise<unknown>>} */
  #unsettled = new Map(); // requests
  /** @type {Set<Promise<unknown>>} */
  #runningCalls = new Set(); // calls of methods, each of which can make several requests
  /** @type {Set<() => void>} */
  #drains = new Set(); // each function makes a drain() give up
  #stopTicks = () => {};
  closed = false;
  timeout = 0;
  /** @type {Map<number, { told: (type: number, event: unknown[]) => void }>} */
  watches = new Map();
  turns = new GuestTurns((message) => this.#post(message), () => ++this.#lastId);

  /** @param {unknown} carrier */
  constructor(carrier) {
    super();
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
   * @returns {Promise<{ project: string, values: string, linearizable?: boolean }>}
   */
  greet(timeout) {
    const cancelTimer = setReplyTimer(() => this.close(new KvError('TIMEOUT', `no host answered within ${timeout} ms; check that the host calls serveKv() on this channel`, true)), timeout);
    return new Promise((resolve, reject) => {
      this.#greeting = { resolve, reject };
      this.#post({ type: 'hello', version: VERSION });
    }).finally(cancelTimer);
  }

  close(reason = closed()) {
    if (this.closed) {
      return;
    }
    this.closed = true;
    if (this.#isHostListening) {
      this.#channel.send('{"type":"bye"}'); // At any other time, this would reach the next session's host.
    }
    this.#channel.close();
    this.#greeting?.reject(reason);
    this.#queued.forEach((_, id) => this.#remove(id)?.reject(reason));
    this.#sent.forEach((call, id) => this.#remove(id)?.reject(unanswered(call, reason)));
    this.watches.forEach((_, id) => this.#endWatch(id, reason));
    this.#locks.forEach((onLost) => onLost());
    this.turns.close();
    this.#drains.forEach((giveUp) => giveUp());
    this.#stopTicks();
  }

  /** @param {Record<string, any>} message */
  #welcome(message) {
    this.#isHostListening = true;
    this.#limits = message.limits;
    this.timeout = message.timeout;
    this.turns.limit = message.turns === true ? message.limits.maxCalls : 0;
    seedIds(message.seed ?? '');
    if (!hasTimers && message.seed === undefined) {
      this.close(new KvError('UNSUPPORTED', 'this sandbox has no timers, and its host cannot provide them; upgrade invoke-kv in the host'));
    } else if (!hasTimers) {
      this.#stopTicks = bareTimers.addHost((delay) => this.#post({ type: 'timer', delay: Math.min(delay, TIMER_MAX_MS) }));
    }
    this.#greeting?.resolve(message);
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
      this.turns.answer(id);
      if (type === 'welcome') {
        this.#welcome(message);
      } else if (type === 'tick') {
        bareTimers.tick();
      } else if (type === 'result') {
        this.#remove(id)?.resolve(message.value);
      } else if (type === 'error') {
        const error = new KvError(message.code, message.message, message.retryable);
        const call = this.#remove(id);
        call?.reject(call.isRead ? error : Object.assign(error, { outcome: message.outcome }));
        this.#endWatch(id, error);
      } else if (type === 'events') {
        for (const { type: name, index, kind = '', key = '' } of message.events) {
          this.watches.get(id)?.told(EVENT_TYPES.get(name) ?? EventType.GAP, [0, index, kind, key]);
        }
        this.#post({ type: 'ack', id });
      } else if (type === 'bye') {
        this.#isHostListening = false;
        this.close(new KvError('CLOSED', `the host ended the session: ${message.message}`));
      }
      this.#sendQueued();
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
    const id = ++this.#lastId;
    try {
      const { commands, asBytes } = this.takeRequest(op, size, valueSize, number, extra);
      const request = op === Op.TRANSACTION
        ? { type: 'transaction', commands: toWire(commands) }
        : { type: 'command', words: toWire(commands[0]) };
      const settled = this.#call(id, { ...request, linearizable: project === LINEARIZABLE }, timeout || this.timeout, READS.has(op))
        .then((value) => decode(fromWire(value, asBytes)))
        .then(resolve, reject)
        .finally(() => this.#unsettled.delete(id));
      this.#unsettled.set(id, settled);
    } catch (error) {
      reject(error);
    }
    return id;
  }

  /**
   * Drops an aborted call unless it has been sent. The host counts a sent call until it replies.
   * @param {number} id
   */
  abandon(id) {
    if (this.#queued.has(id)) {
      this.#remove(id)?.reject(new KvError('CLOSED', 'the call was aborted before it was sent'));
    }
  }

  /**
   * The caller gets a new promise, so that a failure which it does not handle is still reported as unhandled.
   * @type {import('./signatures.js').TrackCall}
   */
  trackCall = (call) => {
    const forget = () => this.#runningCalls.delete(call);
    this.#runningCalls.add(call);
    call.then(forget, forget);
    return call.then();
  };

  /**
   * Waits for the calls made so far. Later ones do not count, or a loop in the background could delay it forever.
   * Resolves to the number of them that are still running at the time limit or at the end of the session. Success must
   * be falsy, because programs pass the result on, as in `drain().then(process.exit)` or `drain().then(callback)`.
   */
  async drain() {
    const calls = [...this.#runningCalls];
    // Requests have their own timeouts, which may be longer than the limit.
    await Promise.all([...this.#unsettled.values(), calls.length > 0 && !this.closed && this.#awaitCalls(calls)]);
    return calls.filter((call) => this.#runningCalls.has(call)).length;
  }

  /** @param {Promise<unknown>[]} calls */
  #awaitCalls(calls) {
    return new Promise((resolve) => {
      const end = () => {
        cancelTimer();
        this.#drains.delete(end);
        resolve(undefined);
      };
      const cancelTimer = setReplyTimer(end, Math.max(DRAIN_MS, this.timeout));
      this.#drains.add(end);
      void Promise.allSettled(calls).then(end);
    });
  }

  /**
   * @param {number} id
   * @param {object} request
   * @param {number} timeout
   * @param {boolean} isRead
   */
  #call(id, request, timeout, isRead) {
    return new Promise((resolve, reject) => {
      const text = JSON.stringify(request);
      const bytes = byteLength(text) + ENVELOPE_BYTES;
      if (this.closed) {
        throw closed();
      }
      if (bytes > this.#limits.maxMessageBytes) {
        throw tooLong(this.#limits.maxMessageBytes);
      }
      if (this.#queued.size >= QUEUED_MAX || this.#queuedBytes + bytes > QUEUED_BYTES_MAX) {
        throw new KvError('BUSY', 'the kv request queue of this sandbox is full; await pending calls and retry', true);
      }
      const timer = setTimeout(() => this.#timeOut(id), timeout);
      this.#queued.set(id, { text, bytes, deadline: now() + timeout, isRead, timer, resolve, reject });
      this.#queuedBytes += bytes;
      this.#sendQueued();
    });
  }

  #sendQueued() {
    for (const [id, call] of this.#queued) {
      if (this.#sent.size >= this.#limits.maxCalls || this.#sentBytes + call.bytes > this.#limits.maxMessageBytes) {
        return;
      }
      this.#queued.delete(id);
      this.#queuedBytes -= call.bytes;
      this.#sent.set(id, call);
      this.#sentBytes += call.bytes;
      this.#channel.send(`{"id":${id},"timeout":${Math.max(1, Math.floor(call.deadline - now()))},${call.text.slice(1)}`);
    }
  }

  /** @param {number} id */
  #timeOut(id) {
    const error = new KvError('TIMEOUT', "no answer from the sandbox's host before the call timed out", true);
    const call = this.#sent.get(id);
    if (call === undefined) {
      this.#remove(id)?.reject(error);
    } else {
      call.cancelGrace = setReplyTimer(() => call.reject(unanswered(call, error)), GRACE_MS);
    }
  }

  /** @param {number} id */
  #remove(id) {
    const call = this.#queued.get(id) ?? this.#sent.get(id);
    if (call !== undefined) {
      clearTimeout(call.timer);
      call.cancelGrace?.();
      this.#queuedBytes -= this.#queued.delete(id) ? call.bytes : 0;
      this.#sentBytes -= this.#sent.delete(id) ? call.bytes : 0;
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
      await this.#call(id, { type: 'track', key, value }, this.timeout, true);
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
