// The globals that the kv needs beyond the JavaScript language, with substitutes for a bare V8 isolate, which has none
// of them. They are captured when the package is loaded, before tests can install fake timers.
'use strict';

const bareTimers = require('./bare-timers.js');
const { BareAbortController, BareReadableStream } = require('./bare-web.js');

const hasTimers = typeof globalThis.setTimeout === 'function' && typeof globalThis.clearTimeout === 'function';
/** @type {Pick<typeof globalThis, 'setTimeout' | 'clearTimeout'>} */
const { clearTimeout, setTimeout } = hasTimers ? globalThis : /** @type {any} */ (bareTimers);

let idSeed = '';
let idCount = 0;

/** @param {string} seed a random text from the host, because a sandbox may have made Math.random() predictable */
function seedIds(seed) {
  idSeed = seed;
}

module.exports = {
  AbortController: globalThis.AbortController ?? BareAbortController,
  clearTimeout,
  hasTimers,
  now: globalThis.performance?.now.bind(globalThis.performance) ?? bareTimers.now,
  /** @type {(source: import('node:stream/web').UnderlyingSource<Uint8Array>) => ReadableStream<Uint8Array>} */
  pullStream: (source) => new (globalThis.ReadableStream ?? BareReadableStream)(source, { highWaterMark: 0 }),
  seedIds,
  setTimeout,
  uniqueId: () => globalThis.crypto?.randomUUID?.() ?? `${idSeed || Math.random()}-${++idCount}`,
};
