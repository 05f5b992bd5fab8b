// A load of known size for tests/integration/tenants/test_usage.py. Its arguments are a project and the nodes.
// It increments a counter until its input ends, and prints the number of calls.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { connect } = require('../lib/index.js');

const [project, ...nodes] = process.argv.slice(2);

void connect({ nodes, timeout: 60000 }).then(async (store) => {
  const kv = store.project(project);
  let calls = 0;
  await kv.get('missing');
  process.stdout.write('started\n');
  process.stdin.resume();
  while (!process.stdin.readableEnded) {
    await Promise.all([kv.incr('calls'), kv.incr('calls'), sleep(10)]);
    calls += 2;
  }
  process.stdout.write(`${calls}\n`);
  await store.close();
});
