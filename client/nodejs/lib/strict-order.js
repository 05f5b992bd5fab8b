// The option strictOrder: a call of several steps keeps its place among the calls of its kv until it has ended.
//
// Its steps use a second kv without the option, which shares the order of the transport. Nothing reveals whether the
// call's function or source awaits one of the calls behind it, so only their timeouts can end such a cycle.
'use strict';

const check = require('./check.js');
const { errorFor } = require('./errors.js');
const { optionsOf, WRITE } = require('./options.js');
const { now } = require('./runtime.js');
const { waitFor } = require('./update.js');

/** @typedef {import('./index.js').CallOptions} CallOptions */

const strictTimeout = () => errorFor('TIMEOUT', 'an earlier call on the same key had not ended by the deadline; ' +
  'with strictOrder, the function or stream source of a call must not await a later call on its key');

/**
 * Runs a call when the earlier calls on its keys allow it, and delays the later ones until it has ended.
 * @template Result
 * @param {() => import('./update-order.js').Reservation} reserve
 * @param {CallOptions | undefined} options
 * @param {number} defaultTimeout
 * @param {(options: CallOptions) => Promise<Result>} run
 * @returns {Promise<Result>}
 */
async function runInStrictOrder(reserve, options, defaultTimeout, run) {
  const given = optionsOf(options, WRITE);
  const timeout = check.timeout(given?.timeout);
  const signal = check.signal(given?.signal);
  const deadline = now() + timeout;
  const { granted, end } = reserve();
  try {
    if (granted !== undefined && !(await waitFor({ granted }, { signal, timeout: timeout || defaultTimeout }))) {
      throw strictTimeout();
    }
    return await run({ signal, timeout: timeout > 0 ? Math.max(1, Math.ceil(deadline - now())) : undefined });
  } finally {
    end();
  }
}

module.exports = { runInStrictOrder, strictTimeout };
