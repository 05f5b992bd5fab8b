// createMemoryKv({ file }). test_nodejs.py exchanges such files with the command line.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { createMemoryKv } from '../../lib/memory.mjs';
import { collect } from '../core/eventually.mjs';
import { session } from '../core/generated.mjs';

const root = fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-file-'));
after(() => fs.rmSync(root, { recursive: true }));

const newFile = () => path.join(fs.mkdtempSync(path.join(root, 'run-')), 'kv.jsonl');
const HEADER = '{"invoke_kv_lines":1}\n';
const exportOf = (...entries) => `${HEADER}${[...entries, { invoke_kv_end: entries.length }].map((entry) => `${JSON.stringify(entry)}\n`).join('')}`;

// Each key with its bytes and its TTL.
const contentOf = async (kv) => (await kv.command(['BROWSE', '', 'VALUES', 'COUNT', 1000]))[1].map(([key, size, ttl, , value]) => [key, size, ttl, value]);

test('the next run has the values, bytes and jobs of this one', async () => {
  const file = path.join(path.dirname(newFile()), 'new', 'folder', 'kv.jsonl');
  const first = createMemoryKv({ file, values: 'rich' });
  await first.setMany({ 'line\n漢\u2028\ufffd': new Set([1n]), gone: 1 });
  await first.setBytes('bytes', Uint8Array.of(255, 0));
  await first.delete('gone');
  const queue = first.queue('mail');
  await Promise.all([queue.add('dead', { attempts: 1 }), queue.add('active'), queue.add('due'), queue.add('delayed', { delay: 1e9 })]);
  await (await queue.take({ count: 2, lease: 1e7 }))[0].retry({ error: new Error('bounced') });

  const second = createMemoryKv({ file: pathToFileURL(file) });
  assert.deepEqual(await second.get('line\n漢\u2028\ufffd'), new Set([1n]));
  assert.deepEqual(await second.getBytes('bytes'), Buffer.of(255, 0));
  assert.deepEqual(await second.command(['QLIST', 'kv:queue:mail']), await first.command(['QLIST', 'kv:queue:mail']));
  assert.deepEqual(await second.usage(), await first.usage());
  await second.clear();
  assert.equal(await createMemoryKv({ file }).count(), 0);
  assert.deepEqual(fs.readdirSync(path.dirname(file)), ['kv.jsonl']);
});

test('the file has every call that has resolved', async (context) => {
  const seed = Number(process.env.IKV_SEED ?? process.env.IKV_TEST_SEED ?? 1);
  context.mock.method(fs, 'fsyncSync', () => {});
  let time = 1e12;
  const options = { file: newFile(), now: () => time };
  let kv = createMemoryKv(options);
  let step = 0;
  for (const [what, call] of session(seed, 300)) {
    await call(kv).catch(() => {});
    time += 100000;
    const next = createMemoryKv(options);
    assert.deepEqual(await contentOf(next), await contentOf(kv), `IKV_SEED=${seed}, step ${++step}: ${what}`);
    kv = step % 10 === 0 ? next : kv;
  }
});

test('TTLs run and versions grow between runs', async () => {
  let time = 1e12;
  const options = { file: newFile(), now: () => time };
  const first = createMemoryKv(options);
  await first.setMany([['skipped', 1, 10], ['short', 1, 1010], ['long', 1, 5010]]);
  const version = (await first.getVersioned('long'))?.version ?? Infinity;
  first.advance(10);
  assert.deepEqual(await collect(createMemoryKv(options).list('s')), ['short']);
  time += 1000;
  const second = createMemoryKv(options);
  assert.deepEqual([await second.count(), await second.ttl('long')], [1, 4000]);
  assert.ok(((await second.getVersioned('long'))?.version ?? 0) > version);
  const watch = second.watch('', { from: version });
  assert.deepEqual([(await watch.next()).value.type, (await watch.next()).value.type], ['ready', 'gap']);
  watch.close();
});

