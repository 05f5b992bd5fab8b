// Makes unawaited calls while tests/integration/clients/test_call_order.py changes the cluster. Each line of the standard
// input starts or stops the calls.
'use strict';

const assert = require('node:assert/strict');
const { createInterface } = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { OrderModel, planSteps, runStep } = require('../../../chaos/tenants/order.js');
const { connect } = require('../lib/index.js');

let rounds = 0;

// Resolves to whether the model has predicted every result.
async function runRound(kv) {
  const steps = planSteps(`order:${++rounds}:`, rounds);
  const results = await Promise.all(steps.map((step) => runStep(kv, step).then((value) => ({ value }), (error) => ({ error }))));
  const model = new OrderModel();
  return results.map((/** @type {any} */ { value, error }, i) => {
    assert.ok(error === undefined || error.retryable || error.outcome === 'unknown', error);
    const prediction = model.predict(steps[i], error);
    if (prediction !== undefined) {
      assert.deepEqual(value, prediction.expected, JSON.stringify({ steps, results }));
    }
    return prediction !== undefined;
  }).every(Boolean);
}

async function main() {
  const [address, url, ...projects] = process.argv.slice(2);
  const stores = await Promise.all([address, url].map((node) => connect({ nodes: [node], timeout: 30000 })));
  const handles = stores.flatMap((store) => projects.map((name) => store.project(name)));
  const lines = createInterface(process.stdin)[Symbol.asyncIterator]();
  while (!(await lines.next()).done) {
    let isStopping = false;
    const loops = handles.map(async (kv) => {
      while (!(await runRound(kv)) || !isStopping) {
        await sleep(10);
      }
    });
    console.log('started');
    await Promise.all([lines.next().then(() => (isStopping = true)), ...loops]);
    console.log('in order');
  }
  await Promise.all(stores.map((store) => store.close()));
}

main();
