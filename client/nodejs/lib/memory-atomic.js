// ATOMIC of the in-memory kv. Every part is gone through before anything is written: each key stands once in a plan,
// with what the parts so far made of it.
'use strict';

const { allOrNothing } = require('./memory-jobs.js');
const { OPTIONS, PARSERS, runStep } = require('./memory-queue.js');
const { Refusal, stringOf, stringOrNull } = require('./memory-rows.js');
const {
  checkSize, EXPIRIES, expiryOf, integer, integerOf, INTEGER_MAX, keyOf, notInteger, refuse, upper,
} = require('./memory-words.js');

/** @typedef {import('./memory-rows.js').Rows} Rows */
/** @typedef {import('./memory-rows.js').Row} Row */
/** @typedef {import('./memory-commands.js').Answer} Answer */
/** @typedef {import('./memory-queue.js').Step} Step */

const PARTS_MAX = 1000;
const READ_MAX = 60 * 1024 * 1024;

/**
 * A key on its way through the parts. `value` is that of a part; without one, the row's.
 * @typedef {{ before: Row | undefined, exists: boolean, expiresAt: number, value?: Row['value'] }} Planned
 * @typedef {{ kind: string, key: string, word: Buffer, expiry?: [string, Buffer], keepTtl?: boolean, step?: Step }} Part
 */

/** @type {ReadonlyMap<string, { syntax: string, words: number, options?: string[] }>} */
const RULES = new Map([
  ['CHECK', { syntax: 'key version', words: 3 }],
  ['EQUAL', { syntax: 'key value', words: 3 }],
  ['GET', { syntax: 'key', words: 2 }],
  ['SET', { syntax: 'key value [EX | PX | EXAT | PXAT time | KEEPTTL]', words: 3 }],
  ['SUM', { syntax: 'key number', words: 3 }],
  ['DEL', { syntax: 'key', words: 2 }],
  ['EXPIRE', { syntax: 'key EX | PX | EXAT | PXAT time', words: 4 }],
  ['PERSIST', { syntax: 'key', words: 2 }],
  ['QADD', { syntax: 'key payload [option value ...]', words: 3, options: OPTIONS.QADD }],
  ['QACK', { syntax: 'key id receipt', words: 4, options: [] }],
  ['QFAIL', { syntax: 'key id receipt [option value ...]', words: 4, options: OPTIONS.QFAIL }],
  ['QEXTEND', { syntax: 'key id receipt milliseconds', words: 5, options: [] }],
]);

class LostLease extends Error {
  /** @param {Part} part */
  constructor(part) {
    super();
    this.part = part;
  }
}

/**
 * Runs with the part's number in what it refuses.
 * @template Result
 * @param {number} number
 * @param {() => Result} run
 */
function inPart(number, run) {
  try {
    return run();
  } catch (error) {
    if (error instanceof Refusal) {
      throw new Refusal(error.prefix, `part ${number}: ${error.message.slice(error.prefix.length + 1)}`);
    }
    throw error;
  }
}

// --- the words -----------------------------------------------------------------------------------------------------

/** @param {Part} part */
function checkWord({ kind, word }) {
  if (kind === 'SET' || kind === 'EQUAL') {
    checkSize(word.length);
  } else if ((kind === 'CHECK' || kind === 'SUM') && integer(word) < 0n && kind === 'CHECK') {
    throw notInteger();
  }
}

/**
 * The part that begins at words[at], and where the next one does.
 * @param {Buffer[]} words
 * @param {number} at
 * @returns {[Part, number]}
 */
