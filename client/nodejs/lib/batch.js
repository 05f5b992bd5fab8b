// Requests on their way to the addon and answers on their way back.
//
// The requests of one turn of the event loop are written into two arrays and cross over in one call;
// answers come back in batches. Between the two a request is known by a small number, its place in the
// tables of this class.
'use strict';

const { setImmediate } = require('node:timers');
const { promisify } = require('node:util');

const { addon, FIELDS, Kind, META_FIELDS, META_RECORDS, STORE_EVENTS } = require('./native.js');
const { Budget } = require('./budget.js');
const { errorOf, REQUEST_MAX, requestTooBig } = require('./errors.js');
const { Call, isTraced, textsInArena } = require('./trace.js');
const { WatchGate } = require('./watch-gate.js');

const LEVELS = { linearizable: 0, session: 1, eventual: 2 };
const BATCH_OPERATIONS = 1024;
const ARENA_SIZE = 64 * 1024;
const ARENA_FULL = 1024 * 1024; // a batch with more bytes leaves at once
const HELD_MAX = 100000;
const HELD_BYTES_MAX = 256 * 1024 * 1024;
const SHORT_TEXT = 48; // written character by character, which is faster than a call

function forget() {}

// Each message of a sandbox is a separate event, so only setImmediate() collects the calls of many guests in one batch.
// Fake timers must not hold requests back. If one was installed before this file was loaded, a microtask is used instead.
// The fakes of Jest and Vitest have a clock, and those of node:test cannot be promisified.
const isFake = 'clock' in setImmediate || !(promisify.custom in setImmediate);
const soon = isFake ? (run) => void Promise.resolve().then(run) : setImmediate;

class Batch {
  constructor() {
    this.handle = null;
    this.closed = false;
    /** @type {boolean | undefined} */
    this.keepsOrder = undefined; // whether requests on one key keep their order, if that is known
    this.fields = new Float64Array(BATCH_OPERATIONS * FIELDS);
    this.count = 0;
    this.arena = Buffer.allocUnsafeSlow(ARENA_SIZE);
    this.used = 0;
    this.mark = 0; // `used` behind the last request that is complete
    this.scheduled = false;
    this.meta = new Float64Array(META_RECORDS * META_FIELDS);
    // By request number.
    this.resolves = [];
    this.rejects = [];
    this.decodes = [];
    this.free = [];
    this.pending = 0;
    this.held = new Map(); // by request number: requests that wait for a watch to start
    this.budget = new Budget(HELD_MAX, HELD_BYTES_MAX);
    this.owners = []; // a WeakRef of each kv, by project number
    this.dropped = new FinalizationRegistry((number) => this.closeProject(number));
    // By number of the watch.
    this.watches = new Map();
    this.gate = new WatchGate((number) => {
      this.watches.get(number).isOvertaken = true;
    });
    this.tell = () => {}; // events of the store
    this.alive = false;
    // For those who listen.
    this.seeds = '';
    this.projects = []; // names, by number
    this.traced = false;
    this.calls = new Map(); // by request number
    this.flushLater = () => this.flush();
    this.deliver = (count, text, extras) => this.take(count, text, extras);
  }

  open(seeds, options) {
    this.seeds = seeds;
    this.handle = addon.open(seeds, options, this.meta, this.deliver);
    if (Array.isArray(this.handle)) {
      const [number, message] = this.handle;
      this.handle = null;
      this.closed = true;
      throw errorOf(number, message);
    }
  }

  // Returns what makeKv(number) returns. The project stays open until that is garbage-collected.
  openProject({ name, token, consistency, maxStale, create }, makeKv) {
    const number = addon.projectOpen(this.handle, name, token, LEVELS[consistency], maxStale, create);
    if (number < 0) {
      throw errorOf(-number, number === -1 ? `invalid project name ${JSON.stringify(name)} or invalid project options` : '');
    }
    const kv = makeKv(number);
    this.projects[number] = name;
    this.owners[number] = new WeakRef(kv);
    this.dropped.register(kv, number);
    return kv;
  }

  // The next project reuses the number, so the requests that still carry it must be submitted first.
  closeProject(number) {
    if (this.handle !== null) {
      this.flush();
      addon.projectClose(this.handle, number);
    }
  }

  // --- writing a request: texts first, then add() ----------------------------------------------

