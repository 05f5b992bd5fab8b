'use strict';

const { ERROR_NUMBERS, ERRORS } = require('./protocol.js');
const { reasonOf } = require('./reason.js');
const { redact } = require('./redact.js');

// What went wrong with a request. `code` is a word of ERRORS, or NOT_JSON; `retryable` tells
// whether the same call may succeed later and cannot be carried out twice; `outcome` is 'unknown' when
// a write may have been carried out, else 'not-done'.
class KvError extends Error {
  /**
   * @param {string} code
   * @param {string} message
   * @param {boolean} [retryable]
   */
  constructor(code, message, retryable = false) {
    super(typeof message === 'string' ? redact(message) : message);
    this.code = code === 'REFUSED' && this.message.startsWith('WRONGTYPE ') ? 'WRONG_TYPE' : code;
    this.reason = reasonOf(message);
    this.retryable = retryable;
    this.outcome = code === 'UNKNOWN_OUTCOME' ? 'unknown' : 'not-done';
  }
}
Object.defineProperty(KvError.prototype, 'name', { value: 'KvError', configurable: true, writable: true });

/**
 * @param {number} number
 * @param {string} [message]
 */
function errorOf(number, message) {
  const [code, retryable, text] = ERRORS.get(number) ?? ['REFUSED', false, 'unknown error'];
  return new KvError(code, message || text, retryable);
}

/** @type {(code: string, message: string) => KvError} */
const errorFor = (code, message) => errorOf(ERROR_NUMBERS.get(code) ?? 0, message);

const KEYS_TOLD = 5;
const KEY_TOLD = 100; // characters

/**
 * Values that kv.set() has not written.
 * @param {string[]} keys
 * @param {unknown} cause
 */
function notJson(keys, cause) {
  const told = keys.slice(0, KEYS_TOLD).map((key) => JSON.stringify(key.length > KEY_TOLD ? `${key.slice(0, KEY_TOLD)}...` : key));
  const more = keys.length > KEYS_TOLD ? ` and of ${keys.length - KEYS_TOLD} more` : '';
  const message =
    keys.length === 1
      ? `the value of ${told[0]} is not JSON: it was not written by kv.set()`
      : `the values of ${told.join(', ')}${more} are not JSON: they were not written by kv.set()`;
  return Object.assign(new KvError('NOT_JSON', message), { keys, cause });
}

const REQUEST_MAX = 65 * 1024 * 1024; // more than any server takes

const requestTooBig = () =>
  new KvError('TOO_BIG', `the request exceeds the maximum size of ${REQUEST_MAX} bytes`);

module.exports = { errorFor, errorOf, KvError, notJson, REQUEST_MAX, requestTooBig };
