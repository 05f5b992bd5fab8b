// What the workload knows about one generation of a project.
'use strict';

/** @typedef {'ordinary' | 'quota' | 'rate' | 'connections' | 'costly'} Kind */
/** @typedef {{ id: string, token: string, state: 'valid' | 'unknown' | 'revoked' }} Token */

const COUNTERS = ['incr', 'update', 'limit', 'locked'];

class Counter {
  attempts = 0; // that succeeded, or whose outcome is unknown
  highest = 0;
  /** @type {Set<number>} */
  results = new Set();
}

class Tenant {
  /** @type {Token[]} */
  tokens = []; // the newest comes first
  /** @type {{ state: 'active' | 'unknown' | 'suspended' }} */
  period = { state: 'active' }; // replaced at each change, so that an invocation can tell whether it overlapped one
  isChanging = false; // stays set after an unknown outcome, because that change may take effect at any later time
  /** @type {Record<string, Counter>} */
  counters = Object.fromEntries(COUNTERS.map((name) => [name, new Counter()]));
  /** @type {Map<string, { value: string, position: number }>} */
  cached = new Map(); // the first value that was seen in each key of getOrSet(), and how many keys had one before
  payments = 0;
  /** @type {Map<number, boolean>} */
  unpaid = new Map(); // whether each failed payment may have been applied

  /**
   * @param {number} index
   * @param {Kind} kind
   */
  constructor(index, kind, generation = 1) {
    this.index = index;
    this.kind = kind;
    this.generation = generation;
    this.name = `tenant-${index}`;
    this.owner = `${this.name}#${generation}`;
    // The platform's credential would reach the next owner of a name, so these projects are never deleted.
    this.usesCredential = index % 5 === 0 || (index >= 10 && index % 2 === 0);
  }
}

module.exports = { COUNTERS, Tenant };
