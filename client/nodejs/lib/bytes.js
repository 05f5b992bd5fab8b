// Operations on bytes for every runtime. Where Buffer exists, results are Buffers and its faster code is used.
'use strict';

const Native = /** @type {BufferConstructor | undefined} */ (globalThis.Buffer);
const ARGUMENTS_MAX = 8192; // of one call of String.fromCharCode

/**
 * Shares the memory of `bytes`.
 * @param {Uint8Array} bytes
 * @returns {Uint8Array}
 */
const view = (bytes) => Native?.from(bytes.buffer, bytes.byteOffset, bytes.length) ?? bytes;

/** @type {(bytes: Uint8Array) => Uint8Array} */
const copy = (bytes) => Native?.from(bytes) ?? new Uint8Array(bytes);

/** @type {(text: string) => Uint8Array} */
const fromText = (text) => Native?.from(text) ?? new TextEncoder().encode(text);

/** @type {(bytes: Uint8Array) => string} */
const toText = (bytes) => (Native ? view(bytes).toString() : new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes));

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
function toBase64(bytes) {
  if (Native) {
    return /** @type {Buffer} */ (view(bytes)).toString('base64');
  }
  let binary = '';
  for (let at = 0; at < bytes.length; at += ARGUMENTS_MAX) {
    binary += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(at, at + ARGUMENTS_MAX));
  }
  return btoa(binary);
}

/** @param {Uint8Array} bytes */
const toBase64Url = (bytes) => toBase64(bytes).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

/**
 * @param {string} text in the standard or the URL-safe alphabet
 * @returns {Uint8Array}
 */
function fromBase64(text) {
  if (Native) {
    return Native.from(text, 'base64');
  }
  const binary = atob(text.replaceAll('-', '+').replaceAll('_', '/'));
  return new Uint8Array(binary.length).map((_, i) => binary.charCodeAt(i));
}

module.exports = { concat, copy, equal, fromBase64, fromText, isBuffer, toBase64, toBase64Url, toText };
