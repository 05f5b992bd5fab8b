// Detects and reports the parts of an object that storing its enumerable properties would lose.
'use strict';

const WARNINGS_MAX = 100;

// Private fields are invisible to reflection, so the source of the class is searched for an access that is not a call.
const PRIVATE_FIELD = /\bthis\s*\.#[\p{ID_Continue}$]+(?![\p{ID_Continue}$(])/u;

/** @type {Set<string>} */
const warned = new Set();
/** @type {WeakMap<object, boolean>} */
const privateFields = new WeakMap(); // by prototype

/**
 * @param {string} kind
 * @param {string} text
 */
function warnOnce(kind, text) {
  if (!warned.has(kind) && warned.size < WARNINGS_MAX) {
    warned.add(kind);
    try {
      globalThis.process.emitWarning(text, { type: 'KvWarning', code: 'KV_CONTENT_LOST' });
    } catch {
      console.warn(`[KV_CONTENT_LOST] ${text}`); // edge runtimes have no such function, or one that throws
    }
  }
}

/**
 * Returns the name of an object's class. Names, unlike prototypes, are the same in every realm.
 * @param {object} value
 * @returns {string}
 */
function classOf(value) {
  return String(Object.getPrototypeOf(value)?.constructor?.name ?? 'Object') || '(anonymous)';
}

/**
 * @param {object | null} prototype
 * @returns {boolean}
 */
function usesPrivateFields(prototype) {
  if (prototype === null) {
    return false;
  }
  let uses = privateFields.get(prototype);
  if (uses === undefined) {
    const { constructor } = prototype;
    const source = typeof constructor === 'function' ? Function.prototype.toString.call(constructor) : '';
    uses = PRIVATE_FIELD.test(source) || usesPrivateFields(Object.getPrototypeOf(prototype));
    privateFields.set(prototype, uses);
  }
  return uses;
}

/**
 * Returns whether an instance keeps state outside its properties. Compilers turn private fields into WeakMaps; such an
 * instance is recognized by having getters but no properties.
 * @param {object} value
 */
function hasPrivateState(value) {
  if (classOf(value) === 'Object') {
    return false;
  }
  const prototype = Object.getPrototypeOf(value);
  return usesPrivateFields(prototype) ||
    (Object.keys(value).length === 0 && Object.values(Object.getOwnPropertyDescriptors(prototype)).some(({ get }) => get));
}

module.exports = { classOf, hasPrivateState, warnOnce };