function partAt(words, at) {
  const kind = upper(words[at]);
  const rule = RULES.get(kind);
  if (rule === undefined) {
    throw refuse(`'${words[at].toString('utf8', 0, 64)}' is not an ATOMIC operation; expected CHECK, EQUAL, GET, SET, SUM, DEL, EXPIRE, PERSIST, QADD, QACK, QFAIL or QEXTEND`);
  }
  const wrong = () => refuse(`${kind} takes ${rule.syntax}`);
  if (words.length - at < rule.words) {
    throw wrong();
  }
  /** @type {Part} */
  const part = { kind, key: keyOf(words[at + 1]), word: words[at + 2] };
  if (rule.options !== undefined) {
    let end = at + rule.words;
    while (end < words.length && rule.options.includes(upper(words[end]))) {
      end += 2;
    }
    return [{ ...part, step: PARSERS[kind.toLowerCase()](words.slice(at + 2, end)) }, end];
  }
  let next = at + Math.min(rule.words, 3) - (kind === 'EXPIRE' ? 1 : 0);
  checkWord(part);
  if (kind === 'SET' || kind === 'EXPIRE') {
    const option = next < words.length ? upper(words[next]) : '';
    if (EXPIRIES.has(option)) {
      if (next + 1 === words.length) {
        throw wrong();
      }
      part.expiry = [option, words[next + 1]];
      next += 2;
    } else if (kind === 'EXPIRE') {
      throw wrong();
    } else if (option === 'KEEPTTL') {
      part.keepTtl = true;
      next += 1;
    }
  }
  return [part, next];
}

/**
 * @param {Rows} rows
 * @param {Buffer[]} words
 */
function partsOf(rows, words) {
  /** @type {Part[]} */
  const parts = [];
  for (let at = 1; at < words.length;) {
    if (parts.length === PARTS_MAX) {
      throw new Refusal('TOOBIG', `ATOMIC accepts at most ${PARTS_MAX} parts`);
    }
    const [part, next] = inPart(parts.length + 1, () => {
      const found = partAt(words, at);
      if (found[0].expiry !== undefined) {
        expiryOf(rows, ...found[0].expiry, 'atomic');
      }
      return found;
    });
    parts.push(part);
    at = next;
  }
  return parts;
}

// --- what the parts do -----------------------------------------------------------------------------------------------

/**
 * @param {Rows} rows
 * @param {Part} part
 */
function holds(rows, { kind, key, word }) {
  const row = rows.find(key);
  return kind === 'CHECK' ? BigInt(row?.version ?? 0) === integer(word) : row !== undefined && word.equals(stringOf(row.value));
}

/** @param {Planned} planned */
const valueOf = ({ value, before }) => value ?? /** @type {Row} */ (before).value;

/**
 * @param {string} key
 * @param {Planned} planned
 */
const bytesOf = (key, planned) => (planned.exists ? key.length + valueOf(planned).length : 0);

/** @param {Planned} planned */
function differs({ before, exists, expiresAt, value }) {
  return exists !== (before !== undefined) || value !== undefined || (exists && expiresAt !== before?.expiresAt);
}

/**
 * @param {Rows} rows
 * @param {Planned} planned
 */
function versionOf(rows, planned) {
  return BigInt(!planned.exists ? 0 : differs(planned) ? rows.index : /** @type {Row} */ (planned.before).version);
}

/** @param {Planned} planned */
function remove(planned) {
  planned.exists = false;
  planned.value = undefined;
}

/**
 * @param {Planned} planned
 * @param {Buffer} word
 */
function add(planned, word) {
  const old = planned.exists ? integerOf(stringOf(valueOf(planned))) : 0n;
  if (old === null) {
    throw notInteger();
  }
  const sum = old + integer(word);
  if (sum > INTEGER_MAX || sum < -INTEGER_MAX - 1n) {
    throw refuse('increment or decrement would overflow');
  }
  planned.expiresAt = planned.exists ? planned.expiresAt : 0;
  planned.value = Buffer.from(String(sum));
  planned.exists = true;
}

/**
 * SET, EXPIRE and PERSIST: an expiry that has passed takes the key with it.
 * @param {Rows} rows
 * @param {Planned} planned
 * @param {Part} part
 */
function time(rows, planned, { kind, word, expiry, keepTtl }) {
  const kept = keepTtl && planned.exists ? planned.expiresAt : 0;
  if (kind === 'SET') {
    planned.value = word;
    planned.exists = true;
  }
  if (planned.exists) {
    planned.expiresAt = expiry === undefined ? kept : expiryOf(rows, ...expiry, 'atomic');
    if (planned.expiresAt !== 0 && planned.expiresAt <= rows.now) {
      remove(planned);
    }
  }
}

