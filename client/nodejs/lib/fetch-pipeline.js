// Combines the concurrent calls of one kv into HTTP requests. Each call of send() is one attempt, without retries.
'use strict';

const { concat, toText } = require('./bytes.js');
const { Failure } = require('./fetch-failure.js');
const { CallOrder } = require('./fetch-order.js');
const { parseReplies } = require('./resp.js');
const { now } = require('./runtime.js');
const { isUint8Array } = require('./types.js');

const REQUESTS_MAX = 6; // in flight
const BATCH_CALLS = 256;
const BATCH_SIZE = 64 * 1024;
// Calls that follow others cannot use a concurrent request, so they get the room of all of them.
const CHAIN_CALLS = REQUESTS_MAX * BATCH_CALLS;
const CHAIN_SIZE = 768 * 1024; // Many proxies refuse a body of more than 1 MiB.
const LARGE_CHAIN_SIZE = 3000 * 1024; // for large calls; a smaller request follows if a proxy refuses it
const LARGE_CHAIN_PAUSE_MS = 60000; // after such a request has failed
const UPLOAD_BYTES_PER_MS = 1000; // fetch() does not report the progress of an upload, so this rate is assumed
const DAY_MS = 86400000;

/** @typedef {import('./fetch-call.js').Call} Call */
/** @typedef {{ call: Call, resolve: (reply: unknown) => void, reject: (failure: Failure) => void }} Attempt */

/** @typedef {{ attempts: Attempt[], size: number, largest: number, loggedReads: number }} Batch */

/**
 * @typedef {object} Scope
 * @property {string} [name] the project; absent for commands of the store
 * @property {string} user
 * @property {string} secret empty without a credential
 * @property {boolean} [isToken] whether the login itself selects the project
 * @property {string} [consistency]
 * @property {number} [maxStale]
 */

const cancelled = () => new Failure('CLOSED', 'no caller is waiting for the reply', true);

class Pipeline {
  #nodes;
  #settings;
  /** @type {Set<Attempt>} */
  #queued = new Set();
  /** @type {Set<Attempt>} */
  #waiting = new Set(); // for earlier calls on their keys
  /** @type {Attempt[] | undefined} */
  #woken; // while a batch is being taken, the attempts that may be able to follow its calls
  order;
  #inFlight = 0;
  /** @type {string | undefined} */
  #retryNode; // used instead of the store's node until a call succeeds
  #isScheduled = false;
  #largeChainFailedAt = -Infinity;
  /** @type {Set<string>} */
  #tokens = new Set(); // Session tokens are opaque, so those of concurrent requests are all sent with the next one.

  /**
   * @param {import('./fetch-nodes.js').Nodes} nodes
   * @param {Scope} scope
   * @param {{ stallTimeout: number, maxReply: number }} settings
   */
  constructor(nodes, scope, settings) {
    this.#nodes = nodes;
    this.#settings = settings;
    this.scope = scope;
    this.order = new CallOrder(settings.maxReply);
  }

  /**
   * @param {Call} call
   * @returns {Promise<any>} the reply; rejects with a Failure
   */
  send(call) {
    return new Promise((resolve, reject) => {
      const attempt = { call, resolve, reject };
      this.#queued.add(attempt);
      call.cancelAttempt = () => (this.#queued.delete(attempt) || this.#waiting.delete(attempt)) && reject(cancelled());
      this.#schedule();
    });
  }

  /**
   * Retries visit every node in turn, including those that the store has given up.
   * @param {string} node where an attempt failed
   */
  avoid(node) {
    this.#nodes.avoid(node);
    if ((this.#retryNode ?? node) === node) {
      this.#retryNode = this.#nodes.after(node);
    }
  }

  // Lets the waiting calls check again, ahead of later ones, because the store has learned whether the cluster has AFTER.
  requeueWaiting() {
    const position = (/** @type {Attempt} */ { call }) => call.place?.position ?? 0;
    this.#queued = new Set([...this.#waiting, ...this.#queued].sort((a, b) => position(a) - position(b)));
    this.#waiting.clear();
    this.#schedule();
  }

  #schedule() {
    if (!this.#isScheduled) {
      this.#isScheduled = true;
      void Promise.resolve().then(() => {
        this.#isScheduled = false;
        while (this.#queued.size > 0 && this.#inFlight < REQUESTS_MAX) {
          const batch = this.#takeBatch();
          if (batch.length > 0) {
            void this.#run(batch);
          }
        }
      });
    }
  }

  #takeBatch() {
    /** @type {Batch} */
    const batch = { attempts: [], size: 0, largest: 0, loggedReads: 0 };
    for (const attempt of this.#queued) {
      this.#woken = [];
      if (!this.#offer(attempt, batch)) {
        break;
      }
      for (const follower of this.#woken) {
        this.#offer(follower, batch);
      }
    }
    this.#woken = undefined;
    const { attempts } = batch;
    batch.attempts = []; // The places of later calls may keep the batch alive.
    return attempts;
  }

