// Enforces that an argument is used or refused, never ignored. Each public function declares its parameters, and a call
// with further arguments fails before it has any effect. options.js checks the options. Because every call passes
// through here, this is also where a guest learns of the calls that its drain() waits for.
//
// Methods that only end something, such as close(), declare nothing: they serve as listeners of arbitrary events.
'use strict';

const { describeType } = require('./check.js');

/**
 * @typedef {object} Signature
 * @property {string} parameters as in 'key, options?', where a question mark means optional
 * @property {boolean} isAsync whether a refusal is a rejected promise
 * @property {boolean} [allowsIndex] whether a number after the first argument is the index that Array.from() and its
 *   like pass to a callback. This is not set where a caller could mean a ttl, a limit or a delay.
 * @property {boolean} [canWait] whether the last parameter has the option `wait`, with which the call waits for others
 * @property {(args: unknown[]) => unknown[]} [legacyArguments] selects the arguments that release 7a used, for a method
 *   that has gained a parameter since. It applies only with the option ignoreExtraArguments.
 */

/** @typedef {(call: Promise<any>) => Promise<any>} TrackCall registers a call for drain(), and returns its outcome */

/** @typedef {Omit<Signature, 'parameters' | 'isAsync'>} Traits */

/** @type {(parameters: string, traits?: Traits) => Signature} */
const resolves = (parameters, traits) => ({ parameters, isAsync: true, ...traits });

/** @type {(parameters: string, traits?: Traits) => Signature} */
const returns = (parameters, traits) => ({ parameters, isAsync: false, ...traits });

const INDEXED = { allowsIndex: true };
const WAITING = { canWait: true };

/**
 * Whether the arguments end with an element, its position and its collection, as map() and forEach() pass them.
 * @param {any[]} args
 */
function endsWithIteration(args) {
  const collection = args[args.length - 1];
  const position = args[args.length - 2];
  if (typeof collection !== 'object' || collection === null) {
    return false;
  }
  if (Array.isArray(collection)) {
    return Number.isInteger(position) && position in collection;
  }
  if (typeof collection.has === 'function') {
    return collection.has(position) === true;
  }
  return ['string', 'number'].includes(typeof position) && Object.hasOwn(collection, position) &&
    collection[position] === args[args.length - 3];
}

/**
 * Whether the arguments are an element, its index and, as some libraries add, the length of the collection.
 * @param {any[]} args
 */
const isElementAndIndex = (args) => Number.isSafeInteger(args[1]) && args[1] >= 0 &&
  (args.length === 2 || (args.length === 3 && Number.isSafeInteger(args[2]) && args[2] > args[1]));

/**
 * The handles with the option ignoreExtraArguments.
 * @type {WeakSet<object>}
 */
const lenientHandles = new WeakSet();

/**
 * Drops what release 7a ignored: the arguments after the last parameter, and a primitive or an array in place of the options.
 * @param {any[]} args
 * @param {number} count of the parameters
 * @param {boolean} dropsWrongOptions
 */
function withoutExtraArguments(args, count, dropsWrongOptions) {
  const last = args[count - 1];
  const hasWrongOptions = dropsWrongOptions && (typeof last !== 'object' || Array.isArray(last));
  return args.slice(0, count - Number(hasWrongOptions));
}

/**
 * Returns a function that reduces the arguments of a call to those that its caller meant, or throws a TypeError.
 * @param {string} name
 * @param {Signature} signature
 * @returns {(args: unknown[], handle?: any) => any[]}
 */
function argumentFilter(name, { parameters, allowsIndex = false, canWait = false, legacyArguments }) {
  const names = parameters === '' ? [] : parameters.split(', ');
  const required = Math.max(1, names.filter((parameter) => !parameter.endsWith('?')).length);
  // In a call with a ttl or a wait, wrong options could be meant as a condition or a duration.
  const dropsWrongOptions = names.at(-1) === 'options?' && !canWait && !names.some((parameter) => parameter.startsWith('ttl'));
  return (given, handle) => {
    let args = given;
    if (args.length >= required + 2 && endsWithIteration(args)) {
      args = args.slice(0, -2);
    } else if (allowsIndex && isElementAndIndex(args)) {
      args = args.slice(0, 1);
    }
    if (legacyArguments !== undefined && lenientHandles.has(handle)) {
      return legacyArguments(args);
    }
    if (args.length >= names.length && lenientHandles.has(handle)) {
      return withoutExtraArguments(args, names.length, dropsWrongOptions);
    }
    for (let i = names.length; i < args.length; i++) {
      if (args[i] !== undefined && args[i] !== null) {
        throw new TypeError(`${name}(${parameters}) has no use for argument ${i + 1}, which is ${describeType(args[i])}`);
      }
    }
    return args;
  };
}

/**
 * Returns a function like `run` that checks its arguments first.
 * @template {(...args: any[]) => any} Run
 * @param {string} name
 * @param {Signature} signature
 * @param {Run} run
 * @param {(self: any) => { trackCall?: TrackCall }} [linkOf] returns what may track the asynchronous calls of an object
 * @returns {Run}
 */
function withSignature(name, signature, run, linkOf) {
  const filter = argumentFilter(name, signature);
  const last = signature.parameters.split(', ').length - 1;
  /** @type {(this: unknown, ...args: unknown[]) => unknown} */
  const checked = function (...given) {
    try {
      const args = filter(given, this);
      // A call that waits for a lock or a job has no write to lose, and may be meant to outlast its caller.
      const isTracked = signature.isAsync && !(signature.canWait && args[last]?.wait > 0);
      // linkOf() throws if `this` is wrong. After the call, that would leave the call's promise unhandled.
      const trackCall = isTracked ? linkOf?.(this).trackCall : undefined;
      const result = run.apply(this, args);
      return trackCall?.(result) ?? result;
    } catch (error) {
      if (signature.isAsync) {
        return Promise.reject(error);
      }
      throw error;
    }
  };
  // Some libraries, such as Keyv and async, call a function differently if its prototype is that of async functions.
  Object.setPrototypeOf(checked, Object.getPrototypeOf(run));
  return /** @type {Run} */ (Object.defineProperties(checked, { name: { value: name }, length: { value: run.length } }));
}

/**
 * Applies withSignature() to the methods of a class.
 * @param {{ prototype: any }} Class
 * @param {Record<string, Signature>} signatures
 * @param {Parameters<typeof withSignature>[3]} [linkOf]
 */
function declareMethods({ prototype }, signatures, linkOf) {
  for (const [name, signature] of Object.entries(signatures)) {
    prototype[name] = withSignature(name, signature, prototype[name], linkOf);
  }
}

module.exports = { argumentFilter, declareMethods, INDEXED, lenientHandles, resolves, returns, WAITING, withSignature };
