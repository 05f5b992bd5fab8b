// Serves one project's kv to an untrusted guest over a message channel. docs/sandboxes.md specifies the messages.
'use strict';

const { CallTable } = require('./call-table.js');
const { openChannel, peekType, sessionEnded, tooLong, VERSION } = require('./channel.js');
const check = require('./check.js');
const { KvError } = require('./errors.js');
const { isRead, parseCommand, parseMessage, parseTransaction } = require('./host-input.js');
const { watchLock } = require('./host-lock-turns.js');
const { HostTurns } = require('./host-turns.js');
const { ForwardedWatch } = require('./host-watch.js');
const { Kv } = require('./kv.js');
const { optionsOf } = require('./options.js');
const { clearTimeout, now, setTimeout, uniqueId } = require('./runtime.js');
const { returns, withSignature } = require('./signatures.js');
const { toWire } = require('./wire.js');

const DEFAULT_LIMITS = { maxMessageBytes: 32 * 1024 * 1024, maxCalls: 32, maxWatches: 32, maxLocks: 256 };
const MESSAGE_BYTES_MIN = 4096; // the greeting and every error must fit
const MESSAGE_BYTES_MAX = 256 * 1024 * 1024; // a message must fit in a string
const ERROR_TEXT_MAX = 500;
const LOCK_BYTES_MAX = 65 * 1024; // key and value
const REPEAT_MIN_MS = 50; // With less time left, a read has simply timed out.

/** @typedef {typeof DEFAULT_LIMITS} Limits */
/** @typedef {Record<string, any>} Message */
/** @typedef {{ text: string, bytes: number, receivedAt: number }} Deposit */

/** @param {any} error */
function describeError(error) {
  const { code, message, retryable, outcome } = error instanceof KvError ? error : new KvError('INVALID', error.message);
  return { code, message: message.slice(0, ERROR_TEXT_MAX), retryable, outcome };
}

/** @param {KvError} reason */
const bye = (reason) => JSON.stringify({ type: 'bye', ...describeError(reason) });

/** @param {keyof Limits} limit */
const busy = (limit) => new KvError('BUSY', `the sandbox has reached the ${limit} limit of serveKv()`, true);

class Session {
  #kv;
  #project;
  #limits;
  #channel;
  #isGreeted = false;
  #highestId = -Infinity; // of all requests so far
  #isClosed = false;
  /** @type {CallTable<Promise<void>>} */
  #calls = new CallTable();
  #callBytes = 0;
  #writeCount = 0; // of all calls so far that may have written
  /** @type {Map<number, Deposit>} */
  #deposits = new Map(); // see guest-deposits.js; they are kept as text, whose size the limit bounds
  #depositBytes = 0;
  /** @type {Map<number, ForwardedWatch>} */
  #watches = new Map();
  /** @type {Map<number, { key: string, value: string }>} */
  #locks = new Map();
  #turns;
  #unsent = 0;
  #onSent = () => void this.#unsent--;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  /** @type {(reason: KvError) => void} */
  #resolveClosed = () => {};

