// The kv of a sandbox, which reaches its project through a host (lib/host.js). It needs no addon, network or credential.
'use strict';

const check = require('./check.js');
const { KvError } = require('./errors.js');
const { GuestLink, LINEARIZABLE } = require('./guest-link.js');
const { Kv } = require('./kv.js');
const { optionsOf } = require('./options.js');
const { probeOrder } = require('./strict-order.js');
const { INDEXED, resolves, withSignature } = require('./signatures.js');

const GREETING_MS = 30000;

/**
 * @param {unknown} channel
 * @param {{ timeout?: number, values?: 'json' | 'rich', strictOrder?: boolean, ignoreExtraArguments?: boolean }} [options]
 */
async function connectGuest(channel, options) {
  optionsOf(options, ['timeout', 'values', 'strictOrder', 'ignoreExtraArguments'], 'connectGuest()');
  const timeout = check.timeout(options?.timeout) || GREETING_MS;
  check.form(options?.values);
  const { strictOrder = false, ignoreExtraArguments = false } = options || {};
  check.flag(strictOrder, 'strictOrder');
  check.flag(ignoreExtraArguments, 'ignoreExtraArguments');
  const link = new GuestLink(channel);
  const welcome = await link.greet(timeout);
  if (strictOrder && link.keepsOrder === false) {
    link.close();
    throw new KvError('UNSUPPORTED', 'strictOrder needs a host that keeps the order of calls: upgrade its package, and do not set exactlyOnce: false');
  }
  const values = options?.values ?? welcome.values;
  /** @type {any} */
  let leadingKv; // Most invocations never need it.
  const leading = () => (leadingKv ??= new Kv(link, LINEARIZABLE, welcome.project, 0, { values }));
  if (strictOrder && !link.keepsOrder) {
    await probeOrder(link, (words) => leading().command(words, { timeout: options?.timeout })).catch((error) => {
      link.close();
      throw error;
    });
  }
  const isEventual = welcome.eventual === true;
  const kv = new Kv(link, 0, welcome.project, 0,
    { values, isEventual, strictOrder, ignoreExtraArguments, leading: /** @type {any} */ (welcome.linearizable === true ? undefined : leading) });
  // Assigning further properties would make V8 store the object as a hash table, which slows down every call.
  return Object.defineProperties(kv, Object.getOwnPropertyDescriptors({ close: () => link.close(), drain: () => link.drain() }));
}

module.exports = { connectGuest: withSignature('connectGuest', resolves('channel, options?', INDEXED), connectGuest), KvError };
