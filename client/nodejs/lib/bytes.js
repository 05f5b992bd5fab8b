// Operations on bytes for every runtime. Where Buffer exists, results are Buffers and its faster code is used.
'use strict';

const bare = require('./bare-codecs.js');

const Native = /** @type {BufferConstructor | undefined} */ (globalThis.Buffer);
const hasTextCodecs = typeof TextEncoder === 'function' && typeof TextDecoder === 'function';

/**
 * Shares the memory of `bytes`.
 * @param {Uint8Array} bytes
 * @returns {Uint8Array}
 */
const view = (bytes) => Native?.from(bytes.buffer, bytes.byteOffset, bytes.length) ?? bytes;

/** @type {(bytes: Uint8Array) => Uint8Array} */
const copy = (bytes) => Native?.from(bytes) ?? new Uint8Array(bytes);

/** @type {(text: string) => Uint8Array} */
const fromText = (text) => Native?.from(text) ?? (hasTextCodecs ? new TextEncoder().encode(text) : bare.encodeUtf8(text));

/** @type {(text: string) => number} */
const byteLength = (text) => Native?.byteLength(text) ?? bare.utf8Length(text);

/** @type {(bytes: Uint8Array) => string} */
function toText(bytes) {
  if (Native) {
    return view(bytes).toString();
  }
  return hasTextCodecs ? new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes) : bare.decodeUtf8(bytes);
}

/** @type {(value: unknown) => boolean} */
const isBuffer = (value) => Native?.isBuffer(value) ?? false;

/** @type {(a: Uint8Array, b: Uint8Array) => boolean} */
const equal = (a, b) => a.length === b.length && a.every((byte, i) => byte === b[i]);

/** @param {Uint8Array[]} parts */
function concat(parts) {
  const whole = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return view(whole);
}

/** @param {Uint8Array} bytes */
const toBase64 = (bytes) => (Native ? /** @type {Buffer} */ (view(bytes)).toString('base64') : bare.encodeBase64(bytes));

/** @param {Uint8Array} bytes */
const toBase64Url = (bytes) => toBase64(bytes).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

/**
 * @param {string} text in the standard or the URL-safe alphabet
 * @returns {Uint8Array}
 */
const fromBase64 = (text) => Native?.from(text, 'base64') ?? bare.decodeBase64(text);

module.exports = { byteLength, concat, copy, equal, fromBase64, fromText, isBuffer, toBase64, toBase64Url, toText };
