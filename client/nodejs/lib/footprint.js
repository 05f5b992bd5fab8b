// Determines which keys a request touches, and whether it can share a transaction with other requests. A command whose
// keys are not known is assumed to touch every key.
'use strict';

const { byteLength, toText } = require('./bytes.js');
const POSITIONS = require('./command-keys.js');
const { fullNameOf, kindOf } = require('./command-link.js');
const TABLE = require('./command-table.js');
const { KEY_MAX, Op } = require('./protocol.js');

/** @typedef {string | Uint8Array} Word */

/**
 * @typedef {object} Footprint
 * @property {string[]} keys
 * @property {string[]} sharedKeys keys on which the request need not keep its order with others that only share them
 * @property {string | undefined} prefix if present, the request may also touch any key that has it
 * @property {boolean} writes
 * @property {boolean} canMerge whether the request has the same effect and reply inside a transaction
 * @property {boolean} returnsVersion A transaction has one version, so such a request cannot be merged with a write.
 * @property {boolean} returnsData whether the reply may be large
 * @property {boolean} isRepeatable whether it is a read that always gives the same reply for the same data
 * @property {boolean} clears whether it deletes all keys
 */

/** @type {string[]} */
const NONE = [];
const NAME_MAX = 8; // of the keywords in this file
// V8 hashes a very long string by its length alone, so a Map of such keys takes quadratic time. Keys that begin alike
// count as one key, which only orders more than is necessary.
const ORDERED_LENGTH = 512;
const KEYLESS = new Set(['echo', 'ping', 'time']);
const CLEARING = new Set(['flushall', 'flushdb']);
const REPEATABLE = new Set([
  'bitcount', 'bitpos', 'exists', 'get', 'getbit', 'getrange', 'getver', 'hexists', 'hget', 'hgetall', 'hkeys', 'hlen',
  'hmget', 'hvals', 'lindex', 'llen', 'lrange', 'mget', 'pttl', 'scard', 'sismember', 'smembers', 'strlen', 'ttl', 'type',
  'xlen', 'xrange', 'zcard', 'zcount', 'zrange', 'zrank', 'zscore',
]);
const ATOMIC_PARTS = new Set(['get', 'set', 'sum', 'del', 'expire', 'persist', 'qadd']);
// Checks change nothing, and settling a job does not affect the other jobs of its queue.
const SHARING_ATOMIC_PARTS = new Set(['check', 'equal', 'qack', 'qfail', 'qextend']);
const UNMERGEABLE = new Set(['atomic', 'eval_ro', 'evalsha_ro']);
const VERSIONED = new Set(['getver', 'elements']);
const SMALL_REPLIES = new Set([
  'append', 'decr', 'decrby', 'del', 'delex', 'exists', 'expire', 'hdel', 'hincrby', 'hset', 'incr', 'incrby', 'lpush',
  'mset', 'persist', 'pexpire', 'pfadd', 'pttl', 'publish', 'qack', 'qadd', 'qextend', 'qfail', 'rpush', 'sadd', 'set',
  'setbit', 'srem', 'xack', 'xadd', 'zadd', 'zincrby', 'zrem',
]);

/**
 * Words that differ as bytes may get the same text, which only orders more than is necessary.
 * @param {Word} word
 */
const textOf = (word) => (typeof word === 'string' ? word.replace(/\p{Cs}/gu, '\ufffd') : toText(word));

/** @param {Word | undefined} word */
const keywordOf = (word) => (word === undefined || word.length > NAME_MAX ? '' : textOf(word).toLowerCase());

/** @param {string} key */
const isValid = (key) => key.length <= KEY_MAX / 3 || byteLength(key) <= KEY_MAX;

/** @param {string} key */
const shorten = (key) => key.slice(0, ORDERED_LENGTH);

/** @type {(keys: string[], writes: boolean, returnsData: boolean) => Footprint} */
const ofKeys = (keys, writes, returnsData) => ({
  keys: keys.some((key) => key.length > ORDERED_LENGTH) ? keys.map(shorten) : keys,
  sharedKeys: NONE,
  prefix: undefined,
  writes,
  canMerge: keys.length > 0 && keys.every(isValid),
  returnsVersion: false,
  returnsData,
  isRepeatable: !writes && keys.length > 0,
  clears: false,
});

/** @type {(prefix: string, writes: boolean) => Footprint} */
const ofPrefix = (prefix, writes) => ({ ...ofKeys(NONE, writes, true), prefix: shorten(prefix) });

/**
 * Returns a prefix of all keys that a command without named keys can read.
 * @param {string} name
 * @param {Word[]} words
 */
