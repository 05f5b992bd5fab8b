// The JSON form of commands and replies, for message channels and HTTP.
'use strict';

const { fromBase64, fromText, toBase64, toText } = require('./bytes.js');
const { isUint8Array } = require('./types.js');

const TEXT_MAX = 64 * 1024; // longer strings are sent in Base64, whose size does not depend on their content
// U+FFFD, which stands for invalid UTF-8, or a control character, which takes six bytes in JSON.
const NOT_TEXT = /[^\t\n\r -~\xa0-\ufffc\ufffe\uffff]/;

/**
 * @param {unknown} value
 * @returns {unknown}
 */
function toWire(value) {
  if (typeof value === 'string') {
    return value.length > TEXT_MAX || NOT_TEXT.test(value) ? { base64: toBase64(fromText(value)) } : value;
  }
  if (isUint8Array(value)) {
    const text = value.length <= TEXT_MAX ? toText(value) : undefined;
    return text === undefined || NOT_TEXT.test(text) ? { base64: toBase64(value) } : text;
  }
  if (typeof value === 'bigint') {
    return { integer: String(value) };
  }
  return Array.isArray(value) ? value.map(toWire) : value;
}

/**
 * @param {any} value
 * @param {boolean} asBytes whether strings become bytes
 * @returns {any}
 */
function fromWire(value, asBytes) {
  if (typeof value === 'string') {
    return asBytes ? fromText(value) : value;
  }
  if (typeof value?.base64 === 'string') {
    const bytes = fromBase64(value.base64);
    return asBytes ? bytes : toText(bytes);
  }
  if (typeof value?.integer === 'string') {
    return BigInt(value.integer);
  }
  return Array.isArray(value) ? value.map((element) => fromWire(element, asBytes)) : value;
}

module.exports = { fromWire, toWire };
