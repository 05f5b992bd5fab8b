// Opens a store over the addon, or over HTTP if the nodes are HTTP URLs.
'use strict';

const { EventEmitter } = require('node:events');

const { Batch } = require('./batch.js');
const check = require('./check.js');
const { errorFor } = require('./errors.js');
const { Option } = require('./native.js');
const { refuseUnknown } = require('./options.js');
const { INDEXED, resolves, withSignature } = require('./signatures.js');
const { connectOptions, defineStore, whenAnswered } = require('./store.js');
const { isDebugged } = require('./trace.js');

const DEFAULT_TIMEOUT = 5000; // the library's
const NUMBERS = /** @type {const} */ ([
  'timeout', 'connectTimeout', 'probeInterval', 'stallTimeout', 'topologyInterval', 'maxRequests',
  'maxBytes', 'maxReply',
]);
const KNOWN = ['nodes', 'user', 'secret', 'tls', 'exactlyOnce', ...NUMBERS];
const TLS_OPTIONS = /** @type {const} */ (['ca', 'cert', 'key', 'servername']);

const Store = defineStore(EventEmitter);

/** @typedef {import('./index.js').ConnectOptions} ConnectOptions */

/** @param {ConnectOptions} options */
function seedsOf({ nodes, tls }) {
  const list = typeof nodes === 'string' ? nodes.split(',') : nodes;
  if (!Array.isArray(list) || list.length === 0 || !list.every((node) => typeof node === 'string' && node)) {
    throw new TypeError('nodes must list at least one address, such as 127.0.0.1:7101');
  }
  return list.map((node) => (tls && !node.includes('://') ? `rediss://${node}` : node)).join(',');
}

/**
 * Converts a value that cannot be a path to PEM text. The C library would take text without a BEGIN line for a path.
 * @param {unknown} value
 * @param {string} name
 */
function pemOf(value, name) {
  if (typeof value !== 'string' && !ArrayBuffer.isView(value)) {
    throw new TypeError(`${name} must be a string or a Buffer, not ${check.describeType(value)}`);
  }
  const text = typeof value === 'string' ? value : new TextDecoder().decode(check.bytes(value));
  if (!text.includes('-----BEGIN')) {
    throw errorFor('TLS', `${name} is not PEM text: it has no BEGIN line`);
  }
  return text.replace(/^\uFEFF/, '');
}

/**
 * @param {typeof TLS_OPTIONS[number]} option
 * @param {unknown} value
 */
function tlsTextOf(option, value) {
  const name = `tls.${option}`;
  if (typeof value === 'string' || option === 'servername') {
    return check.string(value, name);
  }
  if (option !== 'ca' || !Array.isArray(value)) {
    return pemOf(value, name);
  }
  if (value.length === 0) {
    throw new TypeError('tls.ca must not be an empty array');
  }
  return Array.from(value, (item, i) => pemOf(item, `${name}[${i}]`)).join('\n');
}

/**
 * Returns [option, name, value, ...] for the addon.
 * @param {ConnectOptions} options
 */
function settingsOf(options) {
  refuseUnknown('connect()', options, KNOWN);
  const settings = isDebugged ? [Option.debug, 'debug', 1] : [];
  for (const name of NUMBERS) {
    if (options[name] !== undefined) {
      settings.push(Option[name], name, check.integer(options[name], name));
    }
  }
  if (options.exactlyOnce !== undefined) {
    settings.push(Option.exactlyOnce, 'exactlyOnce', options.exactlyOnce ? 1 : 0);
  }
  for (const name of /** @type {const} */ (['user', 'secret'])) {
    if (options[name] !== undefined) {
      settings.push(Option[name], name, check.string(options[name], name));
    }
  }
  const tls = options.tls === true || !options.tls ? {} : options.tls;
  refuseUnknown('tls', tls, TLS_OPTIONS);
  for (const name of TLS_OPTIONS.filter((option) => Object.hasOwn(tls, option))) {
    settings.push(Option[name], `tls.${name}`, tlsTextOf(name, tls[name]));
  }
  return settings;
}

/** @param {unknown} given */
async function connect(given) {
  const options = connectOptions(given);
  if ([options.nodes].flat().some((node) => typeof node === 'string' && /^https?:\/\//i.test(node))) {
    return require('./fetch.js').connect(options);
  }
  const { maxRequests, maxBytes } = options;
  const batch = Object.assign(new Batch(), { timeout: options.timeout ?? DEFAULT_TIMEOUT, maxRequests, maxBytes });
  batch.keepsOrder = options.exactlyOnce === undefined || options.exactlyOnce ? undefined : false;
  batch.open(seedsOf(options), settingsOf(options));
  return whenAnswered(new Store(batch), options);
}

module.exports = { connect: withSignature('connect', resolves('options', INDEXED), connect) };
