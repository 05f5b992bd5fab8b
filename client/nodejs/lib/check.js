// What callers hand in. Each function returns what is to be sent, or throws a TypeError (wrong kind)
// or RangeError (right kind, impossible value).
'use strict';

const { isBuffer } = require('./bytes.js');
const { classOf, hasPrivateState, warnOnce } = require('./lost-content.js');
const { redact } = require('./redact.js');

const TTL_MAX = 2 ** 52; // milliseconds; the servers add it to their clock
const TIMEOUT_MAX = 86400000;
const KEYS_MAX = 32000;

function describe(value) {
  if (value === null || value === undefined || typeof value === 'number' || typeof value === 'boolean') {
    return String(value);
  }
  return Array.isArray(value) ? 'an array' : `a value of type ${typeof value}`;
}

// For a value that may be a secret, such as a password that a configuration file turned into a number.
function describeType(value) {
  return typeof value === 'number' ? 'a number' : describe(value);
}

function key(value) {
  if (typeof value !== 'string') {
    throw new TypeError(`a key must be a string, not ${describe(value)}`);
  }
  if (value.length === 0) {
    throw new TypeError('a key must not be empty');
  }
  if (!value.isWellFormed()) {
    throw new TypeError('a key must be well-formed text: it contains an unpaired surrogate');
  }
  return value;
}

function prefix(value) {
  if (value === undefined || value === null || value === '') {
    return '';
  }
  if (typeof value !== 'string' || !value.isWellFormed()) {
    throw new TypeError(`a prefix must be a well-formed string, not ${describe(value)}`);
  }
  return value;
}

function keys(values) {
  if (!Array.isArray(values)) {
    throw new TypeError(`keys must be an array, not ${describe(values)}`);
  }
  if (values.length > KEYS_MAX) {
    throw new RangeError(`${values.length} keys exceed the limit of ${KEYS_MAX} per call`);
  }
  // Unlike forEach(), this visits holes. A request that lacked a key would take its bytes from the next one in the batch.
  return Array.from(values, key);
}

// A Map, a Set, an Error or a promise is `{}` in JSON, and bytes are an object of numbers: stored all the same,
// since there are programs that do not mind, and said once for each kind.
const LOOKED_AT_MAX = 10000; // objects within one value

const WHOLE = new Set(['Object', 'Array', 'Number', 'String', 'Boolean']);

function isLost(value, kind) {
  return !WHOLE.has(kind) && value.size !== 0 && Object.keys(value).length === 0;
}

// What bytes are in JSON: a Buffer's, other typed arrays'; those of an ArrayBuffer are lost.
const LOOKS_LOST = ['{}', '{"type":"Buffer","data":[', '{"0":'];

function sayWhatIsLost(root) {
  const rest = [root];
  for (let i = 0; i < rest.length && i < LOOKED_AT_MAX; i++) {
    const value = rest[i];
    if (value === null || typeof value !== 'object') {
      continue;
    }
    const kind = isBuffer(value) ? 'Buffer' : Object.prototype.toString.call(value).slice(8, -1);
    if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) {
      warnOnce(kind, `kv.get() cannot restore the ${kind} in a value: use setBytes() and getBytes() for binary data`);
      continue;
    }
    if (typeof value.toJSON === 'function') {
      continue;
    }
    if (isLost(value, kind)) {
      warnOnce(kind, `kv stores {} for the ${kind} in a value: JSON cannot represent its content`);
    } else if (kind === 'Object' && hasPrivateState(value)) {
      warnOnce(classOf(value), `kv does not store the private state of class ${classOf(value)}: give it a toJSON() method`);
    }
    for (const name of Object.keys(value)) {
      rest.push(value[name]);
    }
  }
}

// JSON text of a value.
function json(value) {
  if (typeof value === 'number' && !Number.isFinite(value)) {
    throw new TypeError(`${value} is not a JSON value`);
  }
  let text;
  try {
    text = JSON.stringify(value);
  } catch (error) {
    // Cycles and BigInt are TypeErrors already; what a toJSON() throws is the caller's own.
    if (error instanceof RangeError) {
      throw new TypeError(`the value is nested too deeply, or exceeds the maximum string length`, { cause: error });
    }
    throw error;
  }
  if (text === undefined) {
    throw new TypeError(`${describe(value)} is not a JSON value`);
  }
  const isInstance = text[0] === '{' && classOf(value) !== 'Object';
  if (isInstance || LOOKS_LOST.some((part) => text.includes(part))) {
    sayWhatIsLost(value);
  }
  return text;
}

// How values are stored.
function form(value = 'json') {
  if (value !== 'json' && value !== 'rich') {
    throw new TypeError(`values must be 'json' or 'rich', not ${typeof value === 'string' ? JSON.stringify(redact(value)) : describe(value)}`);
  }
  return value;
}

