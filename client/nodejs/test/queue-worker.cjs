// A worker that tests/integration/commands/test_queues.py kills and pauses. Its arguments are a project and the nodes.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { connect } = require('../lib/index.js');

const [project, ...nodes] = process.argv.slice(2);

void connect({ nodes, timeout: 60000 }).then((store) => {
  const kv = store.project(project, { timeout: 5000 });
  kv.queue('jobs').process(async (job) => {
    await sleep(job.data % 1000 === 1 ? 2500 : job.data % 200); // The slow jobs need a renewal.
    if (job.data % 100 === 0 && job.attempt === 1) {
      throw new Error('the first attempt fails');
    }
    const step = kv.atomic().sum('count', 1).sum('total', job.data).sum('redelivered', Number(job.error === 'the lease expired'));
    if (!(await step.ack(job).commit()).ok) {
      await kv.incr('fenced');
    }
  }, { concurrency: 50, lease: 2000, onError() {} });
});
