// The numbers that lib/, the addon and the in-memory kv agree on (src/store.h, src/queue.h, invoke_kv.h).
// They need no addon.
'use strict';

const KEY_MAX = 64 * 1024; // bytes
const WATCH_PREFIX_MAX = 2046; // bytes

const Op = Object.freeze({
  GET: 1,
  SET: 2,
  HAS: 3,
  DELETE: 4,
  CLEAR: 5,
  GET_MANY: 6,
  SET_MANY: 7,
  DELETE_MANY: 8,
  INCREMENT: 9,
  CAS: 10,
  CAS_DELETE: 11,
  GET_VERSION: 12,
  TTL: 13,
  LIST: 14,
  USAGE: 15,
  COMMAND: 16,
  NODE_COMMAND: 17,
  TRANSACTION: 18,
  GET_BYTES: 19,
  COMMAND_BYTES: 20,
});

const Kind = Object.freeze({ NIL: 0, TEXT: 1, STATUS: 2, INTEGER: 3, REPLY: 4, ERROR: 5, EVENT: 6, RESENT: 7 });

const EventType = Object.freeze({ READY: 1, CHANGE: 2, PROGRESS: 3, GAP: 4, END: 5 });

// Events of the store itself come in the place of a watch with this number, under these types.
const STORE_EVENTS = 0xffffffff;
const StoreEvent = Object.freeze({ CONNECT: 1, DISCONNECT: 2, LEADER: 3 });

const SetFlag = Object.freeze({ IF_MISSING: 1, IF_EXISTS: 2, KEEP_TTL: 16 });

// enum ikv_error: word, whether the same call may succeed later, and what it means.
/** @type {ReadonlyMap<number, readonly [code: string, retryable: boolean, text: string]>} */
const ERRORS = new Map([
  [1, ['INVALID', false, 'invalid argument']],
  [2, ['NO_MEMORY', true, 'out of memory']],
  [3, ['BUSY', true, 'too many requests are in flight; try again later']],
  [4, ['CLOSED', false, 'the client is closed']],
  [5, ['DEADLOCK', false, 'a blocking function was called from a callback']],
  [6, ['FORKED', false, 'the client cannot be used after fork(); open a new client in the child process']],
  [10, ['TIMEOUT', true, 'the request timed out and had no effect']],
  [11, ['UNREACHABLE', true, 'no node could be reached']],
  [12, ['TLS', false, 'TLS failed']],
  [13, ['PROTOCOL', false, 'the server sent an invalid RESP reply']],
  [14, ['NO_LEADER', true, 'timed out waiting for a shard leader; the request was not executed']],
  [20, ['AUTH', false, 'not authenticated for this project']],
  [21, ['PERMISSION', false, 'not permitted']],
  [22, ['QUOTA', false, "the project's quota is exceeded"]],
  [23, ['TOO_BIG', false, 'size limit exceeded']],
  [24, ['NO_SPACE', true, "the servers' disks are nearly full"]],
  [25, ['STALE', true, 'no replica meets the staleness limit of the read']],
  [26, ['REFUSED', false, 'refused by the server']],
  [40, ['UNKNOWN_OUTCOME', false, 'the write may or may not have been applied']],
]);

const ERROR_NUMBERS = new Map([...ERRORS].map(([number, [code]]) => [code, number]));

module.exports = { ERROR_NUMBERS, ERRORS, EventType, KEY_MAX, Kind, Op, SetFlag, STORE_EVENTS, StoreEvent, WATCH_PREFIX_MAX };
