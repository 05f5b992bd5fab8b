// Words of commands: what they stand for, and what servers refuse among them.
'use strict';

const { Refusal } = require('./memory-rows.js');
const { KEY_MAX } = require('./protocol.js');

const PATTERN_MAX = 1024;
const VALUE_MAX = 16 * 1024 * 1024; // what `max_value` is by default
const COMMAND_MAX = VALUE_MAX + 512 * 1024; // all words together
const INTEGER_MAX = 2n ** 63n - 1n;

const EXPIRY_AT_MAX = 2n ** 53n;
const EXPIRY_AFTER_MAX = EXPIRY_AT_MAX - 2n ** 43n;

/** @param {string} text */
const refuse = (text) => new Refusal('ERR', text);
const syntaxError = () => refuse('syntax error');
const notInteger = () => refuse('value is not an integer or out of range');

/** @param {Buffer} word */
const upper = (word) => word.toString('latin1').toUpperCase();

/** @param {Uint8Array} bytes */
function integerOf(bytes) {
  const text = Buffer.from(bytes).toString('latin1');
  if (!/^(0|-?[1-9]\d{0,18})$/.test(text)) {
    return null;
  }
  const number = BigInt(text);
  return number > INTEGER_MAX || number < -INTEGER_MAX - 1n ? null : number;
}

/** @param {Buffer} word */
function integer(word) {
  const number = integerOf(word);
  if (number === null) {
    throw notInteger();
  }
  return number;
}

// Redis commands that cannot create the empty key treat it as missing. keyOf() recognizes this buffer by its identity.
const MISSING_KEY = Buffer.alloc(0);
const CREATE_NO_KEY = new Set([
  'copy', 'del', 'exists', 'expire', 'expireat', 'expiretime', 'get', 'getdel', 'getex', 'getrange', 'memory', 'mget', 'object',
  'persist', 'pexpire', 'pexpireat', 'pexpiretime', 'pttl', 'rename', 'renamenx', 'strlen', 'substr', 'touch', 'ttl', 'type', 'unlink',
]);
const EXCEPT_DESTINATION = new Set(['copy', 'rename', 'renamenx']);

/**
 * @param {string} name
 * @param {Buffer[]} words
 */
function withMissingKeys(name, words) {
  const end = EXCEPT_DESTINATION.has(name) ? 2 : words.length;
  return CREATE_NO_KEY.has(name) ? words.map((word, i) => (word.length === 0 && i < end ? MISSING_KEY : word)) : words;
}

/** @param {Buffer} word */
function keyOf(word) {
  if ((word.length < 1 && word !== MISSING_KEY) || word.length > KEY_MAX) {
    throw new Refusal('TOOBIG', `key of ${word.length} bytes is outside the limits of 1 to ${KEY_MAX} bytes`);
  }
  return word.toString('latin1');
}

/** @param {Buffer[]} words */
const keysOf = (words) => words.slice(1).map(keyOf);

/** @param {string} key */
const bytesOfKey = (key) => Buffer.from(key, 'latin1');

/**
 * What a server refuses before it looks at the command.
 * @param {Buffer[]} words
 */
function checkWords(words) {
  let [largest, total] = [0, 0];
  for (const { length } of words) {
    largest = Math.max(largest, length);
    total += length;
  }
  if (largest > VALUE_MAX || total > COMMAND_MAX) {
    throw new Refusal(
      'TOOBIG',
      `${largest > VALUE_MAX ? largest : total} bytes exceed the limit of ${VALUE_MAX} bytes for an argument ` +
        `(max_value) or of ${COMMAND_MAX} bytes for a whole command`,
    );
  }
}

/** @param {number | bigint} size */
function checkSize(size) {
  if (size > VALUE_MAX) {
    throw new Refusal('TOOBIG', `value of ${size} bytes exceeds the limit of ${VALUE_MAX} bytes (max_value)`);
  }
}

/** @param {Buffer} word */
function patternOf(word) {
  if (word.length > PATTERN_MAX) {
    throw new Refusal('TOOBIG', `pattern of ${word.length} bytes exceeds the limit of ${PATTERN_MAX} bytes`);
  }
  return word.toString('latin1');
}

/** @type {ReadonlyMap<string, {unit: bigint, after: boolean}>} */
const EXPIRIES = new Map([
  ['EX', { unit: 1000n, after: true }],
  ['PX', { unit: 1n, after: true }],
  ['EXAT', { unit: 1000n, after: false }],
  ['PXAT', { unit: 1n, after: false }],
]);

/**
 * The time at which a key expires.
 * @param {import('./memory-rows.js').Rows} rows
 * @param {string} option
 * @param {Buffer} word
 * @param {string} command
 */
function expiryOf(rows, option, word, command) {
  const { unit, after } = /** @type {{unit: bigint, after: boolean}} */ (EXPIRIES.get(option));
  const number = integer(word);
  if (number <= 0n || number > (after ? EXPIRY_AFTER_MAX : EXPIRY_AT_MAX) / unit) {
    throw refuse(`invalid expire time in '${command}' command`);
  }
  return Number(number * unit) + (after ? rows.now : 0);
}

module.exports = {
  bytesOfKey, checkSize, checkWords, EXPIRIES, expiryOf, integer, integerOf, INTEGER_MAX, keyOf, keysOf, KEY_MAX, notInteger,
  patternOf, refuse, syntaxError, upper, withMissingKeys,
};
