// A host's worker thread. It runs each invocation as a guest, which has a message port but no credential.
'use strict';

const { parentPort } = require('node:worker_threads');
const { connectGuest } = require('../../client/nodejs/lib/guest.js');
const functions = require('./functions.js');

const nowNs = () => Number(process.hrtime.bigint());

parentPort?.on('message', async ({ port, name, id, owner, receipts }) => {
  const kv = await connectGuest(port, { timeout: 600000 });
  /** @type {Promise<import('./checker.js').Call>[]} */
  const calls = [];
  /** @type {import('./functions.js').Context['record']} */
  const record = (op, promise) => {
    const beganNs = nowNs();
    const call = promise
      .then((value) => ({ value }), ({ code, message, outcome }) => ({ error: { code, message, outcome } }))
      .then((result) => ({ op, beganNs, endedNs: nowNs(), ...result }));
    calls.push(call);
    return call.then((result) => !('error' in result));
  };
  await functions[name]({ kv, owner, id, receipts, record });
  parentPort?.postMessage({ id, calls: await Promise.all(calls) });
  kv.close();
});
