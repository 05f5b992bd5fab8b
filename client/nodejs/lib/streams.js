// Large values, piece by piece: neither side of a stream has the whole value in memory.
//
// What is written grows in a key of its own, which expires, and takes the place of the value at the end, in one step.
// What is read is one version of the value.
'use strict';

const check = require('./check.js');
const { KvError } = require('./errors.js');

const READ = 1024 * 1024; // bytes of a piece
const WRITTEN = 4 * READ; // the server writes all that is there anew for each
const KEY_MAX = 64 * 1024;
const UNFINISHED = '\0stream:'; // what keys of unfinished streams begin with
const UNFINISHED_MS = '600000'; // that a source may take for a piece
const TRIES = 10; // to find a value that nobody changes before its first piece is there

/**
 * What streams need of a kv. Strings in answers are Buffers.
 * @typedef {object} Link
 * @property {(words: (string | Buffer)[]) => Promise<any>} ask
 * @property {(commands: (string | Buffer)[][]) => Promise<any>} transact null where a watched version is another one
 * @property {(answers: any[]) => void} check throws what one of them tells
 * @property {(key: Buffer) => Promise<any>} remove also when the caller's signal has aborted
 */

/**
 * Lists and watches pass over what is not finished, unless somebody asks for it.
 * @param {string} key
 * @param {string} prefix
 */
const isUnfinished = (key, prefix) => key.startsWith(UNFINISHED) && !prefix.startsWith('\0');

// --- reading -----------------------------------------------------------------------------------------------------

/**
 * @param {Link} link
 * @param {string} key
 * @returns {Promise<{ size: number, version: number } | null>}
 */
async function look(link, key) {
  const [, [first]] = await link.ask(['BROWSE', key, 'COUNT', '1']);
  return first !== undefined && first[0].equals(Buffer.from(key)) ? { size: first[1], version: first[3] } : null;
}

/**
 * The piece that begins there; null when the value is another one by now.
 * @param {Link} link
 * @param {string} key
 * @param {number} version
 * @param {number} from
 * @returns {Promise<Buffer | null>}
 */
async function readPiece(link, key, version, from) {
  const range = ['GETRANGE', key, String(from), String(from + READ - 1)];
  const answer = await link.transact([['WATCHVER', key, String(version)], range]);
  if (answer === null) {
    return null;
  }
  link.check(answer);
  return answer[0];
}

/**
 * @param {Link} link
 * @param {string} key
 * @returns {Promise<ReadableStream<Uint8Array> | null>}
 */
async function getStream(link, key) {
  for (let tries = 1; ; tries++) {
    const found = await look(link, key);
    if (found === null) {
      return null;
    }
    const { size, version } = found;
    let piece = size === 0 ? Buffer.alloc(0) : await readPiece(link, key, version, 0);
    if (piece === null && tries < TRIES) {
      continue;
    }
    let at = 0;
    return new ReadableStream({
      async pull(controller) {
        piece ??= await readPiece(link, key, version, at);
        if (piece === null) {
          throw new KvError('CHANGED', `the value of ${JSON.stringify(key)} has changed while it was read`, true);
        }
        if (piece.length > 0) {
          controller.enqueue(piece);
        }
        at += piece.length;
        piece = null;
        if (at >= size) {
          controller.close();
        }
      },
    });
  }
}

// --- writing -----------------------------------------------------------------------------------------------------

/** @param {unknown} chunk */
function bytesOf(chunk) {
  const bytes = typeof chunk === 'string' ? Buffer.from(chunk) : check.bytes(chunk);
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/**
 * Pieces of equal size but for the last one, which may be empty.
 * @param {AsyncIterable<unknown> | Iterable<unknown>} source
 */
async function* piecesOf(source) {
  /** @type {Buffer[]} */
  let parts = [];
  let size = 0;
  for await (const chunk of source) {
    let rest = bytesOf(chunk);
    while (size + rest.length >= WRITTEN) {
      const end = WRITTEN - size;
      yield Buffer.concat([...parts, rest.subarray(0, end)]);
      rest = rest.subarray(end);
      [parts, size] = [[], 0];
    }
    parts.push(Buffer.from(rest)); // the source may write into it again
    size += rest.length;
  }
  yield Buffer.concat(parts);
}

/**
 * No shorter than the key, so that the quota has room for the new name where it had it for this one.
 * @param {string} key
 */
const unfinishedKey = (key) => Buffer.from(`${UNFINISHED}${crypto.randomUUID()}:${key}`).subarray(0, KEY_MAX);

/** @param {string} key */
const gone = (key) =>
  new KvError('CHANGED', `what was written for ${JSON.stringify(key)} is gone: the project was cleared, or a piece took too long`, true);

/**
 * @param {Link} link
 * @param {string} key
 * @param {AsyncIterable<unknown> | Iterable<unknown>} source
 * @param {number} ttlMs
 * @param {(bytes: Buffer) => Promise<void>} setWhole for what is one piece
 */
async function setStream(link, key, source, ttlMs, setWhole) {
  const unfinished = unfinishedKey(key);
  let size = 0;
  try {
    for await (const piece of piecesOf(source)) {
      if (size === 0 && piece.length < WRITTEN) {
        await setWhole(piece);
        return;
      }
      size += piece.length;
      const answers = await link.transact([['APPEND', unfinished, piece], ['PEXPIRE', unfinished, UNFINISHED_MS]]);
      link.check(answers);
      if (answers[0] !== size) {
        throw gone(key);
      }
    }
    const life = ttlMs > 0 ? ['PEXPIRE', unfinished, String(ttlMs)] : ['PERSIST', unfinished];
    const answers = await link.transact([['STRLEN', unfinished], life, ['RENAME', unfinished, key]]);
    if (answers[0] !== size) {
      throw gone(key);
    }
    link.check(answers);
  } catch (error) {
    if (size > 0) {
      await link.remove(unfinished).catch(() => {}); // else it expires
    }
    throw error;
  }
}

module.exports = { getStream, isUnfinished, setStream };
