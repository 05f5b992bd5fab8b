// UTF-8, Base64 and SHA-256 in plain JavaScript, for runtimes that do not provide them.
'use strict';

const ARGUMENTS_MAX = 8192; // of one call of String.fromCharCode
const REPLACEMENT = 0xfffd;
const ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/';
const SEXTETS = new Uint8Array(128).map((_, code) => ALPHABET.indexOf(String.fromCharCode(code).replace('-', '+').replace('_', '/')));

/** @param {Uint8Array | Uint16Array} units */
function fromCodeUnits(units) {
  let text = '';
  for (let at = 0; at < units.length; at += ARGUMENTS_MAX) {
    text += Reflect.apply(String.fromCharCode, undefined, units.subarray(at, at + ARGUMENTS_MAX));
  }
  return text;
}

/** @type {(point: number) => number} */
const continuationsOf = (point) => (point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x10000 ? 2 : 3);

/** @param {string} text */
function utf8Length(text) {
  let size = 0;
  for (let i = 0; i < text.length; i++) {
    const more = continuationsOf(text.codePointAt(i) ?? 0);
    size += 1 + more;
    i += Number(more === 3);
  }
  return size;
}

/** @param {string} text */
function encodeUtf8(text) {
  const bytes = new Uint8Array(utf8Length(text));
  for (let i = 0, at = 0; i < text.length; i++) {
    const found = text.codePointAt(i) ?? 0;
    const point = found >= 0xd800 && found < 0xe000 ? REPLACEMENT : found;
    let more = continuationsOf(point);
    i += Number(more === 3);
    bytes[at++] = more === 0 ? point : (0xff80 >> more) | (point >> (6 * more));
    while (more-- > 0) {
      bytes[at++] = 0x80 | ((point >> (6 * more)) & 0x3f);
    }
  }
  return bytes;
}

/**
 * Replaces invalid sequences as TextDecoder does.
 * @param {Uint8Array} bytes
 */
function decodeUtf8(bytes) {
  const units = new Uint16Array(bytes.length);
  let size = 0;
  for (let at = 0; at < bytes.length;) {
    const lead = bytes[at++];
    if (lead < 0xc2 || lead > 0xf4) {
      units[size++] = lead < 0x80 ? lead : REPLACEMENT;
      continue;
    }
    let more = lead < 0xe0 ? 1 : lead < 0xf0 ? 2 : 3;
    let point = lead & (0x3f >> more);
    // The range of the second byte excludes overlong forms, surrogates and numbers beyond Unicode.
    let low = lead === 0xe0 ? 0xa0 : lead === 0xf0 ? 0x90 : 0x80;
    let high = lead === 0xed ? 0x9f : lead === 0xf4 ? 0x8f : 0xbf;
    for (; more > 0 && bytes[at] >= low && bytes[at] <= high; more--, low = 0x80, high = 0xbf) {
      point = (point << 6) | (bytes[at++] & 0x3f);
    }
    if (more === 0 && point > 0xffff) {
      units[size++] = 0xd800 + ((point - 0x10000) >> 10);
      point = 0xdc00 + (point & 0x3ff);
    }
    units[size++] = more === 0 ? point : REPLACEMENT;
  }
  return fromCodeUnits(units.subarray(0, size));
}

/** @param {Uint8Array} bytes */
function encodeBase64(bytes) {
  const codes = new Uint8Array(Math.ceil((bytes.length * 4) / 3));
  for (let i = 0; i < codes.length; i++) {
    const at = (i * 3) >> 2;
    codes[i] = ALPHABET.charCodeAt((((bytes[at] << 8) | (bytes[at + 1] ?? 0)) >> (10 - ((i * 6) & 7))) & 0x3f);
  }
  return fromCodeUnits(codes) + '='.repeat(-codes.length & 3);
}

/** @param {string} text in the standard or the URL-safe alphabet */
function decodeBase64(text) {
  const bytes = new Uint8Array(((text.includes('=') ? text.indexOf('=') : text.length) * 3) >> 2);
  for (let i = 0; i < bytes.length; i++) {
    const at = Math.floor((i * 4) / 3);
    bytes[i] = ((SEXTETS[text.charCodeAt(at)] << 6) | SEXTETS[text.charCodeAt(at + 1)]) >> (4 - 2 * (i % 3));
  }
  return bytes;
}

/**
 * The constants of SHA-256 are the fractional parts of the roots of the first primes.
 * @type {(count: number, root: (prime: number) => number) => Int32Array}
 */
function rootsOfPrimes(count, root) {
  /** @type {number[]} */
  const primes = [];
  for (let n = 2; primes.length < count; n++) {
    if (primes.every((prime) => n % prime !== 0)) {
      primes.push(n);
    }
  }
  return Int32Array.from(primes, (prime) => (root(prime) % 1) * 2 ** 32);
}

/** @type {(word: number, bits: number) => number} */
const rotate = (word, bits) => (word >>> bits) | (word << (32 - bits));

/**
 * Follows FIPS 180-4, section 6.2, and uses its variable names.
 * @param {Uint8Array} bytes
 */
function sha256(bytes) {
  const [hash, k, w] = [rootsOfPrimes(8, Math.sqrt), rootsOfPrimes(64, Math.cbrt), new Int32Array(64)];
  const padded = new Uint8Array(Math.ceil((bytes.length + 9) / 64) * 64);
  const view = new DataView(padded.buffer);
  padded.set(bytes);
  padded[bytes.length] = 0x80;
  view.setBigUint64(padded.length - 8, BigInt(bytes.length * 8));
  for (let at = 0; at < padded.length; at += 64) {
    for (let t = 0; t < 16; t++) {
      w[t] = view.getInt32(at + 4 * t);
    }
    for (let t = 16; t < 64; t++) {
      const [x, y] = [w[t - 15], w[t - 2]];
      w[t] = w[t - 16] + w[t - 7] + (rotate(x, 7) ^ rotate(x, 18) ^ (x >>> 3)) + (rotate(y, 17) ^ rotate(y, 19) ^ (y >>> 10));
    }
    let [a, b, c, d, e, f, g, h] = hash;
    for (let t = 0; t < 64; t++) {
      const t1 = h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + ((e & f) ^ (~e & g)) + k[t] + w[t];
      const t2 = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
      [a, b, c, d, e, f, g, h] = [(t1 + t2) | 0, a, b, c, (d + t1) | 0, e, f, g];
    }
    [a, b, c, d, e, f, g, h].forEach((word, i) => (hash[i] += word));
  }
  hash.forEach((word, i) => view.setInt32(4 * i, word));
  return padded.slice(0, 32);
}

module.exports = { decodeBase64, decodeUtf8, encodeBase64, encodeUtf8, sha256, utf8Length };