function text(value) {
  if (typeof value !== 'string' || !value.isWellFormed()) {
    throw new TypeError(`a text value must be a well-formed string, not ${describe(value)}`);
  }
  return value;
}

// The bytes of a Buffer, a typed array, a DataView or an ArrayBuffer.
function bytes(value) {
  if (ArrayBuffer.isView(value)) {
    return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  }
  if (value instanceof ArrayBuffer) {
    return new Uint8Array(value);
  }
  throw new TypeError(`bytes must be a Buffer, another typed array or an ArrayBuffer, not ${describe(value)}`);
}

// A stream, or anything else that gives chunks.
function source(value) {
  if (value === null || typeof value !== 'object' || !(Symbol.asyncIterator in value || Symbol.iterator in value) || ArrayBuffer.isView(value)) {
    throw new TypeError(`the source for setStream() must be a stream or another iterable of bytes, not ${describe(value)}`);
  }
  return value;
}

// Milliseconds of Unix time. What lies before it began has passed like the rest.
function time(value) {
  const ms = value instanceof Date ? value.getTime() : value;
  if (typeof ms !== 'number') {
    throw new TypeError(`expiresAt must be a Date or a number of milliseconds, not ${describe(value)}`);
  }
  if (Number.isNaN(ms)) {
    throw new RangeError(`expiresAt must be a valid time, not ${ms}`);
  }
  return Math.min(Math.max(1, Math.ceil(ms)), TTL_MAX);
}

// Whole milliseconds, 0 for no expiry. Fractions are rounded up: nothing expires early.
// Decimal strings come from environment variables and query strings. TTL_MAX is over 100,000 years, so longer times are capped.
function ttl(given) {
  const isNumeric = typeof given === 'bigint' || (typeof given === 'string' && /^\d+(\.\d+)?$/.test(given));
  const value = isNumeric ? Number(given) : given;
  if (value === undefined || value === null || value === 0 || value === Infinity) {
    return 0;
  }
  if (typeof value !== 'number') {
    const hint = typeof value === 'object' && Object.keys(value).length > 0 ? ': pass options after the ttl' : '';
    throw new TypeError(`a ttl must be a number of milliseconds, not ${describe(value)}${hint}`);
  }
  if (!(value > 0)) {
    throw new RangeError(`a ttl must be more than 0 milliseconds, not ${value}`);
  }
  return Math.min(Math.ceil(value), TTL_MAX);
}

// Of calls that change nothing but how long a key lives.
function life(value) {
  const ms = ttl(value);
  if (ms === 0) {
    throw new RangeError(`expire() needs milliseconds, not ${value}: use persist() to remove the expiry`);
  }
  return ms;
}

// 0 stands for the default of the store.
function timeout(value) {
  if (value === undefined || value === null) {
    return 0;
  }
  if (typeof value !== 'number') {
    throw new TypeError(`a timeout must be a number of milliseconds, not ${describe(value)}`);
  }
  if (!(value > 0) || value > TIMEOUT_MAX) {
    throw new RangeError(`a timeout must be more than 0 and at most ${TIMEOUT_MAX} milliseconds, not ${value}`);
  }
  return Math.ceil(value);
}

function integer(value, name) {
  if (typeof value !== 'number') {
    throw new TypeError(`${name} must be a number, not ${describe(value)}`);
  }
  if (!Number.isSafeInteger(value)) {
    throw new RangeError(`${name} must be a safe integer, not ${value}`);
  }
  return value;
}

function addend(value) {
  if (typeof value !== 'bigint') {
    return integer(value, 'the increment');
  }
  if (BigInt.asIntN(64, value) !== value) {
    throw new RangeError(`the increment must fit in a signed 64-bit integer, not ${value}`);
  }
  return value;
}

function string(value, name) {
  if (typeof value !== 'string') {
    throw new TypeError(`${name} must be a string, not ${describeType(value)}`);
  }
  return value;
}

function flag(value, name) {
  if (typeof value !== 'boolean') {
    throw new TypeError(`${name} must be true or false, not ${describe(value)}`);
  }
  return value;
}

function projectName(value) {
  if (typeof value !== 'string' || value === '' || !value.isWellFormed()) {
    throw new TypeError(`a project's name must be a well-formed string that is not empty, not ${describe(value)}`);
  }
  return value;
}

function version(value) {
  if (integer(value, 'a version') < 0) {
    throw new RangeError(`a version must be at least 0, not ${value}`);
  }
  return value;
}

function signal(value) {
  if (value === undefined || value === null) {
    return undefined;
  }
  if (typeof value.addEventListener !== 'function' || typeof value.aborted !== 'boolean') {
    throw new TypeError('signal must be an AbortSignal');
  }
  value.throwIfAborted();
  return value;
}

module.exports = {
  addend, bytes, describe, describeType, flag, form, integer, json, key, keys, KEYS_MAX, life, prefix, projectName, signal,
  source, string, text, time, timeout, ttl, version,
};
