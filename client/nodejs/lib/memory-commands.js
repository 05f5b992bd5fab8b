// The servers' commands on keys (docs/commands.md), over the rows of the in-memory kv.
//
// A handler gets the words of its command as bytes, and gives null for nil, true for OK, a string for
// another status, a BigInt for an integer, bytes for a string, and arrays of these.
'use strict';

const TABLE = require('./command-table.js');
const { atomic } = require('./memory-atomic.js');
const { browse } = require('./memory-browse.js');
const { addFloats } = require('./memory-floats.js');
const { matches } = require('./memory-glob.js');
const { QUEUE_HANDLERS } = require('./memory-queue.js');
const { Refusal, stringOf, stringOrNull } = require('./memory-rows.js');
const {
  bytesOfKey, checkSize, EXPIRIES, expiryOf, integer, integerOf, INTEGER_MAX, keyOf, keysOf, notInteger, patternOf, refuse,
  syntaxError, upper,
  withMissingKeys,
} = require('./memory-words.js');

/** @typedef {import('./memory-rows.js').Rows} Rows */
/** @typedef {import('./memory-rows.js').Row} Row */
/** @typedef {null | true | string | bigint | Uint8Array | any[]} Answer */
/** @typedef {(rows: Rows, words: Buffer[]) => Answer} Handler */

const ANSWER_MAX = 64 * 1024 * 1024;
const SCAN_MAX = 10000;

// --- writing -----------------------------------------------------------------------------------

/**
 * @param {Rows} rows
 * @param {string} key
 * @param {Row['value']} value
 * @param {number} expiresAt
 */
function store(rows, key, value, expiresAt) {
  rows.checkQuota(key.length + value.length, rows.bytesOf(key));
  rows.put(key, value, expiresAt);
}

/**
 * Under the expiry that the key has.
 * @param {Rows} rows
 * @param {string} key
 * @param {Uint8Array} value
 */
function change(rows, key, value) {
  store(rows, key, value, rows.find(key)?.expiresAt ?? 0);
}

/**
 * @param {Rows} rows
 * @param {string[]} keys
 */
function removeAll(rows, keys) {
  let n = 0n;
  for (const key of keys) {
    if (rows.find(key) !== undefined) {
      rows.remove(key, 'del');
      n++;
    }
  }
  return n;
}

// --- expiry ------------------------------------------------------------------------------------

/** @param {string[]} flags */
function checkExpireFlags(flags) {
  const unknown = flags.find((flag) => !['NX', 'XX', 'GT', 'LT'].includes(flag.toUpperCase()));
  if (unknown !== undefined) {
    throw refuse(`Unsupported option ${unknown.slice(0, 128)}`);
  }
  const has = new Set(flags.map((flag) => flag.toUpperCase()));
  if (has.has('NX') && has.size > 1) {
    throw refuse('NX and XX, GT or LT options at the same time are not compatible');
  }
  if (has.has('GT') && has.has('LT')) {
    throw refuse('GT and LT options at the same time are not compatible');
  }
  return has;
}

/**
 * @param {string} option
 * @param {string} name
 * @returns {Handler}
 */
const expire = (option, name) => (rows, words) => {
  const flags = checkExpireFlags(words.slice(3).map((word) => word.toString()));
  const number = integer(words[2]);
  const { unit } = /** @type {{unit: bigint}} */ (EXPIRIES.get(option));
  if (number < (-INTEGER_MAX - 1n) / unit) {
    throw refuse(`invalid expire time in '${name}' command`);
  }
  const expiresAt = number > 0n ? expiryOf(rows, option, words[2], name) : 1;
  const key = keyOf(words[1]);
  const row = rows.find(key);
  const old = row?.expiresAt || Infinity;
  const blocked =
    (flags.has('NX') && old !== Infinity) || (flags.has('XX') && old === Infinity) ||
    (flags.has('GT') && expiresAt <= old) || (flags.has('LT') && expiresAt >= old);
  if (row === undefined || blocked) {
    return 0n;
  }
  rows.touch(key, row, expiresAt);
  return 1n;
};

/** @type {Handler} */
function persist(rows, words) {
  const key = keyOf(words[1]);
  const row = rows.find(key);
  if (row === undefined || row.expiresAt === 0) {
    return 0n;
  }
  rows.touch(key, row, 0);
  return 1n;
}