  /**
   * Adds a queued attempt to the batch, or makes it wait for an earlier call. Returns false if it needs another batch.
   * @param {Attempt} attempt
   * @param {Batch} batch
   */
  #offer(attempt, batch) {
    const { call } = attempt;
    const { hasAfter } = this.#nodes;
    const found = hasAfter === false ? [] : this.order.examine(call, batch, hasAfter === true);
    if (!Array.isArray(found)) {
      this.#wait(attempt, found);
      return true;
    }
    // Only writers can follow each other, and a node always ends a writer's transaction, so it need not be alone.
    const follows = found.length > 0 && !call.hasSpoiledRequest && !batch.attempts[0].call.hasSpoiledRequest;
    const isShared = batch.attempts.length > 0 && (call.isAlone || batch.attempts[0].call.isAlone);
    const [callsMax, sizeMax] = this.order.precedesWideCall(call) ? [CHAIN_CALLS, CHAIN_SIZE] : [BATCH_CALLS, BATCH_SIZE];
    const fits = follows
      ? batch.attempts.length < CHAIN_CALLS && batch.size + call.size <= this.#chainSize(Math.max(batch.largest, call.size))
      : batch.attempts.length === 0 || (!isShared && batch.attempts.length < callsMax && batch.size + call.size <= sizeMax);
    if (fits) {
      this.#queued.delete(attempt);
      batch.attempts.push(attempt);
      batch.size += call.size;
      batch.largest = Math.max(batch.largest, call.size);
      this.order.join(call, batch, found);
    }
    return fits;
  }

  /**
   * Large calls would otherwise take a round trip each, so a chain carries as many as the concurrent requests would.
   * @param {number} largest the size of its largest call
   */
  #chainSize(largest) {
    const isPaused = now() - this.#largeChainFailedAt < LARGE_CHAIN_PAUSE_MS;
    return isPaused ? CHAIN_SIZE : Math.max(CHAIN_SIZE, Math.min(LARGE_CHAIN_SIZE, REQUESTS_MAX * largest));
  }

  /**
   * @param {Attempt} attempt
   * @param {import('./fetch-order.js').Place} blocker
   */
  #wait(attempt, blocker) {
    this.#queued.delete(attempt);
    this.#waiting.add(attempt);
    this.order.postpone(attempt.call);
    blocker.waiters.push(() => {
      if (this.#waiting.delete(attempt)) {
        this.#queued.add(attempt);
        this.#woken?.push(attempt);
        this.#schedule();
      }
    });
  }

  /** @param {Attempt[]} batch */
  async #run(batch) {
    const node = batch[0].call.pinnedNode ?? this.#retryNode ?? this.#nodes.current;
    this.#inFlight++;
    try {
      const replies = await this.#exchange(node, batch.map(({ call }) => call));
      for (const { call, resolve, reject } of batch) {
        const own = replies.splice(0, call.relays.length + call.replyCount).slice(call.relays.length);
        // In a transaction, the first error explains why EXEC failed.
        if (own.at(-1)?.error === undefined) {
          this.#retryNode = undefined;
          resolve(own.at(-1));
        } else {
          const { error } = own.at(-1).error.startsWith('EXECABORT') ? own.find((reply) => reply?.error) : own.at(-1);
          reject(Failure.ofReply(error));
        }
      }
    } catch (error) {
      const failure = /** @type {Failure} */ (error);
      // One call can make a whole request fail, or its response too large. Alone, each call gets its own result.
      const splits = batch.length > 1 && (['TOO_BIG', 'REFUSED'].includes(failure.code) || failure.prefix === 'UNCERTAIN');
      // A proxy may refuse a large body in any way, even by closing the connection. Smaller requests are tried first.
      const isLargeChain = batch.length > 1 && batch.reduce((sum, { call }) => sum + call.size, 0) > CHAIN_SIZE;
      this.#largeChainFailedAt = isLargeChain ? now() : this.#largeChainFailedAt;
      const isSpoiled = splits && !isLargeChain;
      const repeats = splits || (isLargeChain && !failure.isTransient);
      for (const { call, reject } of batch) {
        call.isAlone ||= isSpoiled;
        call.hasSpoiledRequest ||= isSpoiled;
        reject(repeats ? new Failure('BUSY', failure.message, failure.mayHaveRun) : failure);
      }
    }
    this.#inFlight--;
    this.#schedule();
  }

  /**
   * Each request is a new session on the node, so it states its read consistency. The default is linearizable, which
   * is also what a session read uses before it has a token.
   * @param {string} node
   * @param {Call[]} calls
   */
  async #exchange(node, calls) {
    const { consistency, maxStale } = this.scope;
    const tokens = [...this.#tokens];
    const levels = consistency === 'eventual'
      ? [['EVENTUAL', ...(maxStale ? ['MAXSTALE', String(maxStale)] : [])]]
      : tokens.map((token) => ['SESSION', token]);
    if (levels.length > 0 && calls.some((call) => call.needsLeader)) {
      levels.push(['LINEARIZABLE']);
    }
    const before = levels.map((level) => JSON.stringify(['CONSISTENCY', ...level]));
    const after = consistency === 'session' ? ['["TOKEN"]'] : [];
    const body = await this.#post(node, `[${[...before, ...calls.map((call) => call.encode()), ...after].join()}]`, calls);
    let replies;
    try {
      replies = parseReplies(body, calls.reduce((sum, call) => sum + call.relays.length + call.replyCount, before.length + after.length));
    } catch {
      throw new Failure('PROTOCOL', `the response of ${node} is incomplete, or does not come from an invoke-kv node`, true);
    }
    if (after.length > 0 && isUint8Array(replies.at(-1))) {
      tokens.forEach((token) => this.#tokens.delete(token));
      this.#tokens.add(toText(replies.at(-1)));
    }
    return replies.slice(before.length);
  }

  /**
   * @param {string} node
   * @param {string} body
   * @param {Call[]} calls
   */
  async #post(node, body, calls) {
    const { name, user, secret } = this.scope;
    const { stallTimeout, maxReply } = this.#settings;
    const abort = new AbortController();
    let waiting = calls.length;
    for (const call of calls) {
      call.sentTo = node;
      call.cancelAttempt = () => {
        if (--waiting === 0) {
          this.avoid(node); // otherwise, calls with a short timeout would never leave a silent node
          abort.abort(cancelled());
        }
      };
    }
    // The wait doubles with each stall, so a slow request still finishes. A call that cannot be repeated waits until its deadline.
    const stalls = Math.max(...calls.map((call) => (call.kind === 'action' ? Infinity : call.stalls)));
    const waitFor = (/** @type {number} */ bytes) => stallTimeout + Math.floor(bytes / UPLOAD_BYTES_PER_MS);
    const aloneMs = Math.min(DAY_MS, waitFor(body.length) * 2 ** stalls);
    // Concurrent uploads slow each other down, but half of the timeout must remain for another node.
    const sharedMaxMs = Math.min(...calls.map((call) => call.timeout)) / 2;
    /** @type {Uint8Array[]} */
    const chunks = [];
    let size = 0;
    await this.#nodes.request(node, {
      path: '/pipeline',
      headers: {
        Authorization: `Bearer ${encodeURIComponent(user)}:${secret}`,
        'Content-Type': 'application/json',
        'Upstash-Response-Format': 'resp2',
        ...(name === undefined || this.scope.isToken ? {} : { 'X-Invoke-KV-Project': encodeURIComponent(name) }),
      },
      body,
      abort,
      silenceMs: () => Math.max(aloneMs, Math.min(sharedMaxMs, waitFor(this.#nodes.sharedBytes(body.length)))),
      onData(chunk) {
        size += chunk.length;
        if (size > maxReply) {
          throw new Failure('TOO_BIG', `the reply exceeds the maxReply limit of ${maxReply} bytes`, true);
        }
        chunks.push(chunk);
      },
    });
    return concat(chunks);
  }
}

module.exports = { Pipeline };
