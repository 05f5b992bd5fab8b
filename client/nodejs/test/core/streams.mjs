// Large values, piece by piece.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Readable } from 'node:stream';
import { eventually } from './eventually.mjs';

const MIB = 1024 * 1024;

// Bytes that differ from place to place.
function bytesOf(size) {
  const bytes = Buffer.alloc(size);
  for (let i = 0; i + 4 <= size; i += 4) {
    bytes.writeUInt32LE(i * 2654435761 % 2 ** 32, i);
  }
  return bytes;
}

async function collect(stream) {
  const chunks = [];
  for await (const chunk of stream) {
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

async function keysOf(kv) {
  const [, keys] = await kv.command(['SCAN', 0, 'COUNT', 1000]);
  return keys;
}

export function streams({ fresh, later }) {
  test('streams of every size come back whole', async () => {
    const kv = await fresh();
    assert.equal(await kv.getStream('missing'), null);
    for (const size of [0, 1, MIB, MIB + 1, 4 * MIB - 1, 4 * MIB, 4 * MIB + 1, 9 * MIB + 7]) {
      const bytes = bytesOf(size);
      const chunks = Array.from({ length: Math.ceil(size / 300000) }, (_, i) => bytes.subarray(i * 300000, (i + 1) * 300000));
      assert.equal(await kv.setStream('key', Readable.from(chunks)), undefined);
      assert.ok((await kv.getBytes('key')).equals(bytes), `${size} bytes`);
      assert.ok((await collect(await kv.getStream('key'))).equals(bytes), `${size} bytes`);
    }
    await kv.setStream('text', ['grün', Uint8Array.of(33)], 100000);
    assert.equal(await kv.getText('text'), 'grün!');
    assert.ok((await kv.ttl('text')) <= 100000);
    await kv.setStream('key', [bytesOf(5 * MIB)], 300);
    assert.ok((await kv.ttl('key')) <= 300);
    await later(kv, 300);
    assert.equal(await kv.getStream('key'), null);
    assert.deepEqual(await keysOf(kv), ['text']);
  });

  test('the old value stays until the new one is whole', async () => {
    const kv = await fresh();
    await kv.set('key', 'old', 100000);
    const watch = kv.watch();
    const seen = [];
    await kv.setStream('key', (async function* () {
      for (let i = 0; i < 3; i++) {
        yield bytesOf(4 * MIB);
        seen.push(await kv.get('key'));
        for await (const key of kv.list()) {
          seen.push(key);
        }
      }
    })());
    assert.deepEqual(seen, ['old', 'key', 'old', 'key', 'old', 'key']);
    assert.equal(await kv.ttl('key'), Infinity);
    for await (const event of watch) {
      if (event.type === 'change') {
        assert.deepEqual([event.kind, event.key], ['set', 'key']);
        break;
      }
    }
    // One that fails leaves nothing.
    const thrown = new Error('the source broke');
    const broken = kv.setStream('key', (async function* () {
      yield bytesOf(4 * MIB);
      throw thrown;
    })());
    await assert.rejects(broken, thrown);
    const controller = new AbortController();
    const aborted = kv.setStream('key', (async function* () {
      yield bytesOf(4 * MIB);
      controller.abort(thrown);
      yield bytesOf(4 * MIB);
    })(), null, { signal: controller.signal });
    await assert.rejects(aborted, thrown);
    await eventually(async () => (await keysOf(kv)).length === 1);
    assert.deepEqual(await keysOf(kv), ['key']);
    const cleared = kv.setStream('other', (async function* () {
      yield bytesOf(4 * MIB);
      await kv.clear();
      yield bytesOf(4 * MIB);
    })());
    await assert.rejects(cleared, { name: 'KvError', code: 'CHANGED', message: /^the partial upload of "other" was discarded/ });
    assert.deepEqual(await keysOf(kv), []);
  });

  test('a reader gets one value, or is told', async () => {
    const kv = await fresh();
    await kv.setBytes('key', bytesOf(4 * MIB));
    const reader = (await kv.getStream('key')).getReader();
    assert.equal((await reader.read()).value.length, MIB);
    await kv.set('key', 'another');
    const end = (async () => {
      while (!(await reader.read()).done) {
        // until it fails
      }
    })();
    await assert.rejects(end, { name: 'KvError', code: 'CHANGED', retryable: true, message: 'the value of "key" has changed while it was read' });
  });

  test('limits of streams', async () => {
    const kv = await fresh({ quota: 3 * MIB });
    await assert.rejects(kv.setStream('key', [bytesOf(4 * MIB)]), { code: 'QUOTA' });
    assert.deepEqual(await keysOf(kv), []);
    const large = await fresh();
    await assert.rejects(large.setStream('key', [bytesOf(16 * MIB), 'x']), { code: 'TOO_BIG' });
    assert.deepEqual(await keysOf(large), []);
    for (const source of ['text', null, 5, Buffer.from('x'), {}]) {
      await assert.rejects(kv.setStream('key', /** @type {any} */ (source)), { name: 'TypeError', message: /^the source for setStream\(\) must be a stream/ });
    }
    await assert.rejects(kv.setStream('key', /** @type {any} */ ([5])), { name: 'TypeError', message: /^bytes must be/ });
    await assert.rejects(kv.setStream('key', ['x'], null, { signal: AbortSignal.abort() }), { name: 'AbortError' });
  });

  test('a download survives changes of the expiry, but not of the bytes it has delivered', async () => {
    const kv = await fresh();
    const bytes = bytesOf(5 * MIB + 1);
    await kv.setBytes('key', bytes);
    const pieces = [];
    for await (const piece of await kv.getStream('key')) {
      await (pieces.push(piece) % 2 === 1 ? kv.expire('key', 3600000) : kv.persist('key'));
    }
    assert.ok(Buffer.concat(pieces).equals(bytes));
    for (const change of [['SETRANGE', 'key', 0, 'x'], ['DEL', 'key']]) {
      const stream = await kv.getStream('key');
      await kv.command(change);
      await assert.rejects(collect(stream), { code: 'CHANGED' });
    }
  });

  test('a signal ends an upload whose source has stalled', async () => {
    const kv = await fresh();
    const controller = new AbortController();
    const source = (async function* () {
      yield 'start';
      await new Promise(() => controller.abort(new Error('enough')));
    })();
    await assert.rejects(kv.setStream('key', source, null, { signal: controller.signal }), { message: 'enough' });
    assert.deepEqual(await keysOf(kv), []);
  });
}