/**
 * Time to live (`from` the present) or time of expiry; -2: missing, -1: never.
 * @param {(rows: Rows) => number} from
 * @param {boolean} inSeconds
 * @returns {Handler}
 */
const time = (from, inSeconds) => (rows, words) => {
  const row = rows.find(keyOf(words[1]));
  if (row === undefined || row.expiresAt === 0) {
    return row === undefined ? -2n : -1n;
  }
  const ms = row.expiresAt - from(rows);
  return BigInt(inSeconds ? Math.floor((ms + 500) / 1000) : ms);
};

// --- SET and its kin ---------------------------------------------------------------------------

/**
 * @typedef {object} SetOptions
 * @property {Set<string>} flags
 * @property {[option: string, word: Buffer] | null} expiry
 * @property {[option: string, word: Buffer] | null} condition
 */

/**
 * @param {Buffer[]} words
 * @returns {SetOptions}
 */
function setOptions(words) {
  /** @type {SetOptions} */
  const options = { flags: new Set(), expiry: null, condition: null };
  for (let i = 3; i < words.length; i++) {
    const word = upper(words[i]);
    if (['NX', 'XX', 'GET', 'KEEPTTL'].includes(word)) {
      options.flags.add(word);
    } else if (i + 1 < words.length && ['IFEQ', 'IFVER'].includes(word) && options.condition === null) {
      options.condition = [word, words[++i]];
    } else if (i + 1 < words.length && EXPIRIES.has(word) && options.expiry === null) {
      options.expiry = [word, words[++i]];
    } else {
      throw syntaxError();
    }
  }
  const { flags, expiry, condition } = options;
  const conditions = Number(flags.has('NX')) + Number(flags.has('XX')) + Number(condition !== null);
  if (conditions > 1 || (flags.has('KEEPTTL') && expiry !== null)) {
    throw syntaxError();
  }
  return options;
}

/**
 * A function that tells whether IFEQ or IFVER holds.
 * @param {[option: string, word: Buffer] | null} condition
 * @returns {(row: Row | undefined) => boolean}
 */
function conditionOf(condition) {
  if (condition === null) {
    return () => true;
  }
  const [option, word] = condition;
  if (option === 'IFEQ') {
    checkSize(word.length);
    return (row) => row !== undefined && word.equals(stringOf(row.value));
  }
  const version = integer(word);
  if (version < 0n) {
    throw notInteger();
  }
  return (row) => BigInt(row?.version ?? 0) === version;
}

/** @type {Handler} */
function set(rows, words) {
  const { flags, expiry, condition } = setOptions(words);
  const expiresAt = expiry === null ? 0 : expiryOf(rows, expiry[0], expiry[1], 'set');
  const key = keyOf(words[1]);
  const value = words[2];
  checkSize(value.length);
  const holds = conditionOf(condition);
  const old = rows.find(key);
  const oldValue = flags.has('GET') ? rows.string(key) : undefined;
  const blocked =
    !holds(old) || (flags.has('NX') && old !== undefined) || (flags.has('XX') && old === undefined);
  if (!blocked) {
    setValue(rows, key, value, flags.has('KEEPTTL') ? old?.expiresAt ?? 0 : expiresAt);
  }
  if (flags.has('GET')) {
    return oldValue ?? null;
  }
  return blocked ? null : true;
}

/**
 * A value that has expired already takes the old one with it.
 * @param {Rows} rows
 * @param {string} key
 * @param {Buffer} value
 * @param {number} expiresAt
 */
function setValue(rows, key, value, expiresAt) {
  if (expiresAt === 0 || expiresAt > rows.now) {
    store(rows, key, value, expiresAt);
  } else if (rows.find(key) !== undefined) {
    rows.remove(key, 'del');
  }
}

/**
 * @param {string} option
 * @param {string} name
 * @returns {Handler}
 */
const setExpiring = (option, name) => (rows, words) => {
  const expiresAt = expiryOf(rows, option, words[2], name);
  const key = keyOf(words[1]);
  checkSize(words[3].length);
  store(rows, key, words[3], expiresAt);
  return true;
};

/**
 * @param {boolean} onlyNew
 * @param {string} name
 * @returns {Handler}
 */
