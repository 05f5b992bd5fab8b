// Writes the data for an import into a file, or checks that an exported file has it. The arguments are write|check and the file.
const assert = require('node:assert/strict');
const { createMemoryKv } = require('../lib/memory.js');

const JOBS = 1500; // more than one QRESTORE takes

async function main() {
  const kv = createMemoryKv({ file: process.argv[3], values: 'rich' });
  const queue = kv.queue('mail');
  if (process.argv[2] === 'write') {
    await kv.setMany([['漢\n', new Set([1n])], ['session', null, 3600000]]);
    await kv.setBytes('bytes', Uint8Array.of(255, 0));
    await Promise.all(Array.from({ length: JOBS }, (_, i) => queue.add(`${i}`.padEnd(4000), { attempts: 1 })));
    await (await queue.take({ count: 2, lease: 3600000 }))[0].retry({ error: 'bounced' });
    return;
  }
  assert.deepEqual([await kv.count(), await kv.get('漢\n'), await kv.getBytes('bytes')], [4, new Set([1n]), Buffer.of(255, 0)]);
  assert.ok(((await kv.ttl('session')) ?? Infinity) <= 3600000);
  const { due, active, dead } = await queue.count();
  assert.deepEqual([due, active, dead, (await queue.take())[0].data.trim()], [JOBS - 2, 1, 1, '2']);
}
main();