  /**
   * @param {Kv} kv
   * @param {unknown} carrier
   * @param {Limits} limits
   */
  constructor(kv, carrier, limits) {
    this.#kv = kv;
    this.#project = Kv.rawAccess(kv);
    this.#limits = limits;
    this.#turns = new HostTurns(this.#project, limits.maxCalls, () => this.#calls.size > 0);
    /** @type {Promise<KvError>} */
    this.closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
    this.#channel = openChannel(carrier, {
      maxBytes: limits.maxMessageBytes,
      accepts: (text, session) => (this.#isGreeted && session === this.#channel.session) || peekType(text) === 'hello',
      onMessage: (text, session) => this.#receive(text, session),
      onEnd: (reason) => void this.#end(reason),
    });
  }

  async close() {
    await this.#end(sessionEnded());
    await this.closed;
  }

  /**
   * @param {KvError} reason
   * @param {boolean} [hasGuestLeft]
   */
  async #end(reason, hasGuestLeft = false) {
    if (this.#isClosed) {
      return;
    }
    this.#isClosed = true;
    clearTimeout(this.#timer);
    // On a reusable channel, an answer to the guest's bye would reach the next guest.
    if (!hasGuestLeft || !this.#channel.isReusable) {
      this.#channel.send(bye(reason));
    }
    this.#channel.close();
    this.#watches.forEach((watch) => watch.close());
    this.#turns.close();
    const deposited = [...this.#deposits.values()].map((deposit) => this.#runDeposit(deposit));
    this.#deposits.clear();
    // A call in flight may still take a lock. A lock that cannot be released expires, because nobody renews it.
    await Promise.allSettled([...this.#calls.values(), ...deposited]);
    await Promise.allSettled([...this.#locks.values()].map(({ key, value }) => this.#project.command(['DELEX', key, 'IFEQ', value])));
    this.#resolveClosed(reason);
  }

  /** @param {string} text */
  #send(text) {
    // A guest that follows the protocol has one unread message per call, turn or watch. A channel can report a write
    // as complete after the guest has already reacted to it, hence the margin.
    if (this.#unsent > 2 * (2 * this.#limits.maxCalls + this.#limits.maxWatches) + 16) {
      void this.#end(new KvError('PROTOCOL', 'the sandbox has left too many replies unread'));
    }
    if (!this.#isClosed) {
      this.#unsent++;
      this.#channel.send(text, this.#onSent);
    }
  }

  /**
   * @param {number} id
   * @param {unknown} error
   */
  #sendError(id, error) {
    this.#send(JSON.stringify({ type: 'error', id, ...describeError(error) }));
  }

  /**
   * @param {string} text
   * @param {string} [session]
   */
  #receive(text, session) {
    try {
      const message = parseMessage(text);
      const { type, id } = message;
      if (type === 'bye' || this.#isClosed) {
        void this.#end(sessionEnded(), true);
      } else if (!this.#isGreeted || session !== this.#channel.session) {
        this.#greet(message, session);
      } else if (type === 'timer') {
        clearTimeout(this.#timer);
        this.#timer = setTimeout(() => this.#send('{"type":"tick"}'), check.timeout(message.delay));
      } else if (type === 'ack') {
        this.#watches.get(id)?.flush();
      } else if (type === 'cancel') {
        this.#watches.get(id)?.close();
        this.#watches.delete(id);
        this.#locks.delete(id);
        this.#turns.cancel(id);
        this.#dropDeposit(id);
      } else if (!Number.isSafeInteger(id) || this.#isInUse(id)) {
        throw new TypeError('a request needs an integer ID that is not in use');
      } else {
        this.#highestId = Math.max(this.#highestId, id);
        this.#dropDeposit(id);
        if (type === 'deposit') {
          this.#addDeposit(id, text);
        } else {
          this.#request(message, text);
        }
      }
    } catch (error) {
      void this.#end(new KvError('PROTOCOL', `invalid message: ${/** @type {Error} */ (error).message}`));
    }
  }

  /**
   * @param {number} id
   * @param {string} text
   */
  #addDeposit(id, text) {
    const bytes = Buffer.byteLength(text);
    if (this.#deposits.size >= this.#limits.maxCalls || this.#depositBytes + bytes > this.#limits.maxMessageBytes) {
      throw new RangeError('the deposits of the sandbox exceed maxCalls or maxMessageBytes');
    }
    this.#deposits.set(id, { text, bytes, receivedAt: now() });
    this.#depositBytes += bytes;
  }

  /**
   * The timeout runs from the call. Otherwise, stopping a guest that hangs would overwrite what others have written since.
   * @param {Deposit} deposit
   */
  async #runDeposit({ text, receivedAt }) {
    const { request } = JSON.parse(text);
    const timeout = this.#timeLeft(request, receivedAt);
    if (timeout > 0) {
      await this.#run({ ...request, timeout });
    }
  }

  /** @param {number} id */
  #dropDeposit(id) {
    this.#depositBytes -= this.#deposits.get(id)?.bytes ?? 0;
    this.#deposits.delete(id);
  }

  /**
   * Guests usually count upward, and then no table needs to be searched.
   * @param {number} id
   */
  #isInUse(id) {
    return id <= this.#highestId && (this.#calls.has(id) || this.#watches.has(id) || this.#locks.has(id) || this.#turns.has(id));
  }

  /**
   * A hello can outlive the session that it was sent to, so a later guest replaces one that has made no request.
   * @param {Message} message
   * @param {string} [session]
   */
  #greet({ type, version }, session) {
    if (this.#isGreeted) {
      this.#send(bye(new KvError('CLOSED', 'another guest has connected on this channel')));
    }
    this.#channel.session = session;
    if (this.#highestId > -Infinity) {
      throw new TypeError('another guest has used this session; call serveKv() once for each guest');
    }
    if (type !== 'hello' || version !== VERSION) {
      throw new TypeError(`the sandbox's first message must be "hello" with protocol version ${VERSION}`);
    }
    this.#isGreeted = true;
    const { name, timeout, values, link: { keepsOrder } } = this.#project;
    const features = { turns: true, deposits: true, keepsOrder, linearizable: this.#project.isLinearizable, eventual: this.#project.isEventual };
    this.#send(JSON.stringify({ type: 'welcome', project: name, timeout, values, limits: this.#limits, seed: uniqueId(), ...features }));
  }

  /**
   * @param {Message} message
   * @param {string} text
   */
  #request(message, text) {
    try {
      if (message.type === 'command' || message.type === 'transaction') {
        this.#call(message, text);
      } else if (message.type === 'watch') {
        this.#watch(message);
      } else if (message.type === 'track') {
        this.#track(message);
      } else if (message.type === 'turn') {
        const { id, key } = message;
        this.#turns.request(id, key, () => this.#send(JSON.stringify({ type: 'result', id, value: true })));
      } else {
        throw new KvError('UNSUPPORTED', 'the host does not support this request type; use the same invoke-kv version in the host and the sandbox');
      }
    } catch (error) {
      this.#sendError(message.id, error);
    }
  }

  /** @param {Message} request */
  #run({ type, words, commands, timeout, linearizable }) {
    const project = linearizable === true ? this.#project.linearizable() : this.#project;
    return type === 'command'
      ? project.relay(parseCommand(words, false), { timeout })
      : project.transaction(parseTransaction(commands), { timeout });
  }

  /**
   * @param {Message} message
   * @param {string} text
   */
  #call(message, text) {
    const { id } = message;
    const bytes = Buffer.byteLength(text);
    const { maxCalls, maxMessageBytes } = this.#limits;
    if (this.#calls.size >= maxCalls || this.#callBytes + bytes > maxMessageBytes) {
      throw busy(this.#calls.size >= maxCalls ? 'maxCalls' : 'maxMessageBytes');
    }
    const reply = this.#run(message);
    this.#callBytes += bytes;
    const release = () => {
      this.#calls.take(id);
      this.#callBytes -= bytes;
    };
    const succeed = (/** @type {unknown} */ value) => {
      release();
      this.#sendResult(id, value);
    };
    const fail = (/** @type {unknown} */ error) => {
      release();
      this.#sendError(id, error);
    };
    if (isRead(message)) {
      const read = { text, receivedAt: now(), writeCount: this.#writeCount };
      this.#calls.add(id, reply.then(succeed, (/** @type {unknown} */ error) => this.#repeatRead(read, error).then(succeed, fail)));
    } else {
      this.#writeCount++;
      this.#calls.add(id, reply.then(succeed, fail));
    }
  }

  /**
   * A read fails early with TIMEOUT if its reply was lost and a later write of the handle has changed its result. Unless that
   * write may be this guest's own, the newer value is a correct answer.
   * @param {{ text: string, receivedAt: number, writeCount: number }} read
   * @param {unknown} error
   */
  async #repeatRead({ text, receivedAt, writeCount }, error) {
    if (!(error instanceof KvError) || error.code !== 'TIMEOUT' || writeCount !== this.#writeCount || this.#isClosed) {
      throw error;
    }
    const request = JSON.parse(text);
    const timeout = this.#timeLeft(request, receivedAt);
    if (timeout < REPEAT_MIN_MS) {
      throw error;
    }
    return this.#run({ ...request, timeout });
  }

  /**
   * @param {Message} request
   * @param {number} receivedAt
   */
  #timeLeft({ timeout }, receivedAt) {
    return Math.floor(receivedAt + (check.timeout(timeout) || this.#project.timeout) - now());
  }

  /**
   * @param {number} id
   * @param {unknown} value
   */
  #sendResult(id, value) {
    const { maxMessageBytes } = this.#limits;
    try {
      const text = JSON.stringify({ type: 'result', id, value: toWire(value) });
      if (Buffer.byteLength(text) > maxMessageBytes) {
        throw Object.assign(tooLong(maxMessageBytes), { outcome: 'unknown' }); // the command has run
      }
      this.#send(text);
    } catch (error) {
      this.#sendError(id, error);
    }
  }

  /** @param {Message} message */
  #watch({ id, prefix, from = 0, barrier, lock }) {
    if (this.#watches.size >= this.#limits.maxWatches) {
      throw busy('maxWatches');
    }
    const source = lock === undefined
      ? this.#project.watch(check.prefix(prefix), check.version(from), barrier === true)
      : watchLock(Kv.rawAccess(this.#kv), lock); // Its reads serve other guests, so they are not this session's calls.
    const watch = new ForwardedWatch(id, source, (text) => this.#send(text), this.#limits.maxMessageBytes);
    this.#watches.set(id, watch);
    watch.run().catch((error) => {
      if (this.#watches.get(id) === watch) {
        this.#watches.delete(id);
        this.#sendError(id, error);
      }
    });
  }

  /** @param {Message} message */
  #track({ id, key, value }) {
    if (this.#locks.size >= this.#limits.maxLocks) {
      throw busy('maxLocks');
    }
    if (Buffer.byteLength(check.key(key)) + Buffer.byteLength(check.text(value)) > LOCK_BYTES_MAX) {
      throw new KvError('TOO_BIG', `the key and value of a lock exceed ${LOCK_BYTES_MAX} bytes`);
    }
    this.#locks.set(id, { key, value });
    this.#send(JSON.stringify({ type: 'result', id, value: true }));
  }
}

/**
 * @param {Kv} kv
 * @param {unknown} channel
 * @param {Partial<Limits>} [options]
 */
function serveKv(kv, channel, options) {
  if (!(kv instanceof Kv)) {
    throw new TypeError('the first argument of serveKv() must be a kv object, such as store.project(name)');
  }
  if (options === undefined) {
    return new Session(kv, channel, DEFAULT_LIMITS);
  }
  const limits = { ...DEFAULT_LIMITS };
  const names = /** @type {(keyof Limits)[]} */ (Object.keys(limits));
  optionsOf(options, names, 'serveKv()');
  for (const name of names) {
    limits[name] = check.integer(options?.[name] ?? limits[name], name);
    const least = { maxMessageBytes: MESSAGE_BYTES_MIN, maxCalls: 1, maxWatches: 0, maxLocks: 0 }[name];
    if (limits[name] < least || limits[name] > MESSAGE_BYTES_MAX) {
      throw new RangeError(`${name} must be from ${least} to ${MESSAGE_BYTES_MAX}, not ${limits[name]}`);
    }
  }
  return new Session(kv, channel, limits);
}

module.exports = { serveKv: withSignature('serveKv', returns('kv, channel, limits?'), serveKv) };
