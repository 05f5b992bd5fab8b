// Large values, piece by piece: neither side of a stream has the whole value in memory.
//
// What is written grows in a key of its own, which expires, and takes the place of the value at the end, in one step.
// What is read is one version of the value.
'use strict';

const { abortable, onAbort } = require('./abort.js');
const { concat, copy, equal, fromText } = require('./bytes.js');
const check = require('./check.js');
const { digest } = require('./digest.js');
const { KvError } = require('./errors.js');
const { INTERNAL_PREFIX } = require('./internal-keys.js');
const { KEY_MAX } = require('./protocol.js');
const { clearTimeout, pullStream, setTimeout, uniqueId } = require('./runtime.js');

const READ = 1024 * 1024; // bytes of a piece
const WRITTEN = 4 * READ; // the server writes all that is there anew for each
const UNFINISHED_MS = '600000'; // that a source may take for a piece
const VERIFICATIONS_MAX = 3; // version changes after which a download reads the value in one request
const CLEANUP_MS = 1000; // how long an aborted upload waits for the removal of its temporary key

/**
 * What streams need of a kv. Strings in answers are bytes.
 * @typedef {object} Link
 * @property {(words: (string | Uint8Array)[]) => Promise<any>} ask
 * @property {(commands: (string | Uint8Array)[][]) => Promise<any>} transact null where a watched version is another one
 * @property {(answers: any[]) => void} check throws what one of them tells
 */

// --- reading -----------------------------------------------------------------------------------------------------

/**
 * @param {Link} link
 * @param {string} key
 * @returns {Promise<{ size: number, version: number } | null>}
 */
async function look(link, key) {
  const [, [first]] = await link.ask(['BROWSE', key, 'COUNT', '1']);
  return first !== undefined && equal(first[0], fromText(key)) ? { size: first[1], version: first[3] } : null;
}

