// Recognizes built-in objects of any realm. Unlike node:util, this also works in a bundle that cannot load modules.
'use strict';

/**
 * A built-in method throws unless its receiver is of the method's class.
 * @param {Function} method
 * @param {object} value
 */
function accepts(method, value) {
  try {
    method.call(value);
    return true;
  } catch {
    return false;
  }
}

/** @param {object} value */
const tagOf = (value) => Object.prototype.toString.call(value).slice(8, -1);

/**
 * Exceptions are slow, so the method is tried only on a likely instance.
 * @param {'Date' | 'Map' | 'Set' | 'Number' | 'String' | 'Boolean' | 'BigInt' | 'Symbol'} name
 * @param {string} method
 * @returns {any} a type predicate
 */
const testFor = (name, method) => (/** @type {object} */ value) =>
  (value instanceof globalThis[name] || tagOf(value) === name) && accepts(Reflect.get(globalThis[name].prototype, method), value);

/** @type {(value: object) => value is Date} */
const isDate = testFor('Date', 'getTime');
/** @type {(value: object) => value is Map<unknown, unknown>} */
const isMap = testFor('Map', 'has');
/** @type {(value: object) => value is Set<unknown>} */
const isSet = testFor('Set', 'has');
const BOXES = /** @type {const} */ (['Number', 'String', 'Boolean', 'BigInt', 'Symbol']).map((name) => testFor(name, 'valueOf'));

/**
 * @param {unknown} value
 * @returns {value is Uint8Array}
 */
const isUint8Array = (value) => ArrayBuffer.isView(value) && (value instanceof Uint8Array || tagOf(value) === 'Uint8Array');
/** @type {(value: object) => boolean} */
const isBoxedPrimitive = (value) => BOXES.some((isBox) => isBox(value));
/** @type {(value: object) => boolean} */
const isError = (value) => value instanceof Error || tagOf(value) === 'Error';

module.exports = { isBoxedPrimitive, isDate, isError, isMap, isSet, isUint8Array };
