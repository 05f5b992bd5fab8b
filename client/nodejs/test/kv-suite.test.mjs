// The suite of test/core over a cluster. kv-local.test.mjs runs it over startLocal(), unit/memory.test.mjs in
// memory.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MessageChannel } from 'node:worker_threads';
import { connectGuest } from 'invoke-kv/guest';
import { serveKv } from 'invoke-kv/host';
import { createMemoryKv } from 'invoke-kv/memory';
import { suite } from './core/all.mjs';
import { isSame, session } from './core/generated.mjs';
import { overStore } from './core/store.mjs';
import { checkListings } from './lib/every-type.mjs';
import { open } from './lib/store.mjs';

const target = overStore(await open({ timeout: 30000 }));

suite(target);

test('listings of a project with every type, directly and in a guest', async (context) => {
  const kv = await target.fresh();
  await checkListings(kv);
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  const session = serveKv(kv, port1);
  await checkListings(await connectGuest(port2));
  await session.close();
});

test('memory answers as the cluster does, whatever the calls', async (context) => {
  const seed = Number(process.env.IKV_SEED ?? process.env.IKV_TEST_SEED ?? 1);
  context.diagnostic(`IKV_SEED=${seed}`);
  const real = await target.fresh();
  const memory = createMemoryKv({ name: real.name });
  let step = 0;
  for (const [what, call] of session(seed, 1500)) {
    const [expected, got] = await Promise.all([real, memory].map((kv) => call(kv).catch((error) => `${error}`)));
    step += 1;
    if (!isSame(got, expected)) {
      assert.deepEqual(got, expected, `IKV_SEED=${seed}, step ${step}: ${what}`);
    }
  }
});