const setMany = (onlyNew, name) => (rows, words) => {
  if (words.length % 2 === 0) {
    throw refuse(`wrong number of arguments for '${name}' command`);
  }
  /** @type {Map<string, Buffer>} */
  const pairs = new Map();
  for (let i = 1; i < words.length; i += 2) {
    const key = keyOf(words[i]);
    checkSize(words[i + 1].length);
    pairs.set(key, words[i + 1]);
  }
  if (onlyNew && [...pairs.keys()].some((key) => rows.find(key) !== undefined)) {
    return 0n;
  }
  let added = 0;
  let removed = 0;
  for (const [key, value] of pairs) {
    added += key.length + value.length;
    removed += rows.bytesOf(key);
  }
  rows.checkQuota(added, removed);
  pairs.forEach((value, key) => rows.put(key, value, 0));
  return onlyNew ? 1n : true;
};

/** @type {Handler} */
function deleteMatching(rows, words) {
  const key = keyOf(words[1]);
  if (words.length !== 2 && (words.length !== 4 || !['IFEQ', 'IFVER'].includes(upper(words[2])))) {
    throw syntaxError();
  }
  const holds = conditionOf(words.length === 2 ? null : [upper(words[2]), words[3]]);
  return holds(rows.find(key)) ? removeAll(rows, [key]) : 0n;
}

/** @type {Handler} */
function getAndExpire(rows, words) {
  const option = words.length > 2 ? upper(words[2]) : '';
  const persists = words.length === 3 && option === 'PERSIST';
  if (words.length > 2 && !persists && !(words.length === 4 && EXPIRIES.has(option))) {
    throw syntaxError();
  }
  const expiresAt = words.length === 4 ? expiryOf(rows, option, words[3], 'getex') : 0;
  const key = keyOf(words[1]);
  const row = rows.find(key);
  const value = rows.string(key);
  if (row !== undefined && words.length > 2) {
    rows.touch(key, row, expiresAt);
  }
  return value ?? null;
}

// --- numbers -----------------------------------------------------------------------------------

/**
 * @param {Rows} rows
 * @param {Buffer} word
 * @param {bigint} by
 */
function increment(rows, word, by) {
  const key = keyOf(word);
  const row = rows.find(key);
  const old = row === undefined ? 0n : integerOf(stringOf(row.value));
  if (old === null) {
    throw notInteger();
  }
  const sum = old + by;
  if (sum > INTEGER_MAX || sum < -INTEGER_MAX - 1n) {
    throw refuse('increment or decrement would overflow');
  }
  change(rows, key, Buffer.from(String(sum)));
  return sum;
}

/** @type {Handler} */
function decrementBy(rows, words) {
  const by = integer(words[2]);
  if (by === -INTEGER_MAX - 1n) {
    throw refuse('decrement would overflow');
  }
  return increment(rows, words[1], -by);
}

/** @type {Handler} */
function incrementFloat(rows, words) {
  const added = addFloats(words[2].toString(), '0') === null ? null : words[2].toString();
  const key = keyOf(words[1]);
  const old = Buffer.from(rows.string(key) ?? '0').toString();
  const sum = added === null ? null : addFloats(old, added);
  if (sum === null) {
    throw refuse('value is not a valid float');
  }
  if (typeof sum === 'number') {
    throw refuse('increment would produce NaN or Infinity');
  }
  change(rows, key, Buffer.from(sum));
  return Buffer.from(sum);
}

// --- parts of values ---------------------------------------------------------------------------

/** @type {Handler} */
function append(rows, words) {
  const key = keyOf(words[1]);
  checkSize(words[2].length);
  const value = Buffer.concat([rows.string(key) ?? Buffer.alloc(0), words[2]]);
  checkSize(value.length);
  change(rows, key, value);
  return BigInt(value.length);
}

/** @type {Handler} */
function setRange(rows, words) {
  const offset = integer(words[2]);
  if (offset < 0n) {
    throw refuse('offset is out of range');
  }
  const key = keyOf(words[1]);
  const patch = words[3];
  checkSize(patch.length);
  const old = rows.string(key) ?? Buffer.alloc(0);
  if (patch.length === 0) {
    return BigInt(old.length);
  }
  const end = offset + BigInt(patch.length);
  checkSize(end > old.length ? end : old.length);
  const value = Buffer.alloc(Math.max(Number(end), old.length));
  value.set(old);
  value.set(patch, Number(offset));
  change(rows, key, value);
  return BigInt(value.length);
}

