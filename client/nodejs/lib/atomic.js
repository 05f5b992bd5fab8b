// Checks, reads and writes of several keys: all of them happen, or none.
'use strict';

const { commitWithBigInts } = require('./atomic-bigint.js');
const check = require('./check.js');
const { holderOf } = require('./lock.js');
const { CALL, optionsOf } = require('./options.js');
const { ADD, addCommand, keyOfQueue } = require('./queue-input.js');
const { Job } = require('./queue-job.js');
const { declareMethods, INDEXED, resolves, returns } = require('./signatures.js');

const PARTS_MAX = 1000;
const SET = ['expiresAt', 'keepTtl'];

/** @typedef {import('./index.js').CommitResult} CommitResult */
/** @typedef {import('./index.js').CallOptions} CallOptions */
/** @typedef {(ask: Link['ask'], options: CallOptions | undefined) => Promise<any>} Commit */

/**
 * What it needs of a kv.
 * @typedef {object} Link
 * @property {(words: string[], options: object | undefined) => Promise<any>} ask
 * @property {(value: unknown, key: string) => string} encode
 * @property {(text: string, key: string) => unknown} decode
 * @property {boolean} isRich
 * @property {number} timeout the default of calls
 * @property {import('./signatures.js').TrackCall} [trackCall]
 * @property {(words: string[], options: CallOptions | undefined, commit: Commit) => Promise<any>} [inStrictOrder]
 */

/** @typedef {{ key: string, kind: 'check' | 'read' | 'write', words: string[], lease?: import('./queue-job.js').Lease }} Part */

class Atomic {
  static {
    declareMethods(this, {
      check: returns('key, version?'),
      get: returns('key', INDEXED),
      set: returns('key, value, ttl?, options?'),
      sum: returns('key, by'),
      delete: returns('key', INDEXED),
      expire: returns('key, ttl'),
      persist: returns('key', INDEXED),
      enqueue: returns('queue, data, options?'),
      ack: returns('job', INDEXED),
      commit: resolves('options?'),
    }, (operation) => operation.#link);
  }

  #link;
  /** @type {Part[]} */
  #parts = [];

  /** @param {Link} link */
  constructor(link) {
    this.#link = link;
  }

  /**
   * @param {Part['kind']} kind
   * @param {string} word
   * @param {string} key
   * @param {string[]} more
   */
  #add(kind, word, key, ...more) {
    check.key(key);
    if (this.#parts.length === PARTS_MAX) {
      throw new RangeError(`an atomic operation can have at most ${PARTS_MAX} parts`);
    }
    this.#parts.push({ key, kind, words: [word, key, ...more] });
    return this;
  }

  /**
   * Holds while the key has this version, 0: while it is missing; or while a lock is held.
   * @param {string | object} key
   * @param {number} [version]
   */
  check(key, version) {
    if (typeof key === 'object' && key !== null) {
      const { name, text } = holderOf(key);
      if (version !== undefined && version !== null) {
        throw new TypeError('check() takes a key and its version, or a lock without a version');
      }
      return this.#add('check', 'EQUAL', name, text);
    }
    return this.#add('check', 'CHECK', check.key(key), String(check.version(version)));
  }

  /** @param {string} key */
  get(key) {
    return this.#add('read', 'GET', key);
  }

  /**
   * @param {string} key
   * @param {unknown} value
   * @param {number | null} [ttl]
   * @param {{ expiresAt?: Date | number | null, keepTtl?: boolean }} [options]
   */
  set(key, value, ttl, options) {
    check.key(key);
    const { expiresAt = null, keepTtl = false } = optionsOf(options, SET) ?? {};
    const ttlMs = check.ttl(ttl);
    const lives = [
      ...(ttlMs > 0 ? [['PX', String(ttlMs)]] : []),
      ...(expiresAt === null ? [] : [['PXAT', String(check.time(expiresAt))]]),
      ...(keepTtl ? [['KEEPTTL']] : []),
    ];
    if (lives.length > 1) {
      throw new TypeError('a ttl, keepTtl and expiresAt are mutually exclusive');
    }
    return this.#add('write', 'SET', key, this.#link.encode(value, key), ...lives.flat());
  }

