// What a cluster learns later than others: commands of feature level 3, which a new cluster has after two seconds, and
// one with nodes of an earlier release not at all.
'use strict';

const { KvError } = require('./errors.js');
const { now, setTimeout } = require('./runtime.js');

const WAIT_MS = 5000;
const PAUSE_MS = 50;

/** @type {WeakMap<object, number>} since when the cluster behind a connection has refused them */
const refusedSince = new WeakMap();

/**
 * Carries out a call that needs such commands, and waits for a new cluster to know them. Later calls do not wait in vain
 * again.
 * @template Result
 * @param {object} connection
 * @param {() => Promise<Result>} ask
 * @param {string} [unknown] another reason code with which older releases reject the call
 * @param {number} [maxWaitMs]
 * @returns {Promise<Result>}
 */
async function whenKnown(connection, ask, unknown = 'unknown_command', maxWaitMs = WAIT_MS) {
  for (;;) {
    try {
      return await ask();
    } catch (error) {
      const isUnknown = error instanceof KvError && (error.reason === 'unknown_command' || error.reason === unknown);
      const isEarly = error instanceof KvError && error.reason === 'level_required';
      if (!isUnknown && !isEarly) {
        throw error;
      }
      const since = refusedSince.get(connection) ?? now();
      refusedSince.set(connection, since);
      if (isUnknown || now() - since > Math.min(WAIT_MS, maxWaitMs)) {
        const text = `the cluster does not support this call yet: upgrade all its nodes (${error.message})`;
        throw Object.assign(new KvError('UNSUPPORTED', text), { cause: error });
      }
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
  }
}

module.exports = { whenKnown };
