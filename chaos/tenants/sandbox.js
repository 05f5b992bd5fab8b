// A host's worker thread. Each message port is a sandbox, which runs one invocation after another as a guest.
'use strict';

const { parentPort } = require('node:worker_threads');
const { connectGuest } = require('../../client/nodejs/lib/guest.js');
const functions = require('./functions.js');

const nowNs = () => Number(process.hrtime.bigint());

/**
 * @param {import('node:worker_threads').MessagePort} port
 * @param {Omit<import('./host-process.js').Request, 'project' | 'access'>} invocation
 */
async function execute(port, { name, id, owner, receipts }) {
  const kv = await connectGuest(port, { timeout: 600000 });
  /** @type {Promise<import('./checker.js').Call>[]} */
  const calls = [];
  /** @type {import('./functions.js').Context['record']} */
  const record = (op, promise, details) => {
    const beganNs = nowNs();
    const call = promise
      .then((value) => ({ value }), ({ code, message, outcome }) => ({ error: { code, message, outcome } }))
      .then((result) => ({ op, beganNs, endedNs: nowNs(), ...details, ...result }));
    calls.push(call);
    return call.then((result) => !('error' in result));
  };
  await functions[name]({ kv, owner, id, receipts, record });
  // The host now closes the session, so a call that drain() has missed fails with CLOSED, which is a violation.
  while (await kv.drain() > 0);
  port.postMessage({ hasEnded: true });
  port.postMessage({ result: { id, calls: await Promise.all(calls) } });
}

parentPort?.on('message', (/** @type {import('node:worker_threads').MessagePort} */ port) => {
  port.on('message', ({ invocation }) => invocation && execute(port, invocation));
});