/** @type {(rows: Rows, planned: Planned, part: Part, undo: (() => void)[]) => void} */
function changeQueue(rows, planned, part, undo) {
  const old = planned.exists ? valueOf(planned) : undefined;
  const { value } = runStep(/** @type {Step} */ (part.step), rows, old, undo);
  if (value === old && part.kind !== 'QADD') {
    throw new LostLease(part);
  }
  if (value !== old) {
    Object.assign(planned, { value, exists: value !== undefined, expiresAt: planned.exists ? planned.expiresAt : 0 });
  }
}

/**
 * The answer of a part.
 * @param {Rows} rows
 * @param {Planned} planned
 * @param {Part} part
 * @param {(() => void)[]} undo
 * @returns {Answer}
 */
function plan(rows, planned, part, undo) {
  if (part.kind === 'GET') {
    return planned.exists ? [stringOrNull(valueOf(planned)), versionOf(rows, planned)] : null;
  }
  if (part.step !== undefined) {
    changeQueue(rows, planned, part, undo);
  } else if (part.kind === 'DEL') {
    remove(planned);
  } else if (part.kind === 'SUM') {
    add(planned, part.word);
  } else {
    time(rows, planned, part);
  }
  return versionOf(rows, planned);
}

/**
 * The quota has to allow what all parts together leave.
 * @param {Rows} rows
 * @param {Part[]} parts
 * @param {(() => void)[]} undo
 */
function planAll(rows, parts, undo) {
  /** @type {Map<string, Planned>} */
  const keys = new Map();
  for (const { key } of parts) {
    const before = rows.find(key);
    keys.set(key, { before, exists: before !== undefined, expiresAt: before?.expiresAt ?? 0 });
  }
  const removed = [...keys].reduce((sum, [key, planned]) => sum + bytesOf(key, planned), 0);
  /** @type {Answer[]} */
  const answers = [];
  /** @type {unknown} */
  let refusal;
  let [added, read] = [removed, 0];
  parts.forEach((part, i) => {
    if (part.kind === 'CHECK' || part.kind === 'EQUAL') {
      return;
    }
    const planned = /** @type {Planned} */ (keys.get(part.key));
    const bytes = bytesOf(part.key, planned);
    inPart(i + 1, () => {
      read += part.kind === 'GET' && planned.exists ? valueOf(planned).length : 0;
      if (read > READ_MAX) {
        const text = `the values that are read have more than ${READ_MAX} bytes in total; read fewer keys at a time`;
        throw new Refusal('TOOBIG', text);
      }
      answers.push(plan(rows, planned, part, undo));
    });
    added += bytesOf(part.key, planned) - bytes;
    try {
      inPart(i + 1, () => rows.checkQuota(added, removed));
      refusal = undefined;
    } catch (error) {
      refusal ??= error;
    }
  });
  if (refusal !== undefined) {
    throw refusal;
  }
  return { keys, answers };
}

/**
 * @param {Rows} rows
 * @param {Buffer[]} words
 * @returns {Answer}
 */
function atomic(rows, words) {
  const parts = partsOf(rows, words);
  const failed = parts.findIndex((part) => (part.kind === 'CHECK' || part.kind === 'EQUAL') && !holds(rows, part));
  if (failed >= 0) {
    return BigInt(failed + 1);
  }
  try {
    return commit(rows, allOrNothing((undo) => planAll(rows, parts, undo)));
  } catch (error) {
    if (error instanceof LostLease) {
      return BigInt(parts.indexOf(error.part) + 1);
    }
    throw error;
  }
}

/** @type {(rows: Rows, planned: ReturnType<typeof planAll>) => Answer} */
function commit(rows, { keys, answers }) {
  const changed = [...keys].filter(([, planned]) => differs(planned)).sort(([a], [b]) => (a < b ? -1 : 1));
  for (const [key, { before, exists, expiresAt, value }] of changed) {
    if (!exists) {
      rows.remove(key, 'del');
    } else if (value === undefined) {
      rows.touch(key, /** @type {Row} */ (before), expiresAt);
    } else {
      rows.put(key, value, expiresAt);
    }
  }
  return answers;
}

module.exports = { atomic };
