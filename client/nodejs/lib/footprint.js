// Determines which keys the commands of a request use. The C client does this in client/src/footprint.c.
'use strict';

const { toText } = require('./bytes.js');
const POSITIONS = require('./command-keys.js');
const TABLE = require('./command-table.js');

const NAME_MAX = 64;
const CLEARS = new Set(['flushdb', 'flushall', 'swapdb']);
const CHANNEL_COMMANDS = new Set(['spublish', 'ssubscribe', 'sunsubscribe']);
// The number of words that each part of ATOMIC requires. An option has two, except for KEEPTTL.
const ATOMIC_PARTS = new Map(Object.entries({
  check: 3, equal: 3, get: 2, set: 3, sum: 3, del: 2, expire: 4, persist: 2, qadd: 3, qack: 4, qfail: 4, qextend: 5,
}));

/** @typedef {string | Uint8Array} Word */
/** @typedef {{ key: Word, by: string }} Use `by` names the command, or the part of ATOMIC, in lowercase. */

/** @type {(word: Word) => string} */
const textOf = (word) => (typeof word === 'string' ? word : toText(word));
/** @type {(word: Word | undefined) => string} */
const nameOf = (word) => (word === undefined || word.length > NAME_MAX ? '' : textOf(word).toLowerCase());
/** @type {(pattern: Word | undefined) => string} */
const literalPrefix = (pattern) => textOf(pattern ?? '').split(/[*?[\\]/, 1)[0];

/**
 * @param {Word[]} words
 * @param {Use[]} uses
 */
function addAtomicKeys(words, uses) {
  for (let at = 1; at + 1 < words.length;) {
    const by = nameOf(words[at]);
    if (ATOMIC_PARTS.has(by)) {
      uses.push({ key: words[at + 1], by });
    }
    at += ATOMIC_PARTS.get(by) ?? (by === 'keepttl' ? 1 : 2);
  }
}

/**
 * @param {string} by
 * @param {Word[]} words
 * @param {Use[]} uses
 */
function addKeys(by, words, uses) {
  const [first, last, step, numkeys, streams] = POSITIONS[by];
  /** @type {(from: number, count: number, by?: number) => void} */
  const add = (from, count, stride = 1) => {
    for (let at = from; at < Math.min(from + count, words.length); at += stride) {
      uses.push({ key: words[at], by });
    }
  };
  if (first > 0) {
    add(first, (last < 0 ? words.length + last : last) - first + 1, step);
  }
  if (numkeys > 0) {
    add(numkeys + 1, Number(nameOf(words[numkeys])));
  }
  const at = streams > 0 ? words.findIndex((word, i) => i >= streams && nameOf(word) === 'streams') : -1;
  if (at > 0) {
    add(at + 1, (words.length - at - 1) >> 1);
  }
}

/**
 * Returns a prefix of every key that the command lists, or undefined if it is not a scan.
 * @param {string} name
 * @param {Word[]} words
 */
function scannedPrefix(name, words) {
  if (name === 'scan') {
    return literalPrefix(words.find((_, i) => i > 2 && i % 2 === 1 && nameOf(words[i - 1]) === 'match'));
  }
  if (name === 'keys') {
    return literalPrefix(words[1]);
  }
  return name === 'browse' ? textOf(words[1] ?? '') : undefined;
}

/**
 * The renewal of a lock or of a job's lease must not wait behind the holder's own calls, or it would come too late. It
 * has no effect once its holder has been replaced, so it needs no order.
 * @param {Word[]} words
 */
function isRenewal(words) {
  const name = nameOf(words[0]);
  return name === 'qextend' || (name === 'atomic' && words.length === 8 && nameOf(words[1]) === 'equal' &&
    nameOf(words[4]) === 'expire' && textOf(words[2]) === textOf(words[5]));
}

/** @param {Word[][]} commands */
function footprintOf(commands) {
  /** @type {Use[]} */
  const uses = [];
  let clears = false;
  /** @type {string | undefined} */
  let prefix;
  for (const words of commands.length === 1 && isRenewal(commands[0]) ? [] : commands) {
    const first = nameOf(words[0]);
    const name = Object.hasOwn(POSITIONS, first) ? first : `${first}|${nameOf(words[1])}`;
    if (name === 'atomic') {
      addAtomicKeys(words, uses);
    } else if (Object.hasOwn(POSITIONS, name) && !CHANNEL_COMMANDS.has(name)) {
      addKeys(name, words, uses);
    } else {
      clears ||= CLEARS.has(first);
      prefix = commands.length === 1 ? scannedPrefix(first, words) : undefined;
    }
  }
  return { uses, clears, prefix };
}

/** @type {(use: Use) => boolean} */
const isWrite = ({ by }) => (Object.hasOwn(TABLE, by) ? ['write', 'action'].includes(TABLE[by][1]) : by === 'sum');

module.exports = { footprintOf, isRenewal, isWrite, textOf };
