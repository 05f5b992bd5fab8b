// The jobs of a queue in the in-memory kv, in the order and with the sizes of node/machine/types/queue_jobs.c.
'use strict';

const OVERHEAD = 90; // bytes per job
const [WAITING, LEASED, DEAD] = [0, 1, 2];

/** @typedef {{ section: number, time: number, sequence: number }} Position */
/**
 * Jobs are immutable. The ID has one character per byte.
 * @typedef {Position & { id: string, payload: Buffer, attempt: number, attempts: number, backoff: number,
 *   created: number, receipt: bigint, error: Buffer }} Job
 */

/** @param {Job} job */
const sizeOf = ({ id, payload, error }) => OVERHEAD + 3 * id.length + payload.length + error.length;

class Jobs {
  /** @type {Map<string, Job>} */
  byId = new Map();
  /** @type {Job[]} */
  sorted = [];
  bytes = 0;
  /** @type {(() => void)[]} */
  undo = []; // of the current command, oldest first

  /**
   * Returns the number of jobs before a position.
   * @type {(section: number, time?: number, sequence?: number) => number}
   */
  rank(section, time = 0, sequence = 0) {
    let [low, high] = [0, this.sorted.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      const job = this.sorted[middle];
      [low, high] = (job.section - section || job.time - time || job.sequence - sequence) < 0 ? [middle + 1, high] : [low, middle];
    }
    return low;
  }

  // Returns the job that is due first.
  next() {
    const firsts = [LEASED, WAITING].map((section) => this.sorted[this.rank(section)]);
    return firsts.filter((job) => job !== undefined && job.section !== DEAD).sort((a, b) => a.time - b.time).at(0);
  }

  /** @param {Job} job */
  #insert(job) {
    this.sorted.splice(this.rank(job.section, job.time, job.sequence), 0, job);
    this.byId.set(job.id, job);
    this.bytes += sizeOf(job);
  }

  /** @param {Job} job */
  #delete(job) {
    this.sorted.splice(this.rank(job.section, job.time, job.sequence), 1);
    this.byId.delete(job.id);
    this.bytes -= sizeOf(job);
  }

  /** @param {string} id */
  remove(id) {
    const job = this.byId.get(id);
    if (job !== undefined) {
      this.#delete(job);
      this.undo.push(() => this.#insert(job));
    }
    return job !== undefined;
  }

  /**
   * Adds or replaces a job, after the others with the same time.
   * @param {Omit<Job, 'sequence'>} fields
   */
  put(fields) {
    this.remove(fields.id);
    const last = this.sorted[this.rank(fields.section, fields.time + 1) - 1];
    const job = { ...fields, sequence: last?.section === fields.section && last.time === fields.time ? last.sequence + 1 : 0 };
    this.#insert(job);
    this.undo.push(() => this.#delete(job));
    return job;
  }

  clone() {
    return Object.assign(new Jobs(), { byId: new Map(this.byId), sorted: [...this.sorted], bytes: this.bytes });
  }
}

/**
 * Reverts the changes that `run` has recorded in its argument if it throws.
 * @template Result
 * @param {(undo: (() => void)[]) => Result} run
 */
function allOrNothing(run) {
  /** @type {(() => void)[]} */
  const undo = [];
  try {
    return run(undo);
  } catch (error) {
    undo.reverse().forEach((step) => step());
    throw error;
  }
}

module.exports = { allOrNothing, DEAD, Jobs, LEASED, WAITING };
