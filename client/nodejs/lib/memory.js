// A kv in memory, for tests of functions: the class that talks to a cluster, over rows of its own. It needs
// neither a server nor the addon.
'use strict';

const check = require('./check.js');
const { KvError } = require('./errors.js');
const { Kv } = require('./kv.js');
const { MemoryFile } = require('./memory-file.js');
const { MemoryLink } = require('./memory-link.js');
const { optionsOf } = require('./options.js');
const { INDEXED, returns, withSignature } = require('./signatures.js');

/**
 * `now` gives the milliseconds of Unix time; without it Date does, which fake timers move.
 * @param {{name?: string, quota?: number, now?: () => number, values?: 'json' | 'rich', file?: string | URL, strictOrder?: boolean,
 *   ignoreExtraArguments?: boolean}} [options]
 */
function createMemoryKv(options) {
  const { name = 'default', quota, now = () => Date.now(), values, file, strictOrder = false, ignoreExtraArguments = false } =
    optionsOf(options, ['name', 'quota', 'now', 'values', 'file', 'strictOrder', 'ignoreExtraArguments'], 'createMemoryKv()') ?? {};
  if (typeof now !== 'function') {
    throw new TypeError(`now must be a function, not ${check.describe(now)}`);
  }
  if (quota !== undefined) {
    check.integer(quota, 'quota');
  }
  const form = check.form(values);
  check.flag(strictOrder, 'strictOrder');
  check.flag(ignoreExtraArguments, 'ignoreExtraArguments');
  if (file !== undefined && (typeof file === 'string' ? file === '' : file?.protocol !== 'file:')) {
    throw new TypeError(`file must be a path that is not empty or a file: URL, not ${check.describe(file)}`);
  }
  let moved = 0;
  const storage = file === undefined ? undefined : new MemoryFile(file, () => moved);
  const link = new MemoryLink(String(name), quota, () => Math.floor(now()) + moved, storage);
  const kv = new Kv(link, 0, String(name), 0, { values: form, strictOrder, ignoreExtraArguments });
  /** @param {number} ms */
  const advance = (ms) => {
    if (check.integer(ms, 'the time to advance') < 0) {
      throw new RangeError(`cannot advance the clock by a negative time (${ms} ms)`);
    }
    moved += ms;
    link.jump();
  };
  return Object.defineProperty(kv, 'advance', { value: withSignature('advance', returns('ms', INDEXED), advance) });
}

module.exports = { createMemoryKv: withSignature('createMemoryKv', returns('options?', INDEXED), createMemoryKv), KvError };