  /**
   * Adds to a number, 0 when the key is missing.
   * @param {string} key
   * @param {number | bigint} by
   */
  sum(key, by) {
    return this.#add('write', 'SUM', key, String(check.addend(by)));
  }

  /** @param {string} key */
  delete(key) {
    return this.#add('write', 'DEL', key);
  }

  /**
   * @param {string} key
   * @param {number} ttl
   */
  expire(key, ttl) {
    return this.#add('write', 'EXPIRE', key, 'PX', String(check.life(ttl)));
  }

  /** @param {string} key */
  persist(key) {
    return this.#add('write', 'PERSIST', key);
  }

  /**
   * @param {string} queue
   * @param {unknown} data
   * @param {import('./index.js').JobOptions} [options]
   */
  enqueue(queue, data, options) {
    const key = keyOfQueue(queue);
    return this.#add('write', 'QADD', key, ...addCommand(key, this.#link.encode(data, key), optionsOf(options, ADD) ?? {}).slice(2));
  }

  /**
   * Acknowledges a job. This fails like a check if its lease was lost.
   * @param {unknown} job
   */
  ack(job) {
    const lease = Job.leaseOf(job);
    if (!this.#parts.some((part) => part.lease === lease)) {
      this.#add('write', 'QACK', lease.claim.key, lease.id, lease.claim.receipt);
      this.#parts[this.#parts.length - 1].lease = lease;
    }
    return this;
  }

  /**
   * @param {{ timeout?: number, signal?: AbortSignal }} [options]
   * @returns {Promise<CommitResult>}
   */
  async commit(options) {
    const given = optionsOf(options, CALL) ?? undefined;
    check.timeout(given?.timeout);
    check.signal(given?.signal);
    /** @type {Map<string, any>} */
    const versions = new Map();
    /** @type {Map<string, any>} */
    const entries = new Map();
    const answer = this.#parts.length === 0 ? [] : await this.#settleJobs(this.#send(given));
    if (!Array.isArray(answer)) {
      return { ok: false, failed: this.#parts[answer - 1].key, versions, entries };
    }
    this.#parts.filter(({ kind }) => kind !== 'check').forEach(({ key, kind }, i) => {
      if (kind === 'write') {
        versions.set(key, answer[i]);
      } else {
        const [text, version] = answer[i] ?? [];
        entries.set(key, answer[i] === null ? null : { value: this.#decode(text, key), version });
      }
    });
    return { ok: true, versions, entries };
  }

  /** @param {Promise<any>} reply */
  async #settleJobs(reply) {
    const settled = this.#parts.flatMap(({ lease }, i) =>
      lease?.settle(reply.then((answer) => (Array.isArray(answer) ? 1 : answer === i + 1 ? 0 : undefined))) ?? []);
    return (await Promise.all([reply, ...settled]))[0];
  }

  /** @param {{ timeout?: number, signal?: AbortSignal }} [options] */
  #send(options) {
    const { ask, inStrictOrder, isRich, timeout } = this.#link;
    const parts = this.#parts.map(({ words }) => words);
    if (!isRich) {
      return ask(['ATOMIC', ...parts.flat()], options);
    }
    /** @type {Commit} */
    const commit = (send, limits) => commitWithBigInts(send, parts, check.timeout(limits?.timeout) || timeout, limits?.signal);
    return inStrictOrder !== undefined && parts.some(([operation]) => operation === 'SUM')
      ? inStrictOrder(['ATOMIC', ...parts.flat()], options, commit)
      : commit(ask, options);
  }

  /**
   * What cannot be decoded was read by a step that has happened, with all that it wrote.
   * @param {string} text
   * @param {string} key
   */
  #decode(text, key) {
    try {
      return this.#link.decode(text, key);
    } catch (error) {
      const hasWritten = this.#parts.some(({ kind }) => kind === 'write');
      throw hasWritten ? Object.assign(/** @type {Error} */ (error), { outcome: 'unknown' }) : error;
    }
  }
}

module.exports = { Atomic };
