// Values with what JSON has no form for: a Date, a Map, a Set, bytes, a BigInt, undefined. They are stored as a head
// and JSON with tags, as docs/nodejs.md draws them; what JSON expresses whole is stored as JSON alone.
'use strict';

const { fromBase64, isBuffer, toBase64 } = require('./bytes.js');
const { REQUEST_MAX, requestTooBig } = require('./errors.js');
const { classOf, hasPrivateState, warnOnce } = require('./lost-content.js');
const types = require('./types.js');

const HEAD = 'rich/1 '; // no JSON begins with it
const DEPTH_MAX = 1000; // objects within objects
const PARTS_MAX = REQUEST_MAX / 2; // each takes two bytes at least
const INSPECTED_MAX = 10000; // parts of a value that are searched for lost properties, which is slow
const RESTORED_CLASSES = new Set(['Object', 'Array', 'Date', 'Map', 'Set', 'Uint8Array', 'Buffer']);
const LONG_COUNTER = /^-?[1-9]\d{15,18}$/;
const KEY_SHOWN = 100; // characters
const STEPS_SHOWN = 20;

/**
 * @typedef {object} Writing
 * @property {string} key
 * @property {unknown[]} open the objects that the value at hand lies in, from the outermost on
 * @property {(string | number)[]} path where in each of them
 * @property {boolean} isTagged
 * @property {number} parts
 */

// --- writing -----------------------------------------------------------------------------------------------------

/** @param {string | number} step */
const shownStep = (step) => (typeof step === 'number' ? `[${step}]` : `.${step}`);

/**
 * @param {Writing} writing
 * @param {string} reason
 * @param {number} [depth]
 */
function refuse({ key, path }, reason, depth = path.length) {
  const shown = JSON.stringify(key.length > KEY_SHOWN ? `${key.slice(0, KEY_SHOWN)}...` : key);
  const place = path.slice(0, Math.min(depth, STEPS_SHOWN)).map(shownStep).join('') + (depth > STEPS_SHOWN ? '...' : '');
  return new TypeError(`the value of ${shown} cannot be stored: ${place || 'it'} ${reason}`);
}

/** @param {Writing} writing */
function refuseDepth(writing) {
  const seen = new Set();
  const again = writing.open.findIndex((object) => seen.size === seen.add(object).size);
  return again < 0
    ? refuse(writing, `is nested more than ${DEPTH_MAX} levels deep`)
    : refuse(writing, 'is a circular reference', again);
}

/**
 * @param {Writing} writing
 * @param {string} name
 * @param {unknown} content
 */
function tag(writing, name, content) {
  writing.isTagged = true;
  return { [`$${name}`]: content };
}

/**
 * @param {Writing} writing
 * @param {string | number} step
 * @param {unknown} value
 */
function partOf(writing, step, value) {
  writing.path.push(step);
  const plain = plainOf(writing, value);
  writing.path.pop();
  return plain;
}

/**
 * The array itself where JSON can express it.
 * @param {Writing} writing
 * @param {unknown[]} array
 */
function arrayOf(writing, array) {
  let plain = array;
  for (let i = 0; i < array.length; i++) {
    const part = partOf(writing, i, array[i]);
    if (part !== array[i]) {
      plain = plain === array ? array.slice() : plain;
      plain[i] = part;
    }
  }
  return plain;
}

/**
 * The object itself where JSON can express it.
 * @param {Writing} writing
 * @param {Record<string, unknown>} record
 */
function recordOf(writing, record) {
  const names = Object.keys(record);
  if (names.length === 1 && names[0].startsWith('$')) {
    // A name of its own, not a tag: another $ before it says so.
    return tag(writing, names[0], partOf(writing, names[0], record[names[0]]));
  }
  let plain = record;
  for (const name of names) {
    const value = record[name];
    const part = partOf(writing, name, value);
    if (part !== value) {
      plain = plain === record ? Object.assign(Object.create(null), record) : plain; // __proto__ is a name like others
      plain[name] = part;
    }
  }
  return plain;
}

/**
 * What JSON gives a content of their own.
 * @param {Writing} writing
 * @param {object} value
 */