function prefixOf(name, words) {
  if (name === 'browse') {
    return textOf(words[1] ?? '').split('\ufffd', 1)[0]; // the prefix may end inside a character
  }
  const isMatch = name === 'scan' && keywordOf(words[2]) === 'match' && !words.slice(3).some((word) => keywordOf(word) === 'match');
  const pattern = isMatch ? words[3] : name === 'keys' && words[1];
  return textOf(pattern || '').split(/[*?[\\\ufffd]/, 1)[0];
}

/**
 * @param {string} name
 * @param {Word[]} words
 */
function keysOf(name, words) {
  // A channel counts as a key, so that a message does not wait for every earlier call.
  const known = name === 'publish' ? 'spublish' : name;
  if (!Object.hasOwn(POSITIONS, known)) {
    return NONE;
  }
  const [first, last, step, numkeys, streams] = POSITIONS[known];
  const fixed = first > 0 ? words.slice(first, last === -1 ? undefined : last + 1).filter((_, i) => i % step === 0) : [];
  const counted = numkeys > 0 ? words.slice(numkeys + 1, numkeys + 1 + Number(textOf(words[numkeys] ?? ''))) : [];
  const at = streams > 0 ? words.findIndex((word, i) => i >= streams && keywordOf(word) === 'streams') : -1;
  return [...fixed, ...counted, ...(at < 0 ? [] : words.slice(at + 1, (at + 1 + words.length) / 2))].map(textOf);
}

/**
 * Each part begins with its name and its key. A value that looks like a name only adds a key.
 * @param {Word[]} words
 * @returns {Footprint}
 */
function ofAtomic(words) {
  const keysAfter = (/** @type {Set<string>} */ names) => words.filter((_, i) => names.has(keywordOf(words[i - 1]))).map(textOf);
  return { ...ofKeys(keysAfter(ATOMIC_PARTS), true, true), sharedKeys: keysAfter(SHARING_ATOMIC_PARTS).map(shorten), canMerge: false };
}

/**
 * @param {Word[]} words
 * @returns {Footprint}
 */
function ofCommand(words) {
  const name = fullNameOf(words);
  if (name === 'atomic') {
    return ofAtomic(words);
  }
  if (KEYLESS.has(name)) {
    return ofKeys(NONE, false, true);
  }
  const kind = kindOf(words);
  const keys = keysOf(name, words);
  const writes = kind !== 'read' && name !== 'watchver';
  if (keys.length === 0) {
    return { ...ofPrefix(writes ? '' : prefixOf(name, words), writes), clears: CLEARING.has(name) };
  }
  const isSmall = SMALL_REPLIES.has(name) && !(name === 'set' && words.some((word, i) => i > 2 && keywordOf(word) === 'get'));
  const footprint = ofKeys(keys, writes, !isSmall);
  footprint.canMerge &&= (kind === 'read' || kind === 'write') && !UNMERGEABLE.has(name) && !TABLE[name].includes('blocks');
  footprint.returnsVersion = VERSIONED.has(name);
  footprint.isRepeatable = REPEATABLE.has(name);
  return footprint;
}

/**
 * @param {Word[][]} commands
 * @returns {Footprint}
 */
function ofTransaction(commands) {
  const parts = commands.map(ofCommand);
  const writes = parts.some((part) => part.writes);
  if (parts.some((part) => part.prefix !== undefined)) {
    return { ...ofPrefix('', writes), clears: parts.some((part) => part.clears) };
  }
  return {
    ...ofKeys(parts.flatMap((part) => [...part.keys, ...part.sharedKeys]), writes, parts.some((part) => part.returnsData)),
    canMerge: parts.every((part) => part.canMerge),
    returnsVersion: parts.some((part) => part.returnsVersion),
    isRepeatable: false,
  };
}

/**
 * @param {import('./request.js').Request} request
 * @returns {Footprint}
 */
function footprintOf(request) {
  const { op, parts } = request;
  const texts = /** @type {string[]} */ (parts);
  const key = /** @type {string} */ (request.key);
  switch (op) {
    case Op.GET:
    case Op.GET_BYTES:
      return ofKeys([key], false, true);
    case Op.GET_VERSION:
      return { ...ofKeys([key], false, true), returnsVersion: true };
    case Op.HAS:
    case Op.TTL:
      return ofKeys([key], false, false);
    case Op.SET:
    case Op.DELETE:
    case Op.INCREMENT:
    case Op.CAS:
    case Op.CAS_DELETE:
      return ofKeys([key], true, false);
    case Op.GET_MANY:
      return ofKeys(texts, false, true);
    case Op.SET_MANY:
    case Op.DELETE_MANY:
      return ofKeys(texts.slice(0, request.size), true, false);
    case Op.LIST:
    case Op.USAGE:
      return ofPrefix(key, false);
    case Op.COMMAND:
    case Op.COMMAND_BYTES:
      return ofCommand(parts);
    case Op.TRANSACTION:
      return ofTransaction(request.commands());
    default:
      return { ...ofPrefix('', true), clears: op === Op.CLEAR };
  }
}

// Of a request that concerns the cluster, and is not ordered.
const NO_KEYS = ofKeys(NONE, true, true);

module.exports = { footprintOf, NO_KEYS };
