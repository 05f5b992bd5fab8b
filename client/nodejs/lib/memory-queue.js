// The queue commands of the in-memory kv. Each one parses its arguments and returns a step, which runs alone or in ATOMIC.
'use strict';

const { allOrNothing, DEAD, Jobs, LEASED, WAITING } = require('./memory-jobs.js');
const { Refusal, wrongType } = require('./memory-rows.js');
const { bytesOfKey, integerOf, keyOf, refuse, syntaxError, upper } = require('./memory-words.js');
const {
  ATTEMPTS_MAX, BATCH_MAX, DELAY_MAX, ERROR_MAX, ID_MAX, LEASE, LEASE_MAX, LEASE_MIN, PAYLOAD_MAX, STATES,
} = require('./queue-input.js');

const BACKOFF_MAX = 3600000;
const PAGE_BYTES = 512 * 1024;
const SHORT_ERROR = 100;
const EMPTY = Buffer.alloc(0);
const EXPIRED = Buffer.from('the lease expired');

/** @typedef {import('./memory-rows.js').Rows} Rows */
/** @typedef {import('./memory-rows.js').Value} Value */
/** @typedef {import('./memory-jobs.js').Job} Job */
/** @typedef {(jobs: Jobs, rows: Rows) => import('./memory-commands.js').Answer} Step */
/** @typedef {(words: Buffer[]) => Step} Parser receives the arguments after the key */

const OPTIONS = { QADD: ['ID', 'DELAY', 'ATTEMPTS', 'BACKOFF'], QFAIL: ['DELAY', 'ERROR'] };

let lastNonce = 0n;

// --- arguments ---------------------------------------------------------------------------------

/** @type {(words: Buffer[], names: string[]) => Record<string, Buffer | undefined>} */
function optionsOf(words, names) {
  const pairs = words.flatMap((word, i) => (i % 2 === 0 ? [/** @type {const} */ ([upper(word), words[i + 1]])] : []));
  if (pairs.some(([name, value]) => !names.includes(name) || value === undefined)) {
    throw syntaxError();
  }
  return Object.fromEntries(pairs);
}

/** @type {(word: Buffer | undefined, name: string, min: number, max: number, fallback?: number) => number} */
function numberOf(word, name, min, max, fallback = min) {
  if (word === undefined) {
    return fallback;
  }
  const number = integerOf(word);
  if (number === null || number < min || number > max) {
    throw refuse(`${name} must be an integer from ${min} to ${max}`);
  }
  return Number(number);
}

/** @param {Buffer} word */
function idOf(word) {
  if (word.length === 0 || word.length > ID_MAX) {
    throw refuse(`a job ID must have 1 to ${ID_MAX} bytes`);
  }
  return word.toString('latin1');
}

/** @type {<T>(items: T[]) => T[]} */
function checkBatch(items) {
  if (items.length > BATCH_MAX) {
    throw new Refusal('TOOBIG', `a command accepts at most ${BATCH_MAX} jobs`);
  }
  return items;
}

/** @type {(text: Buffer, limit: number) => Buffer} */
function truncate(text, limit) {
  let size = limit;
  while (size > 0 && size > limit - 3 && (text[size] & 0xc0) === 0x80) {
    size--;
  }
  return text.subarray(0, size);
}

// --- jobs --------------------------------------------------------------------------------------

/** @type {(job: Job, now: number) => string} */
function stateOf({ section, time }, now) {
  return section === DEAD ? 'dead' : time <= now ? 'due' : section === LEASED ? 'active' : 'delayed';
}

/** @type {(job: Job, now: number, limit?: number) => any[]} */
const fieldsOf = (job, now, limit = PAYLOAD_MAX) => [
  bytesOfKey(job.id), truncate(job.payload, limit), Buffer.from(stateOf(job, now)),
  ...[job.time, job.attempt, job.attempts, job.backoff, job.created].map(BigInt), job.error,
];

/**
 * The inverse of fieldsOf(). As after QRESTORE, no receipt matches a job that was claimed.
 * @type {(jobs: Jobs, fields: Buffer[]) => void}
 */
function restoreJob(jobs, fields) {
  const [id, payload, state, time, attempt, attempts, backoff, created, error] = fields;
  if (fields.length !== 9 || !STATES.includes(state.toString()) || payload.length > PAYLOAD_MAX) {
    throw refuse('the fields of a job are invalid');
  }
  jobs.put({
    id: idOf(id),
    payload,
    section: { active: LEASED, dead: DEAD }[state.toString()] ?? WAITING,
    time: numberOf(time, 'time', 0, Number.MAX_SAFE_INTEGER),
    attempt: numberOf(attempt, 'attempt', 0, ATTEMPTS_MAX),
    attempts: numberOf(attempts, 'attempts', 1, ATTEMPTS_MAX),
    backoff: numberOf(backoff, 'backoff', 0, DELAY_MAX),
    created: numberOf(created, 'created', 0, Number.MAX_SAFE_INTEGER),
    receipt: ++lastNonce,
    error: truncate(error, ERROR_MAX),
  });
}