function taggedOf(writing, value) {
  if (types.isDate(value)) {
    return tag(writing, 'date', Number.isNaN(value.getTime()) ? null : value.toISOString());
  }
  if (types.isUint8Array(value)) {
    return tag(writing, isBuffer(value) ? 'buffer' : 'bytes', toBase64(value));
  }
  if (types.isMap(value)) {
    return tag(writing, 'map', arrayOf(writing, Array.from(value)));
  }
  return types.isSet(value) ? tag(writing, 'set', arrayOf(writing, Array.from(value))) : undefined;
}

/**
 * Refuses an object whose state cannot be read, and warns about one that is stored without its class or some properties.
 * @param {Writing} writing
 * @param {object} value
 * @param {() => number} countStored returns how many of its own properties are stored
 */
function checkLoss(writing, value, countStored) {
  const name = classOf(value);
  if (!RESTORED_CLASSES.has(name)) {
    if (hasPrivateState(value)) {
      throw refuse(writing, `is of class ${name}, whose private state would be lost`);
    }
    warnOnce(name, `kv stores the data of an instance of ${name}, but not its class`);
  } else if (writing.parts < INSPECTED_MAX && !ArrayBuffer.isView(value)) {
    const stored = countStored();
    if (stored < INSPECTED_MAX && Reflect.ownKeys(value).length > stored) {
      warnOnce(`properties of ${name}`, `kv does not store the symbol-keyed, non-enumerable or added properties of the ${name} in a value`);
    }
  }
}

/**
 * @param {Writing} writing
 * @param {object} value
 * @returns {unknown}
 */
function objectOf(writing, value) {
  if (Array.isArray(value)) {
    checkLoss(writing, value, () => value.length + 1);
    return arrayOf(writing, value);
  }
  const kind = Object.prototype.toString.call(value).slice(8, -1);
  const tagged = kind === 'Object' ? undefined : taggedOf(writing, value);
  if (tagged !== undefined) {
    checkLoss(writing, value, () => 0);
    return tagged;
  }
  if ('toJSON' in value && typeof value.toJSON === 'function') {
    return plainOf(writing, value.toJSON(''));
  }
  if (kind !== 'Object') {
    if (types.isBoxedPrimitive(value)) {
      return plainOf(writing, value.valueOf());
    }
    if (types.isError(value) || ArrayBuffer.isView(value) || Object.keys(value).length === 0) {
      throw refuse(writing, `is of type ${kind}, whose content would be lost`);
    }
  }
  checkLoss(writing, value, () => Object.keys(value).length);
  return recordOf(writing, /** @type {Record<string, unknown>} */ (value));
}

/**
 * What JSON can express, with tags for the rest.
 * @param {Writing} writing
 * @param {unknown} value
 * @returns {unknown}
 */
function plainOf(writing, value) {
  writing.parts++;
  if (writing.parts > PARTS_MAX) {
    throw requestTooBig();
  }
  switch (typeof value) {
    case 'string':
    case 'boolean':
      return value;
    case 'number':
      return Number.isFinite(value) && !Object.is(value, -0)
        ? value
        : tag(writing, 'number', Object.is(value, -0) ? '-0' : String(value));
    case 'bigint':
      return tag(writing, 'bigint', String(value));
    case 'undefined':
      return tag(writing, 'undefined', true);
    case 'object':
      break;
    default:
      throw refuse(writing, `is a ${typeof value}`);
  }
  if (value === null) {
    return null;
  }
  if (writing.open.push(value) > DEPTH_MAX) {
    throw refuseDepth(writing);
  }
  const plain = objectOf(writing, value);
  writing.open.pop();
  return plain;
}

/**
 * The text that stands for a value.
 * @param {unknown} value
 * @param {string} key for what is said of it
 */
function encode(value, key) {
  /** @type {Writing} */
  const writing = { key, open: [], path: [], isTagged: false, parts: 0 };
  if (value === undefined) {
    throw refuse(writing, 'is undefined');
  }
  const plain = plainOf(writing, value);
  let text;
  try {
    text = JSON.stringify(plain);
  } catch (error) {
    throw Object.assign(requestTooBig(), { cause: error }); // longer than a string can be
  }
  return writing.isTagged ? HEAD + text : text;
}

