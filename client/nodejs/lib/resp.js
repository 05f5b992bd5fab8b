// Decodes RESP2 replies. Unlike JSON, they keep 64-bit integers exact and need no encoding for binary values.
'use strict';

const { copy, toText } = require('./bytes.js');
const { errorOf } = require('./errors.js');
const { isUint8Array } = require('./types.js');

const DEPTH_MAX = 1000;
const CR = 13;
const LF = 10;

const malformed = () => errorOf(13);

/**
 * A status becomes a string, a bulk string a view of `bytes`, and an error `{ error }`.
 * @param {Uint8Array} bytes
 * @param {number} count how many replies the bytes must hold
 * @returns {any[]}
 */
function parseReplies(bytes, count) {
  let at = 0;
  /** @param {number} end */
  const takeUntil = (end) => {
    if (end < at || bytes[end] !== CR || bytes[end + 1] !== LF) {
      throw malformed();
    }
    const taken = bytes.subarray(at, end);
    at = end + 2;
    return taken;
  };
  /** @type {(length: number, depth: number) => unknown[]} */
  const takeArray = (length, depth) => {
    if (length < 0 || depth > DEPTH_MAX) {
      throw malformed();
    }
    const elements = [];
    while (elements.length < length) {
      elements.push(takeValue(depth + 1));
    }
    return elements;
  };
  /** @param {number} depth */
  const takeValue = (depth) => {
    const type = String.fromCharCode(bytes[at++]);
    const line = toText(takeUntil(bytes.indexOf(CR, at)));
    if (type === '+' || type === '-') {
      return type === '+' ? line : { error: line };
    }
    if (!':$*'.includes(type) || !/^-?\d{1,19}$/.test(line)) {
      throw malformed();
    }
    const number = Number(line);
    if (type === ':') {
      return Number.isSafeInteger(number) ? number : BigInt(line);
    }
    if (number === -1) {
      return null;
    }
    return type === '$' ? takeUntil(at + number) : takeArray(number, depth);
  };
  const replies = takeArray(count, 0);
  if (at !== bytes.length) {
    throw malformed();
  }
  return replies;
}

/**
 * Converts a reply to the form in which the addon delivers it.
 * @param {unknown} reply
 * @param {boolean} asBytes
 */
function toResult(reply, asBytes) {
  /** @type {(value: unknown) => unknown} */
  const convert = (value) => {
    if (isUint8Array(value)) {
      return asBytes ? copy(value) : toText(value);
    }
    return Array.isArray(value) ? value.map(convert) : value;
  };
  return reply === 'OK' || convert(reply);
}

module.exports = { parseReplies, toResult };
