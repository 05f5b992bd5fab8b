// Judges the calls of each invocation against what is known about its tenant.
'use strict';

const { isDeepStrictEqual } = require('node:util');
const { OrderModel } = require('./order.js');
const { COUNTERS } = require('./tenant.js');

/** @typedef {import('./tenant.js').Tenant} Tenant */
/** @typedef {{ code: string, message: string, outcome: string }} Failure */
/** @typedef {{ expected?: unknown, key?: string, step?: import('./order.js').Step }} Details */
/** @typedef {{ op: string, beganNs: number, endedNs: number, value?: any, error?: Failure } & Details} Call */

const OUTAGES = ['TIMEOUT', 'UNREACHABLE', 'NO_LEADER', 'NO_SPACE', 'STALE', 'UNKNOWN_OUTCOME'];
const VIOLATIONS_SHOWN = 5; // of each kind

class Checker {
  violations = 0;
  /** @type {Record<string, number>} */
  seen = {};

  /** @param {string} what */
  count(what) {
    this.seen[what] = (this.seen[what] ?? 0) + 1;
  }

  /** @type {(complaint: string, details: string) => void} */
  violate(complaint, details) {
    const [kind] = complaint.toUpperCase().split(',');
    this.violations++;
    this.count(kind);
    if (this.seen[kind] <= VIOLATIONS_SHOWN) {
      console.log(`VIOLATION: ${complaint}: ${details}`.slice(0, 1000));
    }
  }
}

// Created before the invocation is sent, so that it records what was already certain then.
class InvocationCheck {
  #checker;
  #tenant;
  #token;
  #id;
  #period;
  #wasRevoked;
  #floors;
  #cachedBefore; // how many keys of getOrSet() were known to have a value
  /** @type {Set<string>} */
  #cachedHere = new Set();
  #order = new OrderModel();

  /**
   * @param {Checker} checker
   * @param {Tenant} tenant
   * @param {import('./tenant.js').Token | undefined} token
   * @param {number} id
   */
  constructor(checker, tenant, token, id) {
    this.#checker = checker;
    this.#tenant = tenant;
    this.#token = token;
    this.#id = id;
    this.#period = tenant.period;
    this.#wasRevoked = token?.state === 'revoked';
    this.#cachedBefore = tenant.cached.size;
    this.#floors = Object.fromEntries(Object.entries(tenant.counters).map(([op, { highest }]) => [op, highest]));
  }

  /**
   * Returns whether all results were acceptable.
   * @param {Call[]} calls in the order in which they were made
   */
  judge(calls) {
    const before = this.#checker.violations;
    for (const call of calls) {
      this.#account(call);
      const prediction = call.step && this.#order.predict(call.step, call.error);
      const complaint = call.error
        ? this.#judgeError(call.op, call.error)
        : this.#judgeAccess(call.op) ?? this.#judgeValue({ ...call, ...prediction });
      if (complaint !== undefined) {
        this.#checker.violate(complaint, `${this.#tenant.owner} (${this.#tenant.kind}), invocation ${this.#id}: ${JSON.stringify(call)}`);
      }
    }
    return this.#checker.violations === before;
  }

  /** @param {Call} call */
  #account({ op, error }) {
    const tenant = this.#tenant;
    const mayHaveRun = error === undefined || error.outcome === 'unknown';
    if (op in tenant.counters && mayHaveRun) {
      tenant.counters[op].attempts++;
    } else if (op === 'pay' && error) {
      tenant.unpaid.set(this.#id, mayHaveRun);
    } else if (op === 'pay') {
      tenant.payments++;
    }
    if (error === undefined) {
      this.#checker.count(op);
    }
  }

