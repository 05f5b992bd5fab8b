// The server cannot add to a BigInt that is stored as a rich value. The client therefore replaces such sums with writes
// of their results, and makes the operation conditional on the versions that it read.
'use strict';

const { errorOf } = require('./errors.js');
const rich = require('./rich.js');
const { now } = require('./runtime.js');

/**
 * @param {string[][]} parts the words of each part of ATOMIC
 * @param {Map<string, [text: string, version: number] | null>} stored the keys that have a sum
 * @returns {string[][]} the same parts in the same positions, followed by the additional checks
 */
function replaceSums(parts, stored) {
  const texts = new Map([...stored].map(([key, entry]) => [key, entry?.[0] ?? null]));
  const replaced = new Set();
  const result = parts.map((part) => {
    const [operation, key, argument, expiry, time] = part;
    const text = texts.get(key) ?? null;
    if (operation === 'DEL' || (expiry === 'PXAT' && Number(time) <= Date.now())) {
      texts.delete(key);
    } else if (operation === 'SET') {
      texts.set(key, argument);
    } else if (operation === 'SUM' && text !== null && rich.isBigInt(text)) {
      const sum = rich.encode(/** @type {bigint} */ (rich.decode(text)) + BigInt(argument), key);
      texts.set(key, sum);
      replaced.add(key);
      return ['SET', key, sum, 'KEEPTTL'];
    }
    return part;
  });
  return [...result, ...[...replaced].map((key) => ['CHECK', key, String(stored.get(key)?.[1] ?? 0)])];
}

/**
 * Runs ATOMIC and returns its reply.
 * @param {(words: string[], options: object) => Promise<any>} ask
 * @param {string[][]} parts
 * @param {number} timeout
 * @param {AbortSignal} [signal]
 */
async function commitWithBigInts(ask, parts, timeout, signal) {
  const deadline = now() + timeout;
  const keys = [...new Set(parts.filter(([operation]) => operation === 'SUM').map(([, key]) => key))];
  const run = (/** @type {string[]} */ words) => ask(words, { signal, timeout: Math.max(1, Math.floor(deadline - now())) });
  try {
    return await run(['ATOMIC', ...parts.flat()]);
  } catch (error) {
    if (keys.length === 0 || /** @type {{ code?: string }} */ (error)?.code !== 'REFUSED') {
      throw error;
    }
  }
  // A write that starts just before the deadline would end with an unknown outcome.
  for (let slowest = 0; deadline - now() > 2 * slowest;) {
    const began = now();
    const stored = await Promise.all(keys.map((key) => run(['GETVER', key])));
    const reply = await run(['ATOMIC', ...replaceSums(parts, new Map(keys.map((key, i) => [key, stored[i]]))).flat()]);
    if (Array.isArray(reply) || reply <= parts.length) {
      return reply;
    }
    slowest = Math.max(slowest, now() - began);
  }
  throw errorOf(10, 'sum() on a BigInt timed out because of concurrent writes to the key');
}

module.exports = { commitWithBigInts };
