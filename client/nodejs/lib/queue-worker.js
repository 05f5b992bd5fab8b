// The loop behind queue.process(). It claims as many jobs as it has free slots. A slot is free as soon as its handler
// ends, so the acknowledgements and the next claim share a round trip.
'use strict';

const { Job } = require('./queue-job.js');
const { AbortController } = require('./runtime.js');

const ERROR_PAUSE_MS = 500;

/**
 * @typedef {object} Settings
 * @property {string} name
 * @property {(job: Job) => unknown} handler
 * @property {number} concurrency
 * @property {(error: any) => void} [onError]
 * @property {(count: number) => Promise<Job[]>} claim
 * @property {(signal: AbortSignal) => import('./queue-waiter.js').DueWaiter} makeWaiter
 */

class Worker {
  #settings;
  #stop = new AbortController();
  #running = 0;
  #unsettled = 0;
  #onProgress = () => {};
  #lastCode = '';
  #done;

  /** @param {Settings} settings */
  constructor(settings) {
    this.#settings = settings;
    this.#done = this.#run();
  }

  async #run() {
    const { signal } = this.#stop;
    const waiter = this.#settings.makeWaiter(signal);
    while (!signal.aborted) {
      try {
        await this.#step(waiter);
        this.#lastCode = '';
      } catch (error) {
        if (signal.aborted || /** @type {{ code?: string }} */ (error).code === 'CLOSED') {
          break;
        }
        this.#report(error);
        await waiter.sleep(ERROR_PAUSE_MS);
      }
    }
    waiter.close();
    while (this.#unsettled > 0) {
      await this.#progress();
    }
  }

  /** @param {import('./queue-waiter.js').DueWaiter} waiter */
  async #step(waiter) {
    const { concurrency, claim } = this.#settings;
    const free = Math.min(concurrency - this.#running, 2 * concurrency - this.#unsettled);
    if (free === 0) {
      await this.#progress();
      return;
    }
    // The claim is not abortable: jobs that arrive after close() still run, because their attempt has been counted.
    const jobs = await claim(free);
    jobs.forEach((job) => void this.#process(job));
    if (jobs.length === 0) {
      await waiter.untilDue();
    }
  }

  #progress() {
    return new Promise((resolve) => {
      this.#onProgress = () => resolve(undefined);
    });
  }

  /** @param {Job} job */
  async #process(job) {
    const { handler } = this.#settings;
    const lease = Job.leaseOf(job);
    let failure;
    this.#running++;
    this.#unsettled++;
    lease.keepRenewing();
    try {
      await handler(job);
    } catch (error) {
      failure = { error };
    }
    this.#running--;
    this.#onProgress();
    // A handler may have returned early because its signal aborted, so that must not acknowledge the job.
    if (!lease.isOver) {
      await (failure ? job.retry(failure) : job.ack()).catch((error) => this.#report(error));
      lease.end();
    }
    this.#unsettled--;
    this.#onProgress();
  }

  /** @param {any} error */
  #report(error) {
    const { name, onError } = this.#settings;
    if (onError !== undefined) {
      void Promise.resolve(error).then(onError); // An exception in it must not end the loop.
    } else if (error.code !== this.#lastCode) {
      console.warn(`invoke-kv: a request of the worker of queue ${JSON.stringify(name)} failed: ${error.message}`);
    }
    this.#lastCode = error.code;
  }

  close() {
    this.#stop.abort();
    return this.#done;
  }

  [Symbol.asyncDispose ?? Symbol.for('Symbol.asyncDispose')]() {
    return this.close();
  }
}

module.exports = { Worker };