  reserve(size) {
    if (this.used + size <= this.arena.length) {
      return;
    }
    if (this.used - this.mark + size > REQUEST_MAX) {
      this.used = this.mark;
      throw requestTooBig();
    }
    const grown = Buffer.allocUnsafeSlow(Math.max(2 * this.arena.length, this.used + size));
    this.arena.copy(grown, 0, 0, this.used);
    this.arena = grown;
  }

  // Appends UTF-8; how many bytes it was.
  text(string) {
    const { length } = string;
    this.reserve(length > ARENA_SIZE ? Buffer.byteLength(string) : length * 3);
    const start = this.used;
    if (length <= SHORT_TEXT) {
      const { arena } = this;
      let i = 0;
      for (; i < length; i++) {
        const code = string.charCodeAt(i);
        if (code > 127) {
          break;
        }
        arena[start + i] = code;
      }
      if (i === length) {
        this.used = start + length;
        return length;
      }
    }
    const size = this.arena.write(string, start, 'utf8');
    this.used = start + size;
    return size;
  }

  // Appends bytes as they are.
  bytes(view) {
    if (view.length === 0) {
      return 0; // copying a detached buffer would throw, and leave half a request in front of the next one
    }
    this.reserve(view.length);
    this.arena.set(view, this.used);
    this.used += view.length;
    return view.length;
  }

  // A piece with its size before it.
  piece(content) {
    this.reserve(4);
    const at = this.used;
    this.used += 4;
    const size = typeof content === 'string' ? this.text(content) : this.bytes(content);
    this.arena.writeUInt32LE(size, at);
  }

  number(value) {
    this.reserve(4);
    this.arena.writeUInt32LE(value, this.used);
    this.used += 4;
  }

  // decode(value) makes the result; it gets null, a text, a number, true for a status, or what
  // value_convert() made. The number of the request.
  add(op, project, timeout, size, valueSize, number, extra, resolve, reject, decode) {
    const id = this.free.length > 0 ? this.free.pop() : this.resolves.length;
    this.resolves[id] = resolve;
    this.rejects[id] = reject;
    this.decodes[id] = decode;
    this.pending++;
    if (this.count === 0) {
      this.traced = isTraced();
    }
    if (this.traced) {
      this.trace(id, op, project, size);
    }
    if (this.gate.blocks(this.projects[project])) {
      this.delay(op, id, project, timeout, size, valueSize, number, extra);
    } else {
      this.enqueue(op, id, project, timeout, size, valueSize, number, extra);
    }
    return id;
  }

  // Removes the request from the arena and counts it as waiting. Returns false if that exceeds the store's limits.
  hold(id, project) {
    const release = this.budget.take(this.projects[project], this.used - this.mark);
    this.used = this.mark;
    // The project's handle is closed when its kv is garbage-collected, so the request keeps the kv alive.
    this.held.set(id, { release, owner: this.owners[project]?.deref() });
    return release !== null;
  }

  // Returns false if the request was aborted while it waited, and must not be sent.
  unhold(id) {
    this.held.get(id)?.release?.();
    this.held.delete(id);
    return this.rejects[id] !== forget;
  }

  delay(op, id, project, timeout, ...rest) {
    const bytes = Buffer.from(this.arena.subarray(this.mark, this.used));
    const fits = this.hold(id, project);
    this.gate.delay(this.projects[project], timeout || this.timeout, (left) => {
      if (this.unhold(id)) {
        this.bytes(bytes);
        this.enqueue(op, id, project, left, ...rest);
      } else {
        this.release(id);
        this.rest();
      }
    });
    if (!fits) {
      this.gate.release(this.projects[project]);
    }
  }

  enqueue(op, id, project, timeout, size, valueSize, number, extra) {
    const { fields } = this;
    const at = this.count * FIELDS;
    fields[at] = op;
    fields[at + 1] = id;
    fields[at + 2] = project;
    fields[at + 3] = timeout;
    fields[at + 4] = size;
    fields[at + 5] = valueSize;
    fields[at + 6] = number;
    fields[at + 7] = extra;
    this.count++;
    this.mark = this.used;
    if (this.count === BATCH_OPERATIONS || this.used >= ARENA_FULL) {
      this.flush();
    } else if (!this.scheduled) {
      // Runs when all that is ready to run has run, so that its requests are in the batch.
      this.scheduled = true;
      soon(this.flushLater);
    }
  }

  // Tells how the request ends, before its caller learns it.
  trace(id, op, project, size) {
    const call = new Call(op, this.projects[project], textsInArena(op, this.arena, this.mark, size), this.seeds);
    const { [id]: resolve } = this.resolves;
    const { [id]: reject } = this.rejects;
    this.calls.set(id, call);
    this.resolves[id] = (value) => {
      call.end();
      resolve(value);
    };
    this.rejects[id] = (error) => {
      call.end(error);
      reject(error);
    };
  }

