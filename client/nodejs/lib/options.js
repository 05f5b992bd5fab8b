// Options that callers give by name. One that nobody knows is refused: ignored, it would have a lock overwritten.
'use strict';

const { redact } = require('./redact.js');

const CALL = ['timeout', 'signal'];
// Of calls with a time to live before them.
const WRITE = [...CALL];
const SET = [...CALL, 'expiresAt', 'ifMissing', 'ifExists', 'keepTtl'];

// Under other stores' names, in lower case, whose nearest one here may say the opposite.
const ELSEWHERE = new Map([
  ['ifnotexists', 'ifMissing'], ['ifabsent', 'ifMissing'], ['nx', 'ifMissing'],
  ['ifpresent', 'ifExists'], ['xx', 'ifExists'],
]);
const TTL = /^(ttl|[ep]x|expir(es?|ation|y)(in|ttl))(_?ms)?$/i;

/** @param {unknown} value */
const kindOf = (value) => Object.prototype.toString.call(value).slice(8, -1);

/**
 * Whether the value's content is in its properties, unlike that of a string, a Map or a promise.
 * @param {unknown} value
 */
function isRecord(value) {
  const tag = Object.prototype.toString.call(value);
  return tag === '[object Object]' || tag === '[object Module]';
}

/**
 * How many letters of a have to be added, left out or changed to make b.
 * @param {string} a
 * @param {string} b
 */
function distance(a, b) {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      next.push(Math.min(row[j] + 1, next[j - 1] + 1, row[j - 1] + (a[i - 1] === b[j - 1] ? 0 : 1)));
    }
    row = next;
  }
  return row[b.length];
}

/**
 * The known name that somebody may have meant; undefined when none is near.
 * @param {string} name
 * @param {readonly string[]} known
 * @param {number} [most] letters that may differ
 */
function nearest(name, known, most = Math.ceil(name.length / 3)) {
  const given = name.slice(0, 100).toLowerCase();
  const same = ELSEWHERE.get(given);
  if (same !== undefined && known.includes(same)) {
    return same;
  }
  const [best] = known
    .map((word) => ({ word, far: distance(given, word.toLowerCase()) }))
    .sort((one, other) => one.far - other.far);
  return best !== undefined && best.far <= most ? best.word : undefined;
}

/**
 * @param {string} what that takes options
 * @param {object} given
 * @param {readonly string[]} known
 */
function refuseUnknown(what, given, known) {
  const unknown = Object.keys(given).find((name) => !known.includes(name));
  if (unknown === undefined) {
    return;
  }
  const meant = nearest(unknown, known);
  let hint = meant === undefined ? `valid options are ${known.join(', ')}` : `did you mean ${meant}?`;
  if ((known === SET || known === WRITE) && TTL.test(unknown)) {
    hint = 'pass the ttl in milliseconds before the options';
  }
  throw new TypeError(`${what} has no option ${redact(unknown)}; ${hint}`);
}

/**
 * Returns the options of a call, or null if there are none. A falsy value means none, as in `slow && { timeout }`.
 * @template {object} Options
 * @param {Options | null | undefined} given
 * @param {readonly string[]} [known]
 * @param {string} [what] that takes options
 */
function optionsOf(given, known = CALL, what = 'this call') {
  if (!given) {
    return null;
  }
  if (!isRecord(given)) {
    throw new TypeError(`options must be an object such as { ${known[0]}: ... }, not of type ${kindOf(given)}`);
  }
  refuseUnknown(what, given, known);
  return given;
}

module.exports = { CALL, isRecord, nearest, optionsOf, refuseUnknown, SET, WRITE };
