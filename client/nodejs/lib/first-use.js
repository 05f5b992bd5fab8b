// Creates a project when a request over HTTP finds it missing, so that the request can be sent again. The addon leaves
// this to the C library.
'use strict';

const { KvError } = require('./errors.js');
const { clearTimeout, now, setTimeout } = require('./runtime.js');

const REPLICA_PAUSE_MS = 50;

const timedOut = () => new KvError('TIMEOUT', 'timed out waiting for the project to be created (create: true); try again', true);

class FirstUse {
  #create;
  #mayLag;
  /** @type {{ done: Promise<unknown>, deadline: number } | undefined} */
  #creation;

  /**
   * @param {(timeout: number) => Promise<unknown>} create
   * @param {boolean} mayLag whether reads can reach a replica that has not applied the creation yet
   */
  constructor(create, mayLag) {
    this.#create = create;
    this.#mayLag = mayLag;
  }

  /**
   * Returns the error handler of one request. The handler resolves to the remaining timeout if the request should be
   * sent again, and otherwise rejects with the request's final error.
   * @param {number} timeout
   * @returns {(error: KvError) => Promise<number>}
   */
  begin(timeout) {
    const deadline = now() + timeout;
    let isCreated = false;
    return async (error) => {
      if (error.code !== 'AUTH' || error.reason !== 'no_project' || (isCreated && !this.#mayLag)) {
        throw error;
      }
      if (isCreated) {
        await new Promise((resolve) => setTimeout(resolve, REPLICA_PAUSE_MS));
      }
      while (!isCreated && now() < deadline) {
        isCreated = await this.#awaitCreation(deadline);
      }
      const left = Math.floor(deadline - now());
      if (left <= 0) {
        throw timedOut();
      }
      return left;
    };
  }

  /**
   * Concurrent requests share one creation. Resolves to false if its deadline or the request's passes first.
   * @param {number} deadline
   * @returns {Promise<boolean>}
   */
  #awaitCreation(deadline) {
    const left = Math.max(1, deadline - now());
    const creation = (this.#creation ??= {
      deadline,
      done: this.#create(left).finally(() => {
        this.#creation = undefined;
      }),
    });
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => resolve(false), left);
      creation.done.finally(() => clearTimeout(timer)).then(() => resolve(true), (error) => {
        // Only the creation can have an unknown outcome. The request itself has not run.
        if (error.outcome === 'unknown' || (error.retryable && creation.deadline < deadline)) {
          resolve(false);
        } else {
          reject(error);
        }
      });
    });
  }
}

module.exports = { FirstUse };