  flush() {
    this.scheduled = false;
    const { count, used } = this;
    if (count === 0) {
      return;
    }
    this.count = 0;
    this.used = 0;
    this.mark = 0;
    const { fields } = this;
    let refused = count;
    if (this.closed) {
      for (let i = 0; i < count; i++) {
        fields[i * FIELDS] = 4; // IKV_ERR_CLOSED
      }
    } else {
      this.keepAlive(true);
      refused = addon.submit(this.handle, fields, count, this.arena, used);
    }
    if (this.arena.length > ARENA_FULL) {
      this.arena = Buffer.allocUnsafeSlow(ARENA_SIZE);
    }
    if (refused > 0) {
      this.refuse(count);
    }
  }

  refuse(count) {
    const failed = [];
    for (let at = 0; at < count * FIELDS; at += FIELDS) {
      if (this.fields[at] !== 0) {
        failed.push(this.rejects[this.fields[at + 1]], this.fields[at]);
        this.release(this.fields[at + 1]);
      }
    }
    for (let i = 0; i < failed.length; i += 2) {
      failed[i](errorOf(failed[i + 1]));
    }
    this.rest();
  }

  // --- watches: a number, below 0 an error -------------------------------------------------------

  openWatch(project, prefix, from, isBarrier) {
    this.flush(); // earlier requests reach the library before the watch
    const number = addon.watchOpen(this.handle, project, prefix, from);
    if (isBarrier && number >= 0) {
      this.gate.add(number, this.projects[project]);
    }
    return number;
  }

  closeWatch(number) {
    this.gate.remove(number);
    if (this.handle !== null) {
      addon.watchClose(this.handle, number);
    }
  }

  // --- answers ---------------------------------------------------------------------------------

  // The caller of a request waits no longer; its answer will find nobody.
  abandon(id, reason) {
    this.calls.get(id)?.end(reason);
    this.resolves[id] = forget;
    this.rejects[id] = forget;
    this.decodes[id] = forget;
  }

  release(id) {
    this.resolves[id] = undefined;
    this.rejects[id] = undefined;
    this.decodes[id] = undefined;
    this.free.push(id);
    this.pending--;
    if (this.calls.size > 0) {
      this.calls.delete(id);
    }
  }

  take(count, text, extras) {
    const { meta } = this;
    for (let i = 0, at = 0; i < count; i++, at += META_FIELDS) {
      const id = meta[at];
      const kind = meta[at + 1];
      if (kind === Kind.EVENT) {
        if (id === STORE_EVENTS) {
          this.tell(meta[at + 2], extras[meta[at + 3]]);
        } else {
          this.gate.remove(id);
          this.watches.get(id)?.told(meta[at + 2], extras[meta[at + 3]]);
        }
        continue;
      }
      if (kind === Kind.RESENT) {
        this.calls.get(id)?.resent(meta[at + 2]);
        continue;
      }
      const resolve = this.resolves[id];
      const reject = this.rejects[id];
      const decode = this.decodes[id];
      this.release(id);
      if (kind === Kind.ERROR) {
        reject(errorOf(meta[at + 2], extras[meta[at + 3]]));
        continue;
      }
      let value = null;
      if (kind === Kind.TEXT) {
        value = text.substring(meta[at + 2], meta[at + 3]);
      } else if (kind === Kind.STATUS) {
        value = true;
      } else if (kind === Kind.INTEGER) {
        value = meta[at + 2];
      } else if (kind === Kind.REPLY) {
        value = extras[meta[at + 3]];
      }
      try {
        resolve(decode(value));
      } catch (error) {
        reject(error);
      }
    }
    this.rest();
  }

  // The process need not wait for a store without requests and watches.
  rest() {
    if (this.pending === 0 && this.watches.size === 0) {
      this.keepAlive(false);
    }
  }

  keepAlive(on) {
    if (this.alive !== on && !this.closed) {
      this.alive = on;
      addon.keepAlive(this.handle, on);
    }
  }

  // Resolves when every request has been answered, those that are under way with an error.
  async close() {
    this.gate.release();
    this.flush();
    this.closed = true;
    await addon.close(this.handle);
    this.handle = null;
    // What a closed store that somebody keeps does not need.
    this.meta = null;
    this.arena = Buffer.alloc(0);
  }
}

module.exports = { Batch };
