import assert from 'node:assert/strict';
import { collect } from '../core/eventually.mjs';

/** Stores a key of every type that is not a JSON value, and returns their names in order. */
export async function addEveryType(kv) {
  for (const command of ['HSET hash f v', 'RPUSH list a', 'SADD set a', 'XADD stream * f v', 'ZADD zset 1 a']) {
    await kv.command(command.split(' '));
  }
  await kv.queue('queue').add({ to: 'ada' });
  await kv.setBytes('bytes', Uint8Array.of(255, 216));
  return ['bytes', 'hash', 'kv:queue:queue', 'list', 'set', 'stream', 'zset'];
}

/** Checks each way to list or follow the keys of an empty project, after storing every type in it. */
export async function checkListings(kv) {
  const names = [...(await addEveryType(kv)), 'value'].sort();
  await kv.set('value', 1);
  for (const order of [{}, { start: '' }, { reverse: true }]) {
    assert.deepEqual((await collect(kv.list('', order))).sort(), names);
    const list = kv.list('', { ...order, values: true });
    const entries = [];
    const read = async () => {
      for await (const entry of list) {
        entries.push(entry);
      }
    };
    await assert.rejects(read(), { code: 'NOT_JSON', keys: ['bytes'] });
    await read();
    assert.deepEqual(entries, [['value', 1]]);
  }
  const others = names.filter((name) => name !== 'bytes');
  const values = others.map((name) => (name === 'value' ? 1 : null));
  assert.deepEqual(await kv.getMany(others), values);
  const watch = kv.watch(others);
  assert.deepEqual((await watch.next()).value.map(({ value }) => value), values);
  watch.close();
  assert.equal(await kv.deleteMany(names), names.length);
}
