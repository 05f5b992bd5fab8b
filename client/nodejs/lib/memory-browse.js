// BROWSE of the in-memory kv: keys in their order, in either direction, folded at a delimiter.
'use strict';

const { matches } = require('./memory-glob.js');
const { Refusal } = require('./memory-rows.js');
const { bytesOfKey, integerOf, KEY_MAX, patternOf, refuse, syntaxError, upper } = require('./memory-words.js');

/** @typedef {import('./memory-rows.js').Rows} Rows */
/** @typedef {import('./memory-commands.js').Answer} Answer */

/**
 * Texts are bytes, one character each. An empty `to` is the end of all keys.
 * @typedef {object} Range
 * @property {string} prefix
 * @property {string} delimiter
 * @property {string} pattern
 * @property {string} from
 * @property {string} to
 * @property {number} count
 * @property {boolean} isReverse
 * @property {boolean} hasValues
 */

/** @typedef {{ name: string, isFolder: boolean }} Found */
/** @typedef {{ found: Found[], place: string | null }} Page `place` is where to go on; null: nowhere */

const ENTRIES_MAX = 1000;
const VALUES_MAX = 4 * 1024 * 1024;

/**
 * @param {Buffer[]} words
 * @returns {Range}
 */
function rangeOf(words) {
  const flags = { REVERSE: false, VALUES: false };
  const texts = new Map([['DELIMITER', ''], ['MATCH', '*'], ['FROM', ''], ['TO', '']]);
  let count = 100n;
  for (let i = 2; i < words.length; i++) {
    const option = upper(words[i]);
    if (option === 'REVERSE' || option === 'VALUES') {
      flags[option] = true;
    } else if (i + 1 === words.length || !(option === 'COUNT' || texts.has(option))) {
      throw syntaxError();
    } else if (option === 'COUNT') {
      count = integerOf(words[++i]) ?? 0n;
      if (count < 1n) {
        throw refuse('COUNT must be a positive integer');
      }
    } else {
      i++;
      texts.set(option, option === 'MATCH' ? patternOf(words[i]) : words[i].toString('latin1'));
    }
  }
  const [delimiter, pattern, from, to] = [...texts.values()];
  const prefix = words[1].toString('latin1');
  if ([prefix, delimiter, from, to].some((text) => text.length > KEY_MAX)) {
    throw new Refusal('TOOBIG', `a key must have at most ${KEY_MAX} bytes`);
  }
  return {
    prefix, delimiter, pattern, from: from < prefix ? prefix : from, to, isReverse: flags.REVERSE, hasValues: flags.VALUES,
    count: count < ENTRIES_MAX ? Number(count) : ENTRIES_MAX,
  };
}

/**
 * The place behind all keys that begin so; empty where none is behind them.
 * @param {string} prefix
 */
function behind(prefix) {
  const text = prefix.replace(/\xff+$/, '');
  return text === '' ? '' : text.slice(0, -1) + String.fromCharCode(text.charCodeAt(text.length - 1) + 1);
}

/**
 * How many keys lie before a place.
 * @param {string[]} keys in their order
 * @param {string} place
 */
function countBefore(keys, place) {
  let [low, high] = [0, keys.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    [low, high] = keys[middle] < place ? [middle + 1, high] : [low, middle];
  }
  return low;
}

/**
 * @param {Range} range
 * @param {string} key
 * @returns {Found}
 */
function entryOf({ prefix, delimiter }, key) {
  const at = delimiter === '' ? -1 : key.indexOf(delimiter, prefix.length);
  return at < 0 ? { name: key, isFolder: false } : { name: key.slice(0, at + delimiter.length), isFolder: true };
}

/**
 * @param {string[]} keys
 * @param {Range} range
 * @returns {Page}
 */
function forwards(keys, range) {
  /** @type {Found[]} */
  const found = [];
  let place = range.from;
  for (let i = countBefore(keys, place); ;) {
    const key = keys[i];
    if (key === undefined || !key.startsWith(range.prefix) || (range.to !== '' && key >= range.to)) {
      return { found, place: null };
    }
    if (found.length === range.count) {
      return { found, place: key };
    }
    const entry = entryOf(range, key);
    if (entry.isFolder) {
      found.push(entry);
      place = behind(entry.name);
      if (place === '' || found.length === range.count) {
        return { found, place: place || null };
      }
      i = countBefore(keys, place);
    } else {
      found.push(...(matches(range.pattern, key) ? [entry] : []));
      i++;
    }
  }
}

/**
 * @param {string[]} keys
 * @param {Range} range
 * @returns {Page}
 */
function backwards(keys, range) {
  /** @type {Found[]} */
  const found = [];
  const end = behind(range.prefix);
  let place = range.to !== '' && (end === '' || range.to < end) ? range.to : end;
  for (;;) {
    const key = keys[(place === '' ? keys.length : countBefore(keys, place)) - 1];
    if (key === undefined || key < range.from) {
      return { found, place: null };
    }
    if (found.length === range.count) {
      return { found, place };
    }
    const entry = entryOf(range, key);
    found.push(...(entry.isFolder || matches(range.pattern, key) ? [entry] : []));
    place = entry.name;
  }
}

/**
 * @param {Rows} rows
 * @param {Buffer[]} words
 * @returns {Answer}
 */
function browse(rows, words) {
  const range = rangeOf(words);
  const page = range.isReverse ? backwards(rows.sorted(), range) : forwards(rows.sorted(), range);
  const { found } = page;
  /** @type {Answer[]} */
  const entries = [];
  let size = 0;
  for (const [i, { name, isFolder }] of found.entries()) {
    const row = rows.find(name);
    if (isFolder || row === undefined) {
      entries.push([bytesOfKey(name)]);
      continue;
    }
    if (range.hasValues && i > 0 && size + row.value.length > VALUES_MAX) {
      page.place = range.isReverse ? found[i - 1].name : name;
      break;
    }
    size += name.length + row.value.length;
    const left = row.expiresAt === 0 ? -1 : row.expiresAt - rows.now;
    const about = [bytesOfKey(name), BigInt(row.value.length), BigInt(left), BigInt(row.version)];
    if ('jobs' in row.value) {
      entries.push([...about, null, Buffer.from('queue'), BigInt(row.value.jobs.sorted.length)]);
    } else {
      entries.push(range.hasValues ? [...about, row.value] : about);
    }
  }
  return [page.place === null ? null : bytesOfKey(page.place), entries];
}

module.exports = { browse };
