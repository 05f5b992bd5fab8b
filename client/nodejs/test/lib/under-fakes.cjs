// Uses a store under fake timers, which are there from the step on that the first argument names: "load"
// of the package, "open" or "use". A process of its own, since Node.js itself waits for what is faked.
const assert = require('node:assert/strict');
const FakeTimers = require('@sinonjs/fake-timers');

const [from, nodes, library] = process.argv.slice(2);

function begin(step) {
  if (step === from && library === 'node:test') {
    require('node:test').mock.timers.enable();
  } else if (step === from) {
    FakeTimers.install(); // all that Jest replaces, and Vitest at most
    assert.ok('clock' in process.nextTick && 'clock' in queueMicrotask && 'clock' in setImmediate);
  }
}

// Everything that waits for the cluster.
async function use(store) {
  const kv = store.project(`timers-${from}`);
  await kv.clear();
  await kv.set('a', { n: 1 }, 3600000);
  assert.deepEqual(await kv.get('a'), { n: 1 });
  await Promise.all([1, 2, 3].map((n) => kv.update('a', () => n)));
  const watch = kv.watch('');
  assert.equal((await watch.next()).value.type, 'ready');
  await kv.setMany({ b: 2, c: 3 });
  assert.equal((await watch.next()).value.type, 'change');
  watch.close();
  const keys = [];
  for await (const key of kv.list()) {
    keys.push(key);
  }
  assert.deepEqual(keys.sort(), ['a', 'b', 'c']);
  const abort = new AbortController();
  const aborted = assert.rejects(kv.get('a', { signal: abort.signal }), /over/);
  abort.abort(new Error('over'));
  await aborted;
}

async function main() {
  begin('load');
  const { connect } = require('invoke-kv');
  begin('open');
  const store = await connect({ nodes });
  begin('use');
  await use(store);
  await store.close();
  require('node:fs').writeSync(1, 'fine\n');
}
main();
