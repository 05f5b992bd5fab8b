// Starts a read and a write every 20 ms, without waiting for earlier calls, until standard input ends.
//
//     node caller.js MODULE PROJECT set|delete NODE...
//
// MODULE exports connect(), like the Node.js package. The first line of output is "ready". Each further line describes a
// call: its operation, the CLOCK_MONOTONIC seconds of its start and end, and "ok" or an error.
'use strict';

const INTERVAL_MS = 20;
const [client, project, write, ...nodes] = process.argv.slice(2);
const now = () => Number(process.hrtime.bigint()) / 1e9;

/**
 * @param {string} operation
 * @param {() => Promise<unknown>} call
 */
async function record(operation, call) {
  const start = now();
  const outcome = await call().then(() => 'ok', (error) => JSON.stringify(error.message));
  console.log(`${operation} ${start} ${now()} ${outcome}`);
}

async function main() {
  const store = await require(client).connect({ nodes });
  const kv = store.project(project);
  await kv.set('visits', 0);
  console.log('ready');
  /** @type {Promise<void>[]} */
  const calls = [];
  const timer = setInterval(() => {
    calls.push(record('get', () => kv.get('visits')));
    calls.push(record(write, () => (write === 'set' ? kv.set('visits', calls.length) : kv.delete('visits'))));
  }, INTERVAL_MS);
  await new Promise((resolve) => process.stdin.on('end', resolve).resume());
  clearInterval(timer);
  await Promise.all(calls);
  await store.close();
}

main();
