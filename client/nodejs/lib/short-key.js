// V8 hashes a string of more than 16,383 characters only by its length, so a Map of such keys has to search them all.
'use strict';

const { sha256 } = require('./bare-codecs.js');
const { fromText, toBase64 } = require('./bytes.js');

const KEPT = 2048; // JSON can make a key six times as long.

/**
 * Returns a substitute for use in a Map. It differs for different keys, and has the same first KEPT characters.
 * @type {(key: string) => string}
 */
const shortKey = (key) => (key.length <= KEPT ? key : key.slice(0, KEPT) + toBase64(sha256(fromText(key))));

module.exports = { KEPT, shortKey };