/** @type {(words: Buffer[], change: (job: Job, jobs: Jobs, rows: Rows) => unknown) => Step} */
function ifHeld([idWord, receipt], change) {
  const id = idOf(idWord);
  return (jobs, rows) => {
    const job = jobs.byId.get(id);
    if (job === undefined || stateOf(job, rows.now) !== 'active' || job.receipt !== integerOf(receipt)) {
      return 0n;
    }
    change(job, jobs, rows);
    return 1n;
  };
}

// --- commands ----------------------------------------------------------------------------------

/** @type {Parser} */
function qadd([payload, ...words]) {
  const { ID, DELAY, ATTEMPTS, BACKOFF } = optionsOf(words, OPTIONS.QADD);
  const given = ID && idOf(ID);
  const delay = numberOf(DELAY, 'DELAY', 0, DELAY_MAX);
  const attempts = numberOf(ATTEMPTS, 'ATTEMPTS', 1, ATTEMPTS_MAX, 5);
  const backoff = numberOf(BACKOFF, 'BACKOFF', 0, DELAY_MAX, 1000);
  if (payload.length > PAYLOAD_MAX) {
    throw new Refusal('TOOBIG', `the payload of ${payload.length} bytes exceeds the limit of ${PAYLOAD_MAX} bytes`);
  }
  return (jobs, { now }) => {
    const id = given ?? now.toString(16).padStart(11, '0') + (++lastNonce).toString(16).padStart(16, '0');
    if (jobs.byId.has(id)) {
      return null;
    }
    jobs.put({ id, payload, section: WAITING, time: now + delay, attempt: 0, attempts, backoff, created: now, receipt: 0n, error: EMPTY });
    return bytesOfKey(id);
  };
}

/** @type {Parser} */
function qtake(words) {
  const options = optionsOf(words, ['COUNT', 'LEASE']);
  const count = numberOf(options.COUNT, 'COUNT', 1, BATCH_MAX);
  const lease = numberOf(options.LEASE, 'LEASE', LEASE_MIN, LEASE_MAX, LEASE);
  return (jobs, { now }) => {
    const receipt = ++lastNonce;
    const taken = [];
    let bytes = 0;
    for (let job = jobs.next(); job && job.time <= now && taken.length < count && bytes < PAGE_BYTES; job = jobs.next()) {
      const error = job.section === LEASED ? EXPIRED : job.error;
      if (job.attempt >= job.attempts) {
        jobs.put({ ...job, section: DEAD, time: now, error });
      } else {
        taken.push(fieldsOf(jobs.put({ ...job, section: LEASED, time: now + lease, attempt: job.attempt + 1, receipt, error }), now));
        bytes += job.payload.length;
      }
    }
    return taken.length === 0 ? null : [Buffer.from(String(receipt)), taken];
  };
}

/** @type {Parser} */
function qack(words) {
  if (words.length % 2 !== 0) {
    throw refuse("wrong number of arguments for 'qack' command");
  }
  const pairs = checkBatch(words.flatMap((_, i) => (i % 2 === 0 ? [words.slice(i, i + 2)] : [])));
  const steps = pairs.map((pair) => ifHeld(pair, (job, jobs) => jobs.remove(job.id)));
  return (jobs, rows) => steps.map((step) => step(jobs, rows));
}

/** @type {Parser} */
function qfail(words) {
  const { DELAY, ERROR = EMPTY } = optionsOf(words.slice(2), OPTIONS.QFAIL);
  const delay = DELAY && numberOf(DELAY, 'DELAY', 0, DELAY_MAX);
  return ifHeld(words, (job, jobs, { now, usedBytes, quota }) => {
    const error = truncate(ERROR, usedBytes + ERROR_MAX <= quota ? ERROR_MAX : SHORT_ERROR);
    const backoff = Math.max(job.backoff, Math.min(job.backoff * 2 ** Math.min(job.attempt - 1, 22), BACKOFF_MAX));
    jobs.put({ ...job, error, ...(job.attempt < job.attempts ? { section: WAITING, time: now + (delay ?? backoff) } : { section: DEAD, time: now }) });
  });
}

/** @type {Parser} */
function qextend(words) {
  const lease = numberOf(words[2], 'LEASE', LEASE_MIN, LEASE_MAX);
  return ifHeld(words, (job, jobs, { now }) => jobs.put({ ...job, time: now + lease }));
}

