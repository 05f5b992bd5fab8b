// One request of lib/kv.js, in a form that can be kept and written to a link later.
'use strict';

const { copy, equal, toText } = require('./bytes.js');
const { errorOf } = require('./errors.js');
const { Op, SetFlag } = require('./protocol.js');

/** @typedef {string | Uint8Array} Word */

/** @type {Set<number>} */
const HAS_PIECES = new Set([Op.GET_MANY, Op.SET_MANY, Op.DELETE_MANY, Op.COMMAND, Op.COMMAND_BYTES, Op.NODE_COMMAND]);

/** @type {(a: Word, b: Word) => boolean} */
const isSameWord = (a, b) => (typeof a === 'string' || typeof b === 'string' ? a === b : equal(a, b));

/** @param {Word} prefix */
const patternOf = (prefix) => `${(typeof prefix === 'string' ? prefix : toText(prefix)).replace(/[*?[\]\\]/g, '\\$&')}*`;

/** @type {(link: any, word: Word) => number} */
const write = (link, word) => (typeof word === 'string' ? link.text(word) : link.bytes(word));

class Request {
  /**
   * The numbers are the arguments of a link's add().
   * @param {number} op
   * @param {Word[]} parts the key and the value, or the pieces
   * @param {number[]} counts the number of words in each command of a transaction
   * @param {number} size
   * @param {number} valueSize
   * @param {number} number
   * @param {number} extra
   */
  constructor(op, parts, counts, size, valueSize, number, extra) {
    this.op = op;
    this.parts = parts;
    this.counts = counts;
    this.size = size;
    this.valueSize = valueSize;
    this.number = number;
    this.extra = extra;
  }

  /**
   * @param {Word[][]} commands
   * @returns {Request} one whose reply has strings as bytes
   */
  static transaction(commands) {
    /** @type {Word[]} */
    const parts = [];
    for (const words of commands) {
      for (const word of words) {
        parts.push(word);
      }
    }
    return new Request(Op.TRANSACTION, parts, commands.map((words) => words.length), commands.length, 0, 0, 1);
  }

  get key() {
    return this.size > 0 ? this.parts[0] : '';
  }

  get value() {
    return this.valueSize > 0 ? this.parts[this.parts.length - 1] : '';
  }

  get asBytes() {
    return this.op === Op.TRANSACTION ? this.extra === 1 : this.op === Op.GET_BYTES || this.op === Op.COMMAND_BYTES;
  }

  // Copies the parts that their owner could still change. A detached buffer is empty, and cannot be copied.
  copyBytes() {
    this.parts = this.parts.map((part) => (typeof part === 'string' ? part : part.length > 0 ? copy(part) : ''));
  }

  /** @param {Request} other */
  equals(other) {
    return this.op === other.op && this.op !== Op.TRANSACTION && this.parts.length === other.parts.length &&
      this.number === other.number && this.extra === other.extra && this.parts.every((part, i) => isSameWord(part, other.parts[i]));
  }

  /**
   * Writes the parts to a link, and returns the sizes that its add() expects.
   * @param {any} link
   * @returns {[size: number, valueSize: number]}
   */
  writeTo(link) {
    if (this.op === Op.TRANSACTION) {
      let at = 0;
      for (const count of this.counts) {
        link.number(count);
        for (const end = at + count; at < end; at++) {
          link.piece(this.parts[at]);
        }
      }
    } else if (HAS_PIECES.has(this.op)) {
      this.parts.forEach((part) => link.piece(part));
    } else {
      return [this.size > 0 ? write(link, this.key) : 0, this.valueSize > 0 ? write(link, this.value) : 0];
    }
    return [this.size, 0];
  }

  /**
   * Returns the commands that the C library sends for this request. Only a transaction has more than one.
   * @returns {Word[][]}
   */
  commands() {
    const { op, parts, size } = this;
    let at = 0;
    switch (op) {
      case Op.TRANSACTION:
        return this.counts.map((count) => parts.slice(at, (at += count)));
      case Op.COMMAND:
      case Op.COMMAND_BYTES:
        return [parts];
      case Op.NODE_COMMAND:
        return [parts.slice(1)]; // the first part names the node
      case Op.GET_MANY:
      case Op.DELETE_MANY:
        return [[op === Op.GET_MANY ? 'MGET' : 'DEL', ...parts]];
      case Op.SET_MANY:
        return [['MSET', ...parts.slice(0, size).flatMap((key, i) => [key, parts[size + i]])]];
      default:
        return [this.#simpleCommand()];
    }
  }

  /** @returns {Word[]} */
  #simpleCommand() {
    const { key, value, number, extra } = this;
    const expiry = number > 0 ? ['PX', String(number)] : [];
    switch (this.op) {
      case Op.GET:
      case Op.GET_BYTES:
        return ['GET', key];
      case Op.SET:
        return number === 0 && extra === 0 ? ['SET', key, value] : [
          'SET', key, value, ...expiry, ...(extra & SetFlag.IF_MISSING ? ['NX'] : []),
          ...(extra & SetFlag.IF_EXISTS ? ['XX'] : []), ...(extra & SetFlag.KEEP_TTL ? ['KEEPTTL'] : []),
        ];
      case Op.HAS:
        return ['EXISTS', key];
      case Op.DELETE:
        return ['DEL', key];
      case Op.CLEAR:
        return ['FLUSHDB'];
      case Op.INCREMENT:
        return ['INCRBY', key, String(number)];
      case Op.CAS:
        return ['SET', key, value, 'IFVER', String(extra), ...expiry];
      case Op.CAS_DELETE:
        return ['DELEX', key, 'IFVER', String(extra)];
      case Op.GET_VERSION:
        return ['GETVER', key];
      case Op.TTL:
        return ['PTTL', key];
      case Op.LIST:
        return ['SCAN', value, 'MATCH', patternOf(key), 'COUNT', String(number)];
      case Op.USAGE:
        return ['PROJECT', 'INFO'];
      default:
        throw errorOf(1);
    }
  }
}

module.exports = { Request };
