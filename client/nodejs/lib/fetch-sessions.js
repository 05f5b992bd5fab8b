// The idempotency sessions of a store that uses HTTP: one for each project and credential that writes.
//
// Functions often end without closing their store, and a shard has a limited number of sessions. A session therefore
// lives only a few times as long as the calls that use it.
'use strict';

const { fromText } = require('./bytes.js');
const { KvError } = require('./errors.js');
const { Call } = require('./fetch-call.js');
const { INTERNAL_PREFIX } = require('./internal-keys.js');
const { toResult } = require('./resp.js');
const { clearTimeout, now, setTimeout } = require('./runtime.js');

const TTL_MIN_MS = 20000;
const TTL_MAX_MS = 600000;
const WINDOW = 60000; // of sequence numbers; the server's is 65,536
const CLOSE_MS = 250;
const ACKNOWLEDGE_BYTES = 64 * 1024;
const ACKNOWLEDGE_MS = 1000;

/** @typedef {import('./fetch-pipeline.js').Pipeline} Pipeline */

/**
 * These commands are safe to repeat: a session whose ID is lost expires.
 * @param {string[]} words
 * @param {number} timeout
 * @returns {Call}
 */
const onceCall = (words, timeout) => Object.assign(new Call([['ONCE', ...words].map(fromText)], timeout), { kind: 'read' });

class Session {
  #next = 1;
  #lowest = 1; // All results below this number have been received or given up.
  /** @type {Set<number>} */
  #open = new Set();
  #ttl;
  #run;
  #resultBytes = 0; // of reads and scripts since the last acknowledgement
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  id = '';
  isGone = false;
  #usedAt = now();
  #clockOffset = Date.now() - now(); // grows while the machine is suspended, which now() does not count

  /**
   * @param {Pipeline} pipeline
   * @param {number} ttl
   * @param {number} timeout
   * @param {(call: Call, pipeline: Pipeline) => Promise<unknown>} run
   */
  constructor(pipeline, ttl, timeout, run) {
    this.#ttl = ttl;
    this.#run = run;
    this.pipeline = pipeline;
    this.opening = onceCall(['OPEN', 'TTL', String(ttl)], timeout);
    this.opened = run(this.opening, pipeline).then((reply) => {
      this.id = String(toResult(reply, false));
      this.#usedAt = now();
    }, (error) => {
      this.isGone = true;
      throw error;
    });
  }

  /**
   * Whether a write can be retried in this session for `ms`. A use guarantees only half of the TTL.
   * @param {number} ms
   */
  lasts(ms) {
    const suspendedMs = Math.max(0, Date.now() - now() - this.#clockOffset);
    return !this.isGone && this.#next - this.#lowest < WINDOW && now() + suspendedMs + ms <= this.#usedAt + this.#ttl / 2;
  }

  /** @param {number} sentAt when a write that succeeded was sent */
  noteUse(sentAt) {
    this.#usedAt = Math.max(this.#usedAt, sentAt);
  }

  /**
   * No later write may follow to acknowledge large results, and those of many idle sessions would fill the shard's limit.
   * @param {number} bytes of the result of a read or a script
   */
  noteResult(bytes) {
    this.#resultBytes += bytes;
    if (this.#resultBytes > ACKNOWLEDGE_BYTES && this.#timer === undefined) {
      this.#timer = setTimeout(() => void this.#acknowledge(), ACKNOWLEDGE_MS);
      this.#timer.unref?.();
    }
  }

  // DONE needs a command to carry it. If that fails, the results expire with the session.
  async #acknowledge() {
    this.#timer = undefined;
    this.#resultBytes = 0;
    const sequence = this.take();
    const words = this.emptyRead(sequence, [0]).slice(1);
    await this.#run(onceCall(words, ACKNOWLEDGE_MS), this.pipeline).catch(() => {});
    this.release(sequence);
  }

  cancelAcknowledgement() {
    clearTimeout(this.#timer);
  }

  take() {
    this.#open.add(this.#next);
    return this.#next++;
  }

  /** @param {number} sequence */
  release(sequence) {
    this.#open.delete(sequence);
    while (this.#lowest < this.#next && !this.#open.has(this.#lowest)) {
      this.#lowest++;
    }
  }

  /** @param {number} sequence */
  prefix(sequence) {
    return ['ONCE', this.id, String(sequence), 'DONE', String(this.#lowest)];
  }

  /**
   * Returns a command that only carries DONE and AFTER.
   * @param {number} sequence
   * @param {number[]} after
   */
  emptyRead(sequence, after) {
    return [...this.prefix(sequence), 'AFTER', after.join(), 'EXISTS', INTERNAL_PREFIX];
  }
}

class Sessions {
  /** @type {Map<string, Session>} */
  #sessions = new Map();
  #sweptAt = now();
  #run;

  /** @param {(call: Call, pipeline: Pipeline) => Promise<unknown>} run */
  constructor(run) {
    this.#run = run;
  }

  /**
   * Gives a write its sequence number, unless the call ends first.
   * @param {Call} call
   * @param {Pipeline} pipeline
   */
  async number(call, pipeline) {
    while (!call.isOver && call.once === undefined) {
      const session = this.#find(pipeline, call.timeout);
      call.once = { session, sequence: session.take() };
      try {
        await session.opened;
      } catch (error) {
        call.releaseNumber();
        call.failure = session.opening.failure;
        // The session was opened within the deadline of another call, which may have been earlier.
        if (!(error instanceof KvError) || !error.retryable || error.code === 'NO_SPACE') {
          throw error;
        }
      }
    }
  }

  /**
   * @param {Pipeline} pipeline
   * @param {number} timeout
   */
  #find(pipeline, timeout) {
    const identity = `${pipeline.scope.name}\n${pipeline.scope.secret}`;
    const ttl = Math.min(TTL_MAX_MS, Math.max(TTL_MIN_MS, 4 * timeout));
    let session = this.#sessions.get(identity);
    if (!session?.lasts(ttl / 4)) {
      this.#sweep();
      session = new Session(pipeline, ttl, timeout, this.#run);
      this.#sessions.set(identity, session);
    }
    return session;
  }

  /**
   * A session that was requested before its project was created may yet be refused, so later writes must not wait for it.
   * @param {string} name
   */
  dropOpening(name) {
    this.#sessions.forEach(({ id, pipeline }, identity) => id === '' && pipeline.scope.name === name && this.#sessions.delete(identity));
  }

  #sweep() {
    if (now() - this.#sweptAt > TTL_MIN_MS) {
      this.#sweptAt = now();
      this.#sessions.forEach((session, identity) => session.lasts(0) || this.#sessions.delete(identity));
    }
  }

  // A session that cannot be closed quickly expires.
  async close() {
    const open = [...this.#sessions.values()].filter((session) => session.id !== '' && session.lasts(0));
    this.#sessions.forEach((session) => session.cancelAcknowledgement());
    this.#sessions.clear();
    await Promise.allSettled(open.map(({ id, pipeline }) => this.#run(onceCall(['CLOSE', id], CLOSE_MS), pipeline)));
  }
}

module.exports = { Session, Sessions };
