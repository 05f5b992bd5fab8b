// Converts the settings of a project between the objects of limits() and setLimits() and the server's commands.
'use strict';

const check = require('./check.js');
const TABLE = require('./settings-table.js');

const SETTINGS = Object.keys(TABLE);
const FIRST_LEVEL = 5; // introduced PROJECT SET-LIMITS

/**
 * A value without a database is refused, because an eviction policy would also apply to the databases of job queues.
 * @type {(values: any, name: string) => string}
 */
function encodeByDatabase(values, name) {
  const isObject = Object.prototype.toString.call(values) === '[object Object]';
  const items = isObject ? Object.entries(values).map(([database, value]) => `${database}=${value}`) : [];
  if (!isObject || !items.every((item) => /^\d+=[\w-]+$/.test(item))) {
    throw new TypeError(`${name} must map database numbers to policies, as in { 1: 'allkeys-lru' }`);
  }
  return items.join() || 'DEFAULT';
}

/** @type {Record<string, { encode: (value: any, name: string) => string | number, decode: (reply: any) => unknown }>} */
const KINDS = {
  number: { encode: check.integer, decode: (number) => number },
  choice: { encode: check.string, decode: (word) => word },
  boolean: { encode: (value, name) => (check.flag(value, name) ? 'yes' : 'no'), decode: (word) => word && word === 'yes' },
  byDatabase: {
    encode: encodeByDatabase,
    decode: (/** @type {string | null} */ text) => Object.fromEntries(text?.split(',').map((item) => item.split('=')) ?? []),
  },
};

/**
 * An older cluster omits the fields that it does not know, which then count as not set.
 * @param {Record<string, any>} fields the reply of PROJECT LIMITS
 */
const toSettings = (fields) => Object.fromEntries(Object.entries(TABLE).map(([name, [field, , , kind, fallback = null]]) =>
  [name, KINDS[kind].decode(fields[field] ?? null) ?? fallback]));

/**
 * Returns the keyword and the value of each given setting. An older cluster refuses those in `newer`.
 * @param {Record<string, unknown>} settings
 */
function settingOptions(settings) {
  /** @type {Record<'basic' | 'newer', (string | number)[][]>} */
  const options = { basic: [], newer: [] };
  for (const [name, [, keyword, level, kind]] of Object.entries(TABLE)) {
    const value = settings[name];
    if (value !== undefined) {
      // A choice, such as the state, has no default to return to.
      const word = value === null && kind !== 'choice' ? 'DEFAULT' : KINDS[kind].encode(value, name);
      options[level > FIRST_LEVEL ? 'newer' : 'basic'].push([keyword.toUpperCase(), word]);
    }
  }
  return options;
}

module.exports = { settingOptions, SETTINGS, toSettings };