test('concurrent writes share a save, and reads need none', async (context) => {
  let time = 1e12;
  const kv = createMemoryKv({ file: newFile(), now: () => time });
  const { mock } = context.mock.method(fs, 'renameSync');
  await Promise.all(Array.from({ length: 100 }, (_, i) => kv.set(`key ${i}`, i, 10)));
  time += 10;
  assert.deepEqual([await kv.count(), await kv.delete('missing'), mock.callCount()], [0, false, 1]);
});

test('a damaged file is refused and left as it is', async () => {
  const file = newFile();
  await createMemoryKv({ file }).setMany({ a: 'secret', b: 2 });
  const whole = fs.readFileSync(file, 'utf8');
  const queue = { key: 'q', type: 'queue', elements: [['id', '1', 'due', '1', '0', '5', '1000', '1', '']] };
  const damaged = [
    ...Array.from({ length: whole.length - 1 }, (_, size) => whole.slice(0, size)),
    whole.replace(/.*"b".*\n/, ''), whole.replace(/.*\n/, ''), whole + whole, whole.replace('secret', 'secret\0'),
    Buffer.from(whole.replace('secret', '\xff'), 'latin1'), whole.replace('lines":1', 'lines":2'), '{\n  "a": 1\n}\n',
    ...[
      { key: 'a' }, { key: '', value: '1' }, { key: 'a', value: 1 }, { key: 'a', value_base64: '!' }, { key: 'a', value: '1', ttl_ms: '5' },
      { key: 'a', value: '1', ttl_mz: 5 }, { ...queue, elements: [['id']] }, { ...queue, chunk: 0, more: true }, { ...queue, chunk: 1 }, null,
    ].map((entry) => exportOf(entry)),
  ];
  const unsupported = [{ key: 'a', value: '1', db: 1 }, { key: 'a', type: 'set', elements: ['x'] }].map((entry) => exportOf(entry));
  for (const content of [...damaged, ...unsupported]) {
    fs.writeFileSync(file, content);
    const code = unsupported.includes(String(content)) ? 'UNSUPPORTED' : 'INVALID';
    assert.throws(() => createMemoryKv({ file }), { name: 'KvError', code, message: /^cannot load .*kv.jsonl: line \d: (?!.*secret)/ }, String(content));
    assert.deepEqual(fs.readFileSync(file), Buffer.from(content));
  }
  for (const wrong of ['', 5, null, {}, new URL('data:,'), root]) {
    assert.throws(() => createMemoryKv({ file: /** @type {any} */ (wrong) }), TypeError);
  }
});

test('an export is loaded with its chunks, also after an editor has changed its line ends', async () => {
  const file = newFile();
  const chunk = (id, more) => ({ key: 'kv:queue:q', type: 'queue', elements: [[id, '1', 'due', '1', '0', '5', '1000', '1', '']], ...more });
  const content = exportOf(
    { key_base64: '/w==', value: '1', ttl_ms: 500 }, chunk('x', { chunk: 0, more: true }), chunk('y', { chunk: 1, discard: true }),
    chunk('a', { chunk: 0, more: true }), chunk('b', { chunk: 1, more: false }),
  );
  fs.writeFileSync(file, `\ufeff${content.replaceAll('\n', '\r\n')}\r\n`);
  const kv = createMemoryKv({ file, now: () => 1e12 });
  assert.deepEqual((await collect(kv.queue('q').list())).map(({ id }) => id), ['a', 'b']);
  await kv.deletePrefix('kv:');
  assert.equal(fs.readFileSync(file, 'utf8').split('\n')[1], '{"key_base64":"/w==","value":"1","ttl_ms":500}');
});

