// The option strictOrder: a call of several steps keeps its place among the calls of its kv until it has ended.
//
// Its steps use a second kv without the option, which shares the order of the transport. Nothing reveals whether the
// call's function or source awaits one of the calls behind it, so only their timeouts can end such a cycle.
'use strict';

const check = require('./check.js');
const { errorFor, KvError } = require('./errors.js');
const { whenKnown } = require('./level.js');
const { optionsOf, WRITE } = require('./options.js');
const { now } = require('./runtime.js');
const { waitFor } = require('./update.js');

/** @typedef {import('./index.js').CallOptions} CallOptions */

const UNORDERED_READS = /^(elements|eval_ro|evalsha_ro|memory|object|xinfo|xread)$/i;

/**
 * Resolves if the cluster keeps the order of requests.
 * @param {{ keepsOrder?: boolean, timeout: number }} link remembers the answer
 * @param {(words: string[]) => Promise<unknown>} ask
 */
async function probeOrder(link, ask) {
  try {
    // The calls that wait for the answer must get it before they time out.
    await whenKnown(link, () => ask(['ONCE', 'ORDERED']), undefined, link.timeout / 2);
    link.keepsOrder = true;
  } catch (error) {
    // Releases before level 8 take ORDERED for a session without a command.
    if (error instanceof KvError && (error.code === 'UNSUPPORTED' || error.message.includes('wrong number of arguments'))) {
      throw new KvError('UNSUPPORTED', 'strictOrder needs feature level 8: upgrade all nodes and raise the level');
    }
    throw error;
  }
}

/**
 * Whether the transport lets later writes overtake this read.
 * @param {string[]} words
 */
const isUnorderedRead = (words) => UNORDERED_READS.test(words[0]);

/**
 * Runs an upload that may have to wait. A Node.js stream that fails before anything reads it would end the process, and
 * one that is never read would keep its file open.
 * @param {any} source
 * @param {() => Promise<void>} upload
 */
async function withUnreadSource(source, upload) {
  source.on?.('error', () => {}); // Reading the stream throws the error again.
  try {
    await upload();
  } catch (error) {
    source.destroy?.();
    throw error;
  }
}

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
  const { granted, refusal, end } = reserve();
  try {
    if (granted !== undefined && !(await waitFor({ granted }, { signal, timeout: timeout || defaultTimeout }))) {
      throw strictTimeout();
    }
    if (refusal() !== undefined) {
      throw refusal();
    }
    return await run({ signal, timeout: timeout > 0 ? Math.max(1, Math.ceil(deadline - now())) : undefined });
  } finally {
    end();
  }
}

module.exports = { isUnorderedRead, probeOrder, runInStrictOrder, strictTimeout, withUnreadSource };