/**
 * The piece that begins there; null when the value is another one by now.
 * @param {Link} link
 * @param {string} key
 * @param {number} version
 * @param {number} from
 * @returns {Promise<Uint8Array | null>}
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

// A key also gets a new version when only its expiry changes. A download therefore continues in a new version if that
// has the same size and starts with the bytes already delivered: the reader then receives exactly that version.
class Download {
  #link;
  #key;
  #version = 0;
  #size = 0;
  #changes = 0;
  /** @type {string[]} */
  #digests = []; // of the pieces delivered so far
  /** @type {Uint8Array | null} */
  #whole = null;

  /**
   * @param {Link} link
   * @param {string} key
   */
  constructor(link, key) {
    this.#link = link;
    this.#key = key;
  }

  get isComplete() {
    return this.#digests.length * READ >= this.#size;
  }

  // Switches to the current version. Returns false if the key is missing or the size rules the version out.
  async #reopen() {
    let found;
    if (this.#changes++ > VERIFICATIONS_MAX) {
      // The version may change faster than pieces can be verified. A single read always finishes.
      this.#whole = await this.#link.ask(['GET', this.#key]);
      found = this.#whole && { size: this.#whole.length, version: 0 };
    } else {
      found = await look(this.#link, this.#key);
    }
    if (found === null || (this.#digests.length > 0 && found.size !== this.#size)) {
      return false;
    }
    this.#size = found.size;
    this.#version = found.version;
    return true;
  }

  /** @param {number} index */
  async #read(index) {
    const from = index * READ;
    return this.#whole === null
      ? readPiece(this.#link, this.#key, this.#version, from)
      : copy(this.#whole.subarray(from, from + READ));
  }

  // Returns the next piece, or null if the value is missing or has changed.
  async next() {
    let index = this.#digests.length;
    for (;;) {
      const piece = this.#changes === 0 ? null : await this.#read(index);
      if (piece === null) {
        if (!(await this.#reopen())) {
          return null;
        }
        index = 0;
      } else if (index === this.#digests.length) {
        const isLast = (index + 1) * READ >= this.#size;
        this.#digests.push(isLast ? '' : await digest(piece));
        return piece;
      } else if ((await digest(piece)) !== this.#digests[index++]) {
        return null;
      }
    }
  }
}

/**
 * @param {Link} link
 * @param {string} key
 * @param {AbortSignal | undefined} signal
 * @returns {Promise<ReadableStream<Uint8Array> | null>}
 */
async function getStream(link, key, signal) {
  const download = new Download(link, key);
  let first = await download.next();
  signal?.throwIfAborted();
  if (first === null) {
    return null;
  }
  let forgetSignal = () => {};
  // Without a queue in the stream, no buffered piece can be delivered after an abort.
  return pullStream({
    start(controller) {
      forgetSignal = signal ? onAbort(signal, () => controller.error(signal.reason)) : forgetSignal;
    },
    async pull(controller) {
      try {
        const piece = first ?? (await download.next());
        first = null;
        if (piece === null) {
          throw new KvError('CHANGED', `the value of ${JSON.stringify(key)} has changed while it was read`, true);
        }
        if (piece.length > 0) {
          controller.enqueue(piece);
        }
        if (download.isComplete) {
          forgetSignal();
          controller.close();
        }
      } catch (error) {
        forgetSignal();
        throw error;
      }
    },
    cancel: () => forgetSignal(),
  });
}

// --- writing -----------------------------------------------------------------------------------------------------

/** @param {unknown} chunk */
const bytesOf = (chunk) => (typeof chunk === 'string' ? fromText(chunk) : check.bytes(chunk));

/**
 * Pieces of equal size but for the last one, which may be empty.
 * @param {AsyncIterable<unknown> | Iterable<unknown>} source
 * @param {AbortSignal | undefined} signal
 */
async function* piecesOf(source, signal) {
  /** @type {Uint8Array[]} */
  let parts = [];
  let size = 0;
  for await (const chunk of source) {
    signal?.throwIfAborted();
    let rest = bytesOf(chunk);
    while (size + rest.length >= WRITTEN) {
      const end = WRITTEN - size;
      yield concat([...parts, rest.subarray(0, end)]);
      rest = rest.subarray(end);
      [parts, size] = [[], 0];
    }
    parts.push(copy(rest)); // the source may write into it again
    size += rest.length;
  }
  yield concat(parts);
}

/**
 * Returns the whole value if the source is an array that fits in one piece. Such an upload is a plain write, which keeps
 * its place among the calls of its kv. Later calls do not wait for any other source, because they could time out.
 * @param {unknown} source
 */
function singlePiece(source) {
  if (!Array.isArray(source) || Symbol.asyncIterator in source) {
    return undefined;
  }
  const parts = [];
  let size = 0;
  for (const chunk of source) {
    if ((typeof chunk !== 'string' && !(chunk instanceof Uint8Array)) || size + chunk.length >= WRITTEN) {
      return undefined;
    }
    const part = bytesOf(chunk);
    parts.push(part);
    size += part.length;
  }
  return size < WRITTEN ? concat(parts) : undefined;
}

/**
 * No shorter than the key, so that the quota has room for the new name where it had it for this one.
 * @param {string} key
 */
const unfinishedKey = (key) => fromText(`${INTERNAL_PREFIX}${uniqueId()}:${key}`).subarray(0, KEY_MAX);

/** @param {string} key */
const gone = (key) =>
  new KvError('CHANGED', `the partial upload of ${JSON.stringify(key)} was discarded: the project was cleared, or a chunk took too long`, true);

/**
 * @param {Link} link its requests ignore the signal, so that the cleanup cannot overtake a piece in flight
 * @param {string} key
 * @param {AsyncIterable<unknown> | Iterable<unknown>} source
 * @param {number} ttlMs
 * @param {(bytes: Uint8Array) => Promise<void>} setWhole for what is one piece
 * @param {AbortSignal | undefined} signal
 */
async function upload(link, key, source, ttlMs, setWhole, signal) {
  const unfinished = unfinishedKey(key);
  const pieces = piecesOf(source, signal);
  let size = 0;
  try {
    for (;;) {
      const { done, value: piece } = await abortable(pieces.next(), signal);
      if (done) {
        break;
      }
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
    // A stalled source closes only when it produces its next chunk.
    await abortable(pieces.return(), signal).catch(() => {});
    if (size > 0) {
      await link.ask(['DEL', unfinished]).catch(() => {}); // else it expires
    }
    throw error;
  }
}

/** @type {typeof upload} */
async function setStream(link, key, source, ttlMs, setWhole, signal) {
  const whole = singlePiece(source);
  if (whole !== undefined) {
    return setWhole(whole);
  }
  const uploaded = upload(link, key, source, ttlMs, setWhole, signal);
  try {
    await abortable(uploaded, signal);
  } catch (error) {
    await new Promise((resolve) => {
      const timer = setTimeout(resolve, CLEANUP_MS);
      void uploaded.catch(() => {}).then(() => resolve(clearTimeout(timer)));
    });
    throw error;
  }
}

module.exports = { getStream, setStream, singlePiece };
