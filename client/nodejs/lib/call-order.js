// The order of a handle's calls: a graph in which each pending call waits for the earlier calls that it must not
// overtake. footprint.js says what a call touches. This module does no I/O.
//
// A call that cannot be merged with its neighbors costs the calls behind it a round trip. To bound that cost, such a
// call becomes loose if enough others precede it: it still waits, but only clear() waits for it.
'use strict';

// Beyond this many pending keys or prefixes, a prefix is treated like the empty one, so adding a call stays cheap.
const COMPARISONS_MAX = 256;
const DEPTH_MAX = 3;

/** @typedef {import('./footprint.js').Footprint} Footprint */

/** @type {Step[]} */
const NOBODY = [];

class Step {
  waits = 0; // how many unfinished steps precede this one
  followers = NOBODY;
  depth = 0; // the most unmergeable calls on a path that ends with this step
  isLoose = false;
  isDone = false;

  /** @param {Step | undefined} earlier */
  waitFor(earlier) {
    if (earlier === undefined || earlier.isDone) {
      return;
    }
    this.depth = Math.max(this.depth, earlier.depth);
    if (earlier.followers === NOBODY) {
      earlier.followers = [this]; // An empty array would grow by much more than most steps need.
      this.waits++;
    } else if (earlier.followers.at(-1) !== this) {
      earlier.followers.push(this);
      this.waits++;
    }
  }
}

// Stands for calls that do not wait for each other, so that a later call needs one edge instead of one for each.
class Cohort extends Step {
  /**
   * @param {Map<string, Cohort> | undefined} table where the cohort is listed
   * @param {string} name
   */
  constructor(table, name) {
    super();
    this.table = table;
    this.name = name;
  }
}

/**
 * A cohort that has followers takes no further members, because they could keep those followers waiting forever.
 * @param {Step} member
 * @param {Cohort | undefined} latest
 * @param {Map<string, Cohort>} [table]
 * @param {string} [name]
 */
function join(member, latest, table, name = '') {
  let cohort = latest;
  if (cohort === undefined || cohort.isDone || cohort.followers.length > 0) {
    cohort = new Cohort(table, name);
    cohort.waitFor(latest);
    table?.set(name, cohort);
  }
  cohort.waitFor(member);
  return cohort;
}

class CallOrder {
  /** @type {Map<string, Step>} */
  #lastByKey = new Map();
  /** @type {Map<string, Cohort>} */
  #sharers = new Map(); // by key: the calls since the last one in #lastByKey
  /** @type {Map<string, Cohort>} */
  #scans = new Map(); // by prefix
  /** @type {Step | undefined} */
  #barrier; // the last call that may write any key
  /** @type {Cohort | undefined} */
  #all; // every call except scans, stale reads and loose calls
  /** @type {Cohort | undefined} */
  #loose;

  /**
   * @param {Step} step
   * @param {Footprint} footprint
   * @param {boolean} isStale whether the call is an eventual read. Waiting would not make it see earlier writes.
   * @param {boolean} mayLoosen
   */
  add(step, footprint, isStale, mayLoosen) {
    const { keys, prefix, writes } = footprint;
    if (!writes && prefix === undefined && keys.length === 0) {
      return;
    }
    if (!isStale) {
      this.#wait(step, footprint);
      step.isLoose = mayLoosen && step.depth >= DEPTH_MAX;
      step.depth += Number(mayLoosen);
    }
    if (step.isLoose) {
      this.#loose = join(step, this.#loose);
    } else if (prefix !== undefined && !writes) {
      const name = this.#scans.size < COMPARISONS_MAX || this.#scans.has(prefix) ? prefix : '';
      join(step, this.#scans.get(name), this.#scans, name);
    } else if (isStale) {
      keys.forEach((key) => join(step, this.#sharers.get(key), this.#sharers, key));
    } else {
      if (prefix === undefined) {
        this.#holdKeys(step, footprint);
      } else {
        step.waitFor(mayLoosen ? undefined : this.#loose);
        this.#holdAll(step);
      }
      this.#all = join(step, this.#all);
    }
  }

  /**
   * @param {Step} step
   * @param {Footprint} footprint
   */
  #wait(step, footprint) {
    const { prefix, writes } = footprint;
    if (prefix === undefined) {
      this.#waitForKeys(step, footprint);
    } else if (writes || prefix === '' || this.#lastByKey.size + this.#sharers.size > COMPARISONS_MAX) {
      step.waitFor(this.#all);
    } else {
      step.waitFor(this.#barrier);
      for (const table of [this.#lastByKey, this.#sharers]) {
        table.forEach((earlier, key) => step.waitFor(key.startsWith(prefix) ? earlier : undefined));
      }
    }
  }

  /**
   * @param {Step} step
   * @param {Footprint} footprint
   */
  #waitForKeys(step, { keys, sharedKeys, writes }) {
    for (const key of keys) {
      step.waitFor(this.#lastByKey.get(key) ?? this.#barrier);
      if (this.#sharers.size > 0) {
        step.waitFor(this.#sharers.get(key));
      }
    }
    for (const key of sharedKeys) {
      step.waitFor(this.#lastByKey.get(key) ?? this.#barrier);
    }
    if (writes && this.#scans.size > 0) {
      for (const [prefix, scans] of this.#scans) {
        const matches = (/** @type {string} */ key) => key.startsWith(prefix);
        step.waitFor(keys.some(matches) || sharedKeys.some(matches) ? scans : undefined);
      }
    }
  }

  /**
   * @param {Step} step
   * @param {Footprint} footprint
   */
  #holdKeys(step, { keys, sharedKeys }) {
    for (const key of keys) {
      this.#lastByKey.set(key, step);
      if (this.#sharers.size > 0) {
        this.#sharers.delete(key);
      }
    }
    for (const key of sharedKeys) {
      join(step, this.#sharers.get(key), this.#sharers, key);
    }
  }

  /** @param {Step} step */
  #holdAll(step) {
    for (const table of [this.#sharers, this.#scans]) {
      table.forEach((cohort) => step.waitFor(cohort));
      table.clear();
    }
    this.#lastByKey.clear();
    this.#barrier = step;
  }

  /**
   * Removes a call that has ended. Unless it is a scan or loose, its predecessors must have been removed.
   * @param {Step} step
   * @param {Footprint} footprint
   * @param {Step[]} ready receives the calls that no longer wait
   */
  remove(step, { keys }, ready) {
    for (const key of keys) {
      if (this.#lastByKey.get(key) === step) {
        this.#lastByKey.delete(key);
      }
    }
    this.#barrier = this.#barrier === step ? undefined : this.#barrier;
    const ended = [step];
    for (let done = ended.pop(); done !== undefined; done = ended.pop()) {
      done.isDone = true;
      if (done instanceof Cohort && done.table?.get(done.name) === done) {
        done.table.delete(done.name);
      }
      for (const follower of done.followers) {
        if (--follower.waits === 0) {
          (follower instanceof Cohort ? ended : ready).push(follower);
        }
      }
      done.followers = NOBODY;
    }
  }
}

module.exports = { CallOrder, Step };
