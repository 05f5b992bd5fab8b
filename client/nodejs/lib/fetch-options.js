// Validates the options of a store that uses HTTP.
'use strict';

const check = require('./check.js');
const { errorOf } = require('./errors.js');
const { refuseUnknown } = require('./options.js');

// The default, the minimum and the maximum.
const NUMBERS = {
  timeout: [5000, 1, 86400000],
  stallTimeout: [2000, 100, 3600000],
  maxRequests: [100000, 1, 10000000],
  maxBytes: [256 << 20, 64 << 10, 2 ** 40],
  maxReply: [160 << 20, 64 << 10, 1 << 30],
};
const KNOWN = ['nodes', 'user', 'secret', 'exactlyOnce', 'fetch', ...Object.keys(NUMBERS)];

/** @typedef {ReturnType<typeof settingsOf>} Settings */

/**
 * The message omits the text, which may contain a secret.
 * @param {unknown} text
 */
function urlOf(text) {
  try {
    const { protocol, origin, pathname, href } = new URL(check.text(text));
    if (['http:', 'https:'].includes(protocol) && href === origin + pathname) {
      return href.replace(/\/$/, '');
    }
  } catch {
    // Reported below.
  }
  throw new TypeError('nodes must list HTTP URLs without credentials or a query, such as https://kv1:7301');
}

/**
 * fetch() would quote an invalid header, and thus the secret, in its error.
 * @param {unknown} value
 * @param {string} name
 */
function checkSecret(value, name) {
  if (typeof value !== 'string' || !/^[ -~]{0,1024}$/.test(value)) {
    throw new TypeError(`${name} must be a string of at most 1024 printable ASCII characters`);
  }
  return value;
}

/** @param {import('./fetch.js').FetchOptions} options */
function settingsOf(options) {
  refuseUnknown('a store that uses HTTP', options, KNOWN);
  const { nodes, user = 'default', secret = '', exactlyOnce = true, fetch: custom } = options;
  const list = typeof nodes === 'string' ? nodes.split(',') : nodes;
  if (typeof (custom ?? globalThis.fetch) !== 'function') {
    throw new TypeError('the option fetch must be a function');
  }
  if ((options.user === undefined) !== (secret === '')) {
    throw errorOf(1, 'the options user and secret must be given together');
  }
  const number = (/** @type {keyof NUMBERS} */ name) => {
    const [normal, least, most] = NUMBERS[name];
    const value = check.integer(options[name] ?? normal, name);
    if (value < least || value > most) {
      throw errorOf(1, `the option ${name} must be from ${least} to ${most}`);
    }
    return value;
  };
  return {
    urls: [...new Set((Array.isArray(list) && list.length > 0 ? list : [undefined]).map(urlOf))],
    user: checkSecret(user, 'user'),
    secret: checkSecret(secret, 'secret'),
    exactlyOnce: check.flag(exactlyOnce, 'exactlyOnce'),
    /** @type {typeof fetch} Some runtimes refuse a fetch() that is called as a method of another object. */
    fetch: (url, init) => (custom ?? fetch)(String(url), init),
    timeout: number('timeout'),
    stallTimeout: number('stallTimeout'),
    maxRequests: number('maxRequests'),
    maxBytes: number('maxBytes'),
    maxReply: number('maxReply'),
  };
}

module.exports = { checkSecret, settingsOf };
