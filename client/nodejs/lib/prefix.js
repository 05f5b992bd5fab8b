// kv.count() and kv.deletePrefix(), which visit the keys with a prefix one page at a time.
//
// They use BROWSE because, unlike SCAN, it returns a key that exists throughout exactly once, even across a failover.
'use strict';

const { toText } = require('./bytes.js');
const { KvError } = require('./errors.js');
const { isHidden } = require('./internal-keys.js');

const PAGE = 1000;

/** @typedef {(words: (string | Uint8Array)[]) => Promise<any>} Ask runs a command whose reply has bytes for strings */

/**
 * Passes each page of keys to `visit`. The keys are bytes, because other clients can write keys that are not UTF-8.
 * @param {Ask} browse
 * @param {string} prefix
 * @param {(keys: Uint8Array[]) => unknown} visit
 */
async function forEachPage(browse, prefix, visit) {
  /** @type {Uint8Array | string | null} */
  let from = '';
  let size = PAGE;
  while (from !== null) {
    try {
      /** @type {import('./ordered.js').Answer} */
      const [next, entries] = await browse(['BROWSE', prefix, 'FROM', from, 'COUNT', String(size)]);
      await visit(entries.map(([key]) => key).filter((key) => key[0] !== 0 || !isHidden(toText(key), prefix)));
      from = next;
    } catch (error) {
      // A sandbox's message limit, or a node's max_value, can be too small for a page of long keys.
      if (!(error instanceof KvError) || error.code !== 'TOO_BIG' || size === 1) {
        throw error;
      }
      size >>= 1;
    }
  }
}

/** @type {(browse: Ask, prefix: string) => Promise<number>} */
async function countPrefix(browse, prefix) {
  let count = 0;
  await forEachPage(browse, prefix, (keys) => (count += keys.length));
  return count;
}

/**
 * Resolves to the number of deleted keys.
 * @param {Ask} browse must read at the leader, because a replica may lack some of the keys
 * @param {Ask} write
 * @param {string} prefix
 */
async function deletePrefix(browse, write, prefix) {
  let count = 0;
  try {
    await forEachPage(browse, prefix, async (keys) => {
      count += keys.length === 0 ? 0 : await write(['DEL', ...keys]);
    });
  } catch (error) {
    if (count === 0 || !(error instanceof KvError)) {
      throw error;
    }
    // The outcome 'not-done' would promise that the call had no effect.
    const message = `${error.message} (deletePrefix() had already deleted ${count} keys)`;
    throw Object.assign(new KvError(error.code, message, error.retryable), { cause: error, outcome: 'unknown', reason: error.reason });
  }
  return count;
}

module.exports = { countPrefix, deletePrefix };