test('a failed save keeps the old file and fails the calls that would report the change', async (context) => {
  for (const name of /** @type {const} */ (['openSync', 'writeFileSync', 'fsyncSync', 'renameSync'])) {
    const file = newFile();
    const kv = createMemoryKv({ file });
    await kv.set('a', 'old');
    const { mock } = context.mock.method(fs, name, () => assert.fail('the disk is full'));
    const [write, read] = [kv.set('a', 'new'), kv.has('a')];
    await assert.rejects(write, { code: 'UNKNOWN_OUTCOME', message: /could not be saved .* the disk is full/ }, name);
    await assert.rejects(read, { code: 'UNKNOWN_OUTCOME' });
    mock.restore();
    assert.deepEqual([await createMemoryKv({ file }).get('a'), fs.readdirSync(path.dirname(file))], ['old', ['kv.jsonl']]);
    await kv.set('b', 1);
    assert.deepEqual(await createMemoryKv({ file }).getMany(['a', 'b']), ['new', 1]);
  }
});

test('a retry that changes nothing in memory still saves the failed change', async (context) => {
  for (const remove of [(kv) => kv.delete('a'), (kv) => kv.clear(), (kv) => kv.deletePrefix('a'), (kv) => kv.deleteMany(['a'])]) {
    const file = newFile();
    const kv = createMemoryKv({ file });
    await kv.set('a', 1);
    const { mock } = context.mock.method(fs, 'renameSync', () => assert.fail('the file is busy'));
    await assert.rejects(remove(kv), { code: 'UNKNOWN_OUTCOME' });
    await assert.rejects(remove(kv), { code: 'UNKNOWN_OUTCOME' });
    mock.restore();
    await remove(kv);
    assert.equal(await createMemoryKv({ file }).has('a'), false, `${remove}`);
  }
});

test('what another writer has saved is not overwritten', async () => {
  const file = newFile();
  const [one, two] = [createMemoryKv({ file }), createMemoryKv({ file })];
  await two.set('a', 2);
  await assert.rejects(one.set('a', 1), { code: 'UNKNOWN_OUTCOME', message: /has changed the file/ });
  assert.equal(await createMemoryKv({ file }).get('a'), 2);
});

test('a symbolic link and the permissions are kept', async () => {
  const [file, link] = [newFile(), newFile()];
  createMemoryKv({ file });
  assert.equal(fs.statSync(file).mode & 0o777, 0o600);
  fs.chmodSync(file, 0o700);
  fs.symlinkSync(file, link);
  await createMemoryKv({ file: link }).set('a', 1);
  assert.deepEqual([await createMemoryKv({ file }).get('a'), fs.statSync(file).mode & 0o777], [1, 0o700]);
});

test('a process that is killed during a save leaves the old or the new file', async () => {
  const program = `
    const fs = require('node:fs');
    const [library, file, name] = process.argv.slice(1);
    const kv = require(library).createMemoryKv({ file });
    const original = fs[name];
    fs[name] = (...args) => process.kill(process.pid, 'SIGKILL', original(...args));
    kv.setMany({ a: 'x'.repeat(1 << 20), b: 'new' });`;
  const file = newFile();
  await createMemoryKv({ file }).set('b', 'old');
  for (const [name, expected] of [['writeFileSync', 'old'], ['renameSync', 'new']]) {
    const child = spawn(process.execPath, ['-e', program, fileURLToPath(new URL('../../lib/memory.js', import.meta.url)), file, name]);
    assert.equal((await once(child, 'exit'))[1], 'SIGKILL');
    assert.equal(await createMemoryKv({ file }).get('b'), expected);
  }
  const folder = path.dirname(file);
  fs.writeFileSync(`${file}.mine.tmp`, '');
  assert.equal(fs.readdirSync(folder).length, 3);
  fs.readdirSync(folder).forEach((name) => fs.utimesSync(path.join(folder, name), 0, 0));
  createMemoryKv({ file });
  assert.deepEqual(fs.readdirSync(folder).sort(), ['kv.jsonl', 'kv.jsonl.mine.tmp']);
});