/** @type {Parser} */
function qcancel(words) {
  const ids = checkBatch(words).map(idOf);
  return (jobs) => BigInt(ids.filter((id) => jobs.remove(id)).length);
}

/** @type {Parser} */
function qretry(words) {
  const given = checkBatch(words).map(idOf);
  return (jobs, { now }) => {
    let count = 0n;
    for (const id of given.length > 0 ? given : jobs.sorted.slice(jobs.rank(DEAD)).slice(0, BATCH_MAX).map((job) => job.id)) {
      const job = jobs.byId.get(id);
      if (job !== undefined && ['dead', 'delayed'].includes(stateOf(job, now))) {
        jobs.put({ ...job, section: WAITING, time: now, attempt: job.section === DEAD ? 0 : job.attempt });
        count++;
      }
    }
    return count;
  };
}

/** @type {Parser} */
function qget([word]) {
  const id = idOf(word);
  return (jobs, { now }) => {
    const job = jobs.byId.get(id);
    return job === undefined ? null : fieldsOf(job, now);
  };
}

/** @type {Parser} */
const qinfo = () => (jobs, { now }) => {
  const delayed = jobs.rank(LEASED) - jobs.rank(WAITING, now + 1);
  const active = jobs.rank(DEAD) - jobs.rank(LEASED, now + 1);
  const time = jobs.next()?.time ?? Infinity;
  return Object.entries({
    due: jobs.rank(DEAD) - delayed - active, delayed, active, dead: jobs.sorted.length - jobs.rank(DEAD),
    oldest_due_age_ms: time <= now ? now - time : -1, next_due_in_ms: time < Infinity ? Math.max(0, time - now) : -1,
  }).flatMap(([name, value]) => [Buffer.from(name), BigInt(value)]);
};

/** @type {Parser} */
function qlist(words) {
  const { STATE, CURSOR = EMPTY, COUNT, TRUNCATE } = optionsOf(words, ['STATE', 'CURSOR', 'COUNT', 'TRUNCATE']);
  const state = STATE?.toString().toLowerCase();
  const count = numberOf(COUNT, 'COUNT', 1, BATCH_MAX, 100);
  const limit = numberOf(TRUNCATE, 'TRUNCATE', 0, PAYLOAD_MAX, PAYLOAD_MAX);
  if (state !== undefined && !STATES.includes(state)) {
    throw refuse('the state must be due, delayed, active or dead');
  }
  if (!/^(\d-\d+-\d+)?$/.test(CURSOR.toString())) {
    throw refuse('invalid cursor');
  }
  const [section, time, sequence] = CURSOR.toString().split('-').map(Number);
  return (jobs, { now }) => {
    const rest = jobs.sorted.slice(jobs.rank(section, time, sequence)).filter((job) => !state || stateOf(job, now) === state);
    const next = rest[count];
    const cursor = next === undefined ? null : Buffer.from(`${next.section}-${next.time}-${next.sequence}`);
    return [cursor, rest.slice(0, count).map((job) => fieldsOf(job, now, limit))];
  };
}

/** @type {Record<string, Parser>} */
const PARSERS = { qack, qadd, qcancel, qextend, qfail, qget, qinfo, qlist, qretry, qtake };

/**
 * Returns the step's reply and the key's new value, which is the old one if nothing has changed.
 * @param {Step} step
 * @param {Rows} rows
 * @param {Value | undefined} old
 * @param {(() => void)[]} undo
 */
function runStep(step, rows, old, undo) {
  if (old !== undefined && !('jobs' in old)) {
    throw wrongType();
  }
  const jobs = Object.assign(old?.jobs ?? new Jobs(), { undo });
  const before = undo.length;
  const answer = step(jobs, rows);
  return { answer, value: undo.length === before ? old : jobs.bytes === 0 ? undefined : { jobs, length: jobs.bytes } };
}

/** @type {[string, import('./memory-commands.js').Handler][]} */
const QUEUE_HANDLERS = Object.entries(PARSERS).map(([name, parse]) => [name, (rows, words) => allOrNothing((undo) => {
  const key = keyOf(words[1]);
  const row = rows.find(key);
  const { answer, value } = runStep(parse(words.slice(2)), rows, row?.value, undo);
  if (value === undefined && row !== undefined) {
    rows.remove(key, 'del');
  } else if (value !== undefined && value !== row?.value) {
    rows.checkQuota(parse === qadd ? key.length + value.length : 0, rows.bytesOf(key));
    rows.put(key, value, row?.expiresAt ?? 0);
  }
  return answer;
})]);

module.exports = { fieldsOf, OPTIONS, PARSERS, QUEUE_HANDLERS, restoreJob, runStep };
