// A client that stays open while tests/integration/backup/test_restore_versions.py restores its cluster.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { connect } = require('../lib/index.js');

async function next(events, type) {
  for (;;) {
    const { value } = await events.next();
    if (value.type === type) {
      return value;
    }
  }
}

async function main() {
  const store = await connect({ nodes: process.argv.slice(2) });
  const kv = store.project('shop', { consistency: 'session' });
  const events = kv.watch('doc')[Symbol.asyncIterator]();
  await next(events, 'ready');
  await kv.set('doc', 'lost');
  const lost = await next(events, 'change');
  const before = await kv.lock('lock', { ttl: 600000 });
  console.log('waiting');
  await once(process.stdin.resume(), 'end');

  await next(events, 'gap');
  await next(events, 'ready');
  assert.equal(await kv.get('doc'), null);
  await kv.set('doc', 'new');
  const { version } = (await kv.getVersioned('doc')) ?? assert.fail('the key is missing');
  assert.ok(Number.isSafeInteger(version));
  assert.equal((await next(events, 'change')).index, version);
  assert.equal(await kv.cas('doc', lost.index, 'wrong'), false);
  assert.equal(await kv.cas('doc', version, 'right'), true);
  const after = await kv.lock('lock', { wait: 0 });
  assert.ok(after.number > before.number);
  assert.equal((await kv.atomic().check(before).set('doc', 'wrong').commit()).ok, false);
  await after.unlock();
  await events.return?.();
  await store.close();
  console.log('recovered');
}

main();