/** @type {Handler} */
function getRange(rows, words) {
  const [first, last] = [integer(words[2]), integer(words[3])];
  const value = rows.string(keyOf(words[1])) ?? Buffer.alloc(0);
  const size = BigInt(value.length);
  /** @param {bigint} index */
  const place = (index) => (index < 0n ? (index < -size ? 0n : index + size) : index);
  if (first < 0n && last < 0n && first > last) {
    return Buffer.alloc(0);
  }
  const [from, to] = [place(first), place(last)];
  return from > to || from >= size ? Buffer.alloc(0) : value.subarray(Number(from), Number(to < size ? to + 1n : size));
}

// --- names -------------------------------------------------------------------------------------

/**
 * @param {boolean} onlyNew
 * @returns {Handler}
 */
const rename = (onlyNew) => (rows, words) => {
  const [from, to] = keysOf(words);
  const row = rows.find(from);
  if (row === undefined) {
    throw refuse('no such key');
  }
  const moves = from !== to && !(onlyNew && rows.find(to) !== undefined);
  if (moves) {
    rows.checkQuota(to.length + row.value.length, rows.bytesOf(from) + rows.bytesOf(to));
    rows.put(to, row.value, row.expiresAt);
    rows.remove(from, 'del');
  }
  return onlyNew ? BigInt(moves) : true;
};

/** @type {Handler} */
function copy(rows, words) {
  let replaces = false;
  for (let i = 3; i < words.length; i++) {
    if (upper(words[i]) === 'REPLACE') {
      replaces = true;
    } else if (upper(words[i]) !== 'DB' || i + 1 === words.length) {
      throw syntaxError();
    } else if (integer(words[++i]) !== 0n) {
      throw refuse('DB index is out of range');
    }
  }
  const [from, to] = keysOf(words.slice(0, 3));
  if (from === to) {
    throw refuse('source and destination objects are the same');
  }
  const row = rows.find(from);
  if (row === undefined || (rows.find(to) !== undefined && !replaces)) {
    return 0n;
  }
  store(rows, to, 'jobs' in row.value ? { ...row.value, jobs: row.value.jobs.clone() } : row.value, row.expiresAt);
  return 1n;
}

/**
 * Cursors stand for the last key that was looked at, by number: one cannot be made of the other.
 * @type {WeakMap<Rows, string[]>}
 */
const cursors = new WeakMap();

/**
 * @param {Rows} rows
 * @param {string} last
 */
function cursorOf(rows, last) {
  const known = cursors.get(rows) ?? [''];
  cursors.set(rows, known);
  const found = known.indexOf(last, 1);
  return found > 0 ? found : known.push(last) - 1;
}

/** @param {Row | undefined} row */
const typeOf = (row) => (row === undefined ? 'none' : 'jobs' in row.value ? 'queue' : 'string');

/** @type {Handler} */
function scan(rows, words) {
  const cursor = integerOf(words[1]);
  if (cursor === null || cursor < 0n) {
    throw refuse('invalid cursor');
  }
  let [count, pattern, type] = [10n, '*', ''];
  for (let i = 2; i < words.length; i += 2) {
    const option = upper(words[i]);
    if (i + 1 === words.length || !['MATCH', 'COUNT', 'TYPE'].includes(option)) {
      throw syntaxError();
    }
    pattern = option === 'MATCH' ? patternOf(words[i + 1]) : pattern;
    type = option === 'TYPE' ? words[i + 1].toString().toLowerCase() : type;
    count = option === 'COUNT' ? integer(words[i + 1]) : count;
    if (count < 1n) {
      throw syntaxError();
    }
  }
  const last = cursors.get(rows)?.[Number(cursor)] ?? '';
  const keys = rows.sorted();
  const from = last === '' ? 0 : keys.findIndex((key) => key > last);
  const page = !['', 'string', 'queue'].includes(type) || from < 0 ? [] : keys.slice(from, from + Number(count < SCAN_MAX ? count : SCAN_MAX));
  const ends = page.length === 0 || from + page.length === keys.length;
  const next = ends ? 0 : cursorOf(rows, page[page.length - 1]);
  const found = page.filter((key) => matches(pattern, key) && (type === '' || typeOf(rows.find(key)) === type));
  return [Buffer.from(String(next)), found.map(bytesOfKey)];
}

// --- the rest ----------------------------------------------------------------------------------

