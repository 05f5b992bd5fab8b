// Binds the methods of each kv, so that they can be passed on: keys.map(kv.get), const { get, set } = kv.
//
// Every invocation of a function creates a kv. V8 binds a function ten times faster if its name and length come from its
// source text, which is not true of the functions from signatures.js. Each method therefore gets a literal one in front.
'use strict';

/* eslint-disable no-unused-vars -- The parameters give each function its length. */
/** @type {(methods: Record<string, Function>) => Record<string, (...args: unknown[]) => unknown>} */
const forwardersTo = (methods) => ({
  get(key, options) { return methods.get.apply(this, arguments); },
  set(key, value, ttl, options) { return methods.set.apply(this, arguments); },
  has(key, options) { return methods.has.apply(this, arguments); },
  delete(key, options) { return methods.delete.apply(this, arguments); },
  clear(options) { return methods.clear.apply(this, arguments); },
  getMany(keys, options) { return methods.getMany.apply(this, arguments); },
  setMany(entries, options) { return methods.setMany.apply(this, arguments); },
  deleteMany(keys, options) { return methods.deleteMany.apply(this, arguments); },
  deletePrefix(prefix, options) { return methods.deletePrefix.apply(this, arguments); },
  count(prefix, options) { return methods.count.apply(this, arguments); },
  getText(key, options) { return methods.getText.apply(this, arguments); },
  setText(key, value, ttl, options) { return methods.setText.apply(this, arguments); },
  getBytes(key, options) { return methods.getBytes.apply(this, arguments); },
  setBytes(key, value, ttl, options) { return methods.setBytes.apply(this, arguments); },
  getStream(key, options) { return methods.getStream.apply(this, arguments); },
  setStream(key, source, ttl, options) { return methods.setStream.apply(this, arguments); },
  getManyText(keys, options) { return methods.getManyText.apply(this, arguments); },
  setManyText(entries, options) { return methods.setManyText.apply(this, arguments); },
  update(key, change, ttl, options) { return methods.update.apply(this, arguments); },
  getOrSet(key, load, ttl, options) { return methods.getOrSet.apply(this, arguments); },
  atomic() { return methods.atomic.apply(this, arguments); },
  lock(name, options) { return methods.lock.apply(this, arguments); },
  queue(name) { return methods.queue.apply(this, arguments); },
  incr(key) { return methods.incr.apply(this, arguments); },
  getVersioned(key, options) { return methods.getVersioned.apply(this, arguments); },
  cas(key, version, value, ttl, options) { return methods.cas.apply(this, arguments); },
  casDelete(key, version, options) { return methods.casDelete.apply(this, arguments); },
  ttl(key, options) { return methods.ttl.apply(this, arguments); },
  expire(key, ttl, options) { return methods.expire.apply(this, arguments); },
  persist(key, options) { return methods.persist.apply(this, arguments); },
  usage(options) { return methods.usage.apply(this, arguments); },
  list(prefix, options) { return methods.list.apply(this, arguments); },
  listPage(prefix, cursor, count, options) { return methods.listPage.apply(this, arguments); },
  watch(prefix, options) { return methods.watch.apply(this, arguments); },
  command(args, options) { return methods.command.apply(this, arguments); },
});
/* eslint-enable no-unused-vars */

/**
 * Prepares the methods of the class, and returns the function that binds them to an instance.
 * @param {{ prototype: any }} Class
 * @returns {(kv: object) => void}
 */
function methodBinder({ prototype }) {
  const names = Object.getOwnPropertyNames(prototype).filter((name) => name !== 'constructor');
  const forwarders = forwardersTo(Object.fromEntries(names.map((name) => [name, prototype[name]])));
  for (const [name, forwarder] of Object.entries(forwarders)) {
    prototype[name] = Object.setPrototypeOf(forwarder, Object.getPrototypeOf(prototype[name])); // keeps it async
  }
  return (kv) => {
    for (const name of names) {
      Object.defineProperty(kv, name, { value: prototype[name].bind(kv), writable: true, configurable: true });
    }
  };
}

module.exports = { methodBinder };
