// Checks the arguments of queue calls. The limits are those of protocol/commands/queue.h.
'use strict';

const { byteLength } = require('./bytes.js');
const check = require('./check.js');
const { KvError } = require('./errors.js');

const PREFIX = 'kv:queue:';
const ADD = ['id', 'delay', 'attempts', 'backoff'];
const STATES = ['due', 'delayed', 'active', 'dead'];
const ID_MAX = 256;
const PAYLOAD_MAX = 1024 * 1024;
const ERROR_MAX = 1024;
const BATCH_MAX = 1000;
const ATTEMPTS_MAX = 1000000;
const DELAY_MAX = 10 ** 12;
const LEASE = 30000;
const LEASE_MIN = 100;
const LEASE_MAX = 86400000;

/** @type {(value: unknown, name: string, min: number, max: number) => number} */
function checkRange(value, name, min, max) {
  const number = check.integer(value, name);
  if (number < min || number > max) {
    throw new RangeError(`${name} must be from ${min} to ${max}, not ${value}`);
  }
  return number;
}

/**
 * Rounds up, so that nothing happens early.
 * @type {(value: unknown, name: string, min?: number, max?: number) => number}
 */
const milliseconds = (value, name, min = 0, max = DELAY_MAX) =>
  checkRange(typeof value === 'number' ? Math.ceil(value) : value, name, min, max);

const checkLease = (ms = LEASE) => milliseconds(ms, 'lease', LEASE_MIN, LEASE_MAX);

/** @type {(value: any, what: string) => string} */
function checkName(value, what) {
  if (check.string(value, what) === '' || !value.isWellFormed()) {
    throw new TypeError(`${what} must be well-formed text that is not empty`);
  }
  if (byteLength(value) > ID_MAX) {
    throw new RangeError(`${what} must have at most ${ID_MAX} bytes`);
  }
  return value;
}

/** @param {unknown} id */
const checkId = (id) => checkName(id, 'a job ID');

/** @param {unknown} name */
const keyOfQueue = (name) => PREFIX + checkName(name, 'the name of a queue');

/** @type {(key: string, payload: string, options: import('./index.js').JobOptions) => string[]} */
function addCommand(key, payload, { id, delay, attempts, backoff }) {
  const size = byteLength(payload);
  if (size > PAYLOAD_MAX) {
    throw new KvError('TOO_BIG', `the payload of ${size} bytes exceeds the limit of ${PAYLOAD_MAX} bytes; store the data in a key instead`);
  }
  return [
    'QADD', key, payload,
    ...(id === undefined ? [] : ['ID', checkId(id)]),
    ...(delay === undefined ? [] : ['DELAY', String(milliseconds(delay, 'delay'))]),
    ...(attempts === undefined ? [] : ['ATTEMPTS', String(checkRange(attempts, 'attempts', 1, ATTEMPTS_MAX))]),
    ...(backoff === undefined ? [] : ['BACKOFF', String(milliseconds(backoff, 'backoff'))]),
  ];
}

module.exports = {
  ADD, addCommand, ATTEMPTS_MAX, BATCH_MAX, checkId, checkLease, checkRange, DELAY_MAX, ERROR_MAX, ID_MAX, keyOfQueue, LEASE,
  LEASE_MAX, LEASE_MIN, milliseconds, PAYLOAD_MAX, PREFIX, STATES,
};