// --- reading -----------------------------------------------------------------------------------------------------

/** @param {string} what */
const malformed = (what) => new SyntaxError(`cannot decode a value stored with { values: 'rich' }: ${what} is not valid`);

/** @param {unknown} content */
function textIn(content) {
  if (typeof content !== 'string') {
    throw malformed('the content of a type tag');
  }
  return content;
}

/** @param {unknown} content */
function arrayIn(content) {
  if (!Array.isArray(content)) {
    throw malformed('the content of a type tag');
  }
  return content;
}

const NUMBERS = new Map([['-0', -0], ['NaN', NaN], ['Infinity', Infinity], ['-Infinity', -Infinity]]);

/** @type {[tag: string, make: (content: unknown, depth: number) => unknown][]} */
const MAKERS = [
  ['$bigint', (content) => BigInt(textIn(content))],
  ['$buffer', (content) => fromBase64(textIn(content))],
  ['$bytes', (content) => Uint8Array.from(fromBase64(textIn(content)))],
  ['$date', (content) => new Date(content === null ? NaN : textIn(content))],
  ['$map', (content, depth) => new Map(arrayIn(content).map((pair) => {
    const [name, item] = arrayIn(pair);
    return [valueOf(name, depth), valueOf(item, depth)];
  }))],
  ['$number', (content) => {
    const number = NUMBERS.get(textIn(content));
    if (number === undefined) {
      throw malformed('a number');
    }
    return number;
  }],
  ['$set', (content, depth) => new Set(arrayIn(content).map((item) => valueOf(item, depth)))],
  ['$undefined', () => undefined],
];
const TAGS = new Map(MAKERS);

/**
 * Without a setter's help: __proto__ is a name like others.
 * @param {object} object
 * @param {string} name
 * @param {unknown} value
 */
function put(object, name, value) {
  Object.defineProperty(object, name, { value, configurable: true, enumerable: true, writable: true });
}

/**
 * @param {Record<string, unknown>} record
 * @param {number} depth
 */
function fromRecord(record, depth) {
  const names = Object.keys(record);
  const [first] = names;
  if (names.length !== 1 || !first.startsWith('$')) {
    for (const name of names) {
      const value = valueOf(record[name], depth);
      if (value !== record[name]) {
        put(record, name, value);
      }
    }
    return record;
  }
  if (first.startsWith('$$')) {
    const own = {};
    put(own, first.slice(1), valueOf(record[first], depth));
    return own;
  }
  const make = TAGS.get(first);
  if (make === undefined) {
    throw malformed(`the type tag ${first.slice(0, KEY_SHOWN)}`);
  }
  return make(record[first], depth);
}

/**
 * @param {unknown} plain out of JSON, which is changed
 * @param {number} depth
 * @returns {unknown}
 */
function valueOf(plain, depth) {
  if (plain === null || typeof plain !== 'object') {
    return plain;
  }
  if (depth > DEPTH_MAX) {
    throw malformed(`nesting of more than ${DEPTH_MAX} levels`);
  }
  if (!Array.isArray(plain)) {
    return fromRecord(/** @type {Record<string, unknown>} */ (plain), depth + 1);
  }
  plain.forEach((item, i) => {
    plain[i] = valueOf(item, depth + 1);
  });
  return plain;
}

/**
 * The value that a text stands for, be it JSON or with a head. Throws what JSON.parse throws.
 * @param {string} text
 * @returns {any}
 */
function decode(text) {
  // A number that set() stored always prints as its stored text. Any other long integer is a counter that would be rounded.
  if (text.length <= 20 && LONG_COUNTER.test(text) && String(Number(text)) !== text) {
    return BigInt(text);
  }
  return text.startsWith(HEAD) ? valueOf(JSON.parse(text.slice(HEAD.length)), 0) : JSON.parse(text);
}

/** @param {string | null} text */
const isBigInt = (text) => text !== null && text.startsWith(`${HEAD}{"$bigint":`);

module.exports = { decode, encode, isBigInt };