  /** @param {string} state */
  #stayed(state) {
    return this.#period === this.#tenant.period && this.#period.state === state;
  }

  /** @type {(op: string, error: Failure) => string | undefined} */
  #judgeError(op, { code, message }) {
    const { name, owner, kind } = this.#tenant;
    if (message.match(/tenant-\d+(#\d+)?/g)?.some((found) => found !== name && found !== owner)) {
      return 'foreign error';
    }
    const [cause] = Object.entries({
      outage: OUTAGES.includes(code),
      revocation: code === 'AUTH' && this.#token !== undefined && this.#token.state !== 'valid',
      'login limit': code === 'BUSY' && /login/.test(message) && this.#token !== undefined && this.#token.state !== 'valid',
      suspension: code === 'PERMISSION' && !this.#stayed('active'),
      quota: code === 'QUOTA' && kind === 'quota',
      rate: code === 'BUSY' && kind === 'rate',
      cost: kind === 'costly' && (code === 'BUSY' || op === 'spin'),
      contention: code === 'LOCKED' && op === 'lock',
      script: op === 'raise' && message.includes(owner),
    }).find(([, applies]) => applies) ?? [];
    if (cause === undefined) {
      return `${code} without a cause in this project`;
    }
    this.#checker.count(`${cause} error`);
    return undefined;
  }

  /** @param {string} op */
  #judgeAccess(op) {
    // A watch follows a replica, which may not have applied the change yet.
    const isForbidden = op !== 'watch' && op !== 'events' && (this.#wasRevoked || this.#stayed('suspended'));
    return isForbidden ? 'success despite a revocation or suspension' : undefined;
  }

  /** @param {Call} call */
  #judgeValue(call) {
    const { op, value } = call;
    const isExpected = !('expected' in call) || isDeepStrictEqual(value, call.expected);
    const { owner, counters } = this.#tenant;
    const isOwn = (/** @type {string} */ key) => key === 'owner' || key === 'value' || key.startsWith(`${owner}:`);
    switch (op) {
      case 'get':
        return value === owner ? undefined : 'foreign value';
      case 'keys':
      case 'events':
        return value.every(isOwn) ? undefined : `foreign ${op}, ${value.filter((/** @type {string} */ key) => !isOwn(key))}`;
      case 'incr':
      case 'update':
      case 'limit':
      case 'locked': {
        if (op === 'locked' && value === undefined) {
          return undefined;
        }
        const counter = counters[op];
        const isNew = value > this.#floors[op] && !counter.results.has(value);
        counter.results.add(value);
        counter.highest = Math.max(counter.highest, value);
        return isNew ? undefined : 'lost increment';
      }
      case 'unawaited':
        this.#checker.count('expected' in call ? 'order checked' : 'order not checked');
        return isExpected ? undefined : `unawaited calls out of order, expected ${JSON.stringify(call.expected)}`;
      case 'getOrSet':
      case 'cached':
        return this.#judgeCached(call);
      case 'totals':
        return this.#judgeTotals(value.map(Number));
      case 'raise':
      case 'spin':
        return 'success of a script that must fail';
      default:
        return isExpected ? undefined : `wrong result of ${op}`;
    }
  }

  /**
   * The key is never deleted, so a successful getOrSet() returns the stored value, even if its loader has lost the lease.
   * @param {Call} call has no value if the loader failed, or if the key was missing
   */
  #judgeCached({ key = '', value }) {
    const { owner, cached } = this.#tenant;
    if (value === undefined) {
      const wasStored = this.#cachedHere.has(key) || (cached.get(key)?.position ?? Infinity) < this.#cachedBefore;
      return wasStored ? 'a cached value is missing' : undefined;
    }
    if (!String(value).startsWith(`${owner}:`)) {
      return 'foreign value';
    }
    const first = cached.get(key) ?? { value, position: cached.size };
    cached.set(key, first);
    this.#cachedHere.add(key);
    return value === first.value ? undefined : `a cached value was replaced, expected ${first.value}`;
  }

  /** @param {number[]} totals read after all other invocations have ended */
  #judgeTotals(totals) {
    const [paid, ...receipts] = totals.slice(COUNTERS.length);
    const { counters, payments, unpaid } = this.#tenant;
    for (const [i, op] of COUNTERS.entries()) {
      const { highest, attempts } = counters[op];
      if (!(totals[i] >= highest && totals[i] <= attempts)) {
        return `wrong counter, expected ${op} from ${highest} to ${attempts}`;
      }
    }
    if ([...unpaid.values()].some((mayHaveRun, i) => receipts[i] > Number(mayHaveRun))) {
      return 'a payment was applied twice, or although it was refused';
    }
    const expected = receipts.reduce((sum, receipt) => sum + receipt, payments);
    return paid === expected ? undefined : `wrong counter, expected ${expected} payments`;
  }
}

module.exports = { Checker, InvocationCheck };