/** @type {Handler} */
function getMany(rows, words) {
  let size = 0;
  return keysOf(words).map((key) => {
    const value = stringOrNull(rows.find(key)?.value);
    size += 5 + (value?.length ?? 0);
    if (size > ANSWER_MAX) {
      const text = `the values of these keys have more than ${ANSWER_MAX} bytes together; ask for fewer keys at a time`;
      throw new Refusal('TOOBIG', text);
    }
    return value;
  });
}

/** @type {Handler} */
function getVersion(rows, words) {
  const row = rows.find(keyOf(words[1]));
  return row === undefined ? null : [stringOrNull(row.value), BigInt(row.version)];
}

/** @type {Handler} */
function flush(rows, words) {
  if (words.length > 2 || (words.length === 2 && !['ASYNC', 'SYNC'].includes(upper(words[1])))) {
    throw syntaxError();
  }
  rows.clear();
  return true;
}

/** @type {Handler} */
function project(rows, words) {
  if (words.length > 2 && upper(words[1]) === 'USAGE' && words[2].length === 0) {
    return [Buffer.from('name'), Buffer.from(rows.project), Buffer.from('days'), []];
  }
  if (words.length !== 2 || upper(words[1]) !== 'INFO') {
    throw refuse('the in-memory kv supports only PROJECT INFO, and only for its own project');
  }
  if (!rows.exists) {
    throw new Refusal('NOPROJECT', `there is no project '${rows.project}'`);
  }
  const percent = Math.floor((10000 * rows.usedBytes) / rows.quota) / 100;
  /** @type {[string, string | number][]} */
  const fields = [
    ['name', rows.project], ['keys', rows.size], ['used_bytes', rows.usedBytes], ['quota_bytes', rows.quota],
    ['used_percent', percent.toFixed(2)], ['shard', 0], ['leader', 1],
  ];
  return fields.flatMap(([name, value]) => [
    Buffer.from(name), typeof value === 'number' ? BigInt(value) : Buffer.from(value),
  ]);
}

/** @type {Handler} */
function ping(_, words) {
  if (words.length > 2) {
    throw refuse("wrong number of arguments for 'ping' command");
  }
  return words[1] ?? 'PONG';
}

// --- what clients ask about keys -----------------------------------------------------------------

/** @param {Uint8Array} value */
function encodingOf(value) {
  return value.length > 0 && integerOf(value) !== null ? 'int' : value.length <= 44 ? 'embstr' : 'raw';
}

/** @type {Record<string, (row: Row) => Answer>} */
const ASPECTS = {
  encoding: ({ value }) => Buffer.from('jobs' in value ? 'queue' : encodingOf(value)),
  freq() {
    throw refuse('An LFU maxmemory policy is not selected, access frequency not tracked.');
  },
  idletime: () => 0n,
  refcount: () => 1n,
};

/**
 * @param {string} container
 * @param {Buffer[]} words
 */
function unknownSubcommand(container, words) {
  return refuse(`unknown subcommand '${words[1].subarray(0, 128)}'. Try ${container} HELP.`);
}

/** @type {Handler} */
function object(rows, words) {
  const name = words[1].toString('latin1').toLowerCase();
  if (!Object.hasOwn(ASPECTS, name)) {
    throw unknownSubcommand('OBJECT', words);
  }
  if (words.length !== 3) {
    throw refuse(`wrong number of arguments for 'object|${name}' command`);
  }
  const row = rows.find(keyOf(words[2]));
  return row === undefined ? null : ASPECTS[name](row);
}

/** @type {Handler} */
function memory(rows, words) {
  if (upper(words[1]) !== 'USAGE') {
    throw unknownSubcommand('MEMORY', words);
  }
  if (words.length < 3) {
    throw refuse("wrong number of arguments for 'memory|usage' command");
  }
  if (words.length !== 3 && (words.length !== 5 || upper(words[3]) !== 'SAMPLES')) {
    throw syntaxError();
  }
  if (words.length === 5 && integer(words[4]) < 0n) {
    throw syntaxError();
  }
  const key = keyOf(words[2]);
  return rows.find(key) === undefined ? null : BigInt(rows.bytesOf(key));
}

/** @type {ReadonlyMap<string, Handler>} */
const HANDLERS = new Map([
  ...QUEUE_HANDLERS,
  ['append', append],
  ['atomic', atomic],
  ['browse', browse],
  ['copy', copy],
  ['dbsize', (rows) => BigInt(rows.size)],
  ['decr', (rows, words) => increment(rows, words[1], -1n)],
  ['decrby', decrementBy],
  ['del', (rows, words) => removeAll(rows, keysOf(words))],
  ['delex', deleteMatching],
  ['echo', (_, words) => words[1]],
  ['exists', (rows, words) => BigInt(keysOf(words).filter((key) => rows.find(key) !== undefined).length)],
  ['expire', expire('EX', 'expire')],
  ['expireat', expire('EXAT', 'expireat')],
  ['expiretime', time(() => 0, true)],
  ['flushall', flush],
  ['flushdb', flush],
  ['get', (rows, words) => rows.string(keyOf(words[1])) ?? null],
  ['getdel', (rows, words) => {
    const value = rows.string(keyOf(words[1])) ?? null;
    removeAll(rows, keysOf(words));
    return value;
  }],
  ['getex', getAndExpire],
  ['getrange', getRange],
  ['getset', (rows, words) => set(rows, [...words, Buffer.from('GET')])],
  ['getver', getVersion],
  ['incr', (rows, words) => increment(rows, words[1], 1n)],
  ['incrby', (rows, words) => increment(rows, words[1], integer(words[2]))],
  ['incrbyfloat', incrementFloat],
  ['keys', (rows, words) => {
    const pattern = patternOf(words[1]);
    return rows.sorted().filter((key) => matches(pattern, key)).map(bytesOfKey);
  }],
  ['memory', memory],
  ['mget', getMany],
  ['mset', setMany(false, 'mset')],
  ['msetnx', setMany(true, 'msetnx')],
  ['object', object],
  ['persist', persist],
  ['pexpire', expire('PX', 'pexpire')],
  ['pexpireat', expire('PXAT', 'pexpireat')],
  ['pexpiretime', time(() => 0, false)],
  ['ping', ping],
  ['project', project],
  ['psetex', setExpiring('PX', 'psetex')],
  ['pttl', time((rows) => rows.now, false)],
  ['randomkey', (rows) => {
    const keys = rows.sorted();
    return keys.length === 0 ? null : bytesOfKey(keys[Math.floor(Math.random() * keys.length)]);
  }],
  ['rename', rename(false)],
  ['renamenx', rename(true)],
  ['scan', scan],
  ['set', set],
  ['setex', setExpiring('EX', 'setex')],
  ['setnx', (rows, words) => BigInt(set(rows, [...words, Buffer.from('NX')]) === true)],
  ['setrange', setRange],
  ['strlen', (rows, words) => BigInt(rows.string(keyOf(words[1]))?.length ?? 0)],
  ['substr', getRange],
  ['touch', (rows, words) => BigInt(keysOf(words).filter((key) => rows.find(key) !== undefined).length)],
  ['ttl', time((rows) => rows.now, true)],
  ['type', (rows, words) => typeOf(rows.find(keyOf(words[1])))],
  ['unlink', (rows, words) => removeAll(rows, keysOf(words))],
]);

/**
 * The beginning of a word, as far as there is no NUL.
 * @param {Buffer} word
 * @param {number} size
 */
const shownOf = (word, size) => word.subarray(0, size).toString().split('\0')[0];

/** @param {Buffer[]} words */
function unknownCommand(words) {
  let shown = '';
  for (const word of words.slice(1)) {
    if (shown.length < 128) {
      shown += `'${shownOf(word, 128 - shown.length)}' `;
    }
  }
  return refuse(`unknown command '${shownOf(words[0], 128)}', with args beginning with: ${shown}`);
}

/**
 * Carries out one command. Throws a Refusal for what a server answers with an error.
 * @param {Rows} rows
 * @param {Buffer[]} words
 * @returns {Answer}
 */
function run(rows, words) {
  const name = words[0].toString('latin1').toLowerCase();
  const handler = HANDLERS.get(name);
  if (!Object.hasOwn(TABLE, name) || name.includes('|')) {
    throw unknownCommand(words);
  }
  if (handler === undefined) {
    throw refuse(`the in-memory kv does not support ${name}; for Redis collections, bit commands and scripts, use startLocal()`);
  }
  const [count] = TABLE[name];
  if (words.length !== count && (count > 0 || words.length < -count)) {
    throw refuse(`wrong number of arguments for '${name}' command`);
  }
  return handler(rows, withMissingKeys(name, words));
}

module.exports = { run };
