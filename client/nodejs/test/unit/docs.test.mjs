// The functions in docs/nodejs.md do what the text around them says.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import os from 'node:os';
import path from 'node:path';
import { Writable } from 'node:stream';
import { test } from 'node:test';
import memory from '../../lib/memory.js';

const require = createRequire(import.meta.url);
const text = fs.readFileSync(new URL('../../../../docs/nodejs.md', import.meta.url), 'utf8');

// The indented block with this word in it, as a function over a kv.
function functionWith(word, kv) {
  const block = text.split(/\n(?=\S)/).find((part) => part.includes('module.exports') && part.includes(word)) ?? '';
  const code = block.slice(block.indexOf('\n\n    '));
  const module = { exports: {} };
  new Function('module', 'require', 'kv', code)(module, require, kv);
  return module.exports;
}

// Runs the indented block with this word in it. A comment that is a value says what its line gives.
async function runBlock(word, scope) {
  const block = text.split(/\n(?=\S)/).flatMap((part) => part.split(/\n\n(?= {4}\S)/)).find((part) => part.startsWith('    ') && part.includes(word)) ?? '';
  let checked = 0;
  const same = (value, expected) => {
    assert.deepEqual(value, expected);
    checked += 1;
  };
  const code = block.replace(/^ *(.*); \/\/ (\d+n?|null|true|false|[[{'].*)$/gm, (_, expression, value) => `same(${expression}, ${value});`);
  const run = Object.getPrototypeOf(async () => {}).constructor;
  await new run('same', ...Object.keys(scope), code)(same, ...Object.values(scope));
  return checked;
}

const store = { project: (name, options) => memory.createMemoryKv({ name, ...options }) };

function response() {
  return {
    code: 200,
    status(code) {
      this.code = code;
      return this;
    },
    json(body) {
      this.body = body;
    },
  };
}

async function call(handler, req = {}) {
  const res = response();
  await handler(req, res);
  return res;
}

test('the lock is held by one, and given back', async () => {
  const kv = memory.createMemoryKv();
  const handler = functionWith('lock:report', kv);
  const codes = (await Promise.all(Array.from({ length: 5 }, () => call(handler)))).map(({ code }) => code);
  assert.deepEqual(codes.sort(), [200, 409, 409, 409, 409]);
  assert.equal(await kv.has('lock:report'), false);
  assert.equal((await call(handler)).code, 200);
  assert.equal(typeof (await kv.get('report')).madeAt, 'number');
  // Somebody else's lock stays.
  await kv.set('lock:report', 'another', 30000);
  assert.equal((await call(handler)).code, 409);
  assert.equal(await kv.get('lock:report'), 'another');
  kv.advance(30000);
  assert.equal((await call(handler)).code, 200);
});

test('the limit holds, however many come at once', async () => {
  const kv = memory.createMemoryKv();
  const handler = functionWith('limit:', kv);
  const answers = await Promise.all(Array.from({ length: 120 }, () => call(handler, { ip: '::1' })));
  assert.equal(answers.filter(({ code }) => code === 429).length, 20);
  assert.equal((await call(handler, { ip: '::2' })).code, 200);
  kv.advance(3600000);
  assert.equal((await call(handler, { ip: '::1' })).code, 200);
});

test('a page is rendered once in ten minutes', async () => {
  const kv = memory.createMemoryKv();
  const { body } = await call(functionWith('getOrSet(', kv), { query: { id: 'home' } });
  assert.deepEqual([body.id, await kv.get('page:home')], ['home', body]);
  kv.advance(600000);
  assert.equal(await kv.has('page:home'), false);
});

test('keys are counted and deleted by prefix', async () => {
  assert.equal(await runBlock("deletePrefix('page:')", { kv: memory.createMemoryKv() }), 3);
});

test('local data is kept between runs', async (context) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-docs-'));
  context.after(() => fs.rmSync(folder, { recursive: true }));
  const createMemoryKv = ({ file }) => memory.createMemoryKv({ file: path.join(folder, file) });
  await runBlock("incr('runs')", { require: () => ({ createMemoryKv }) });
  await runBlock("incr('runs')", { require: () => ({ createMemoryKv }) });
  assert.equal(await createMemoryKv({ file: '.data/kv.jsonl' }).get('runs'), 2);
});

test('a session lives as long as it is used', async () => {
  const kv = memory.createMemoryKv();
  const handler = functionWith('session:', kv);
  const ask = async () => (await call(handler, { query: { id: 1 } })).code;
  await kv.set('session:1', { user: 7 }, 1800000);
  for (let i = 0; i < 3; i++) {
    kv.advance(1700000);
    assert.equal(await ask(), 200);
  }
  kv.advance(1800000);
  assert.equal(await ask(), 401);
});

test('values come back as they were', async () => {
  assert.equal(await runBlock("values: 'rich'", { store }), 3);
});

test('files come and go', async () => {
  const kv = memory.createMemoryKv();
  const handler = /** @type {any} */ (functionWith('setStream(', kv));
  const ask = async (req) => {
    const written = /** @type {Buffer[]} */ ([]);
    const write = (piece, _, done) => {
      written.push(piece);
      done();
    };
    const { code, status } = response();
    const res = Object.assign(new Writable({ write }), { code, status });
    await handler({ query: { name: 'a' }, ...req }, res);
    return [res.code, Buffer.concat(written).toString()];
  };
  assert.deepEqual(await ask({ method: 'GET' }), [404, '']);
  assert.deepEqual(await ask({ method: 'PUT', [Symbol.iterator]: () => ['hello ', 'there'].values() }), [204, '']);
  assert.deepEqual(await ask({ method: 'GET' }), [200, 'hello there']);
});

test('an order is taken as a whole', async () => {
  const kv = memory.createMemoryKv();
  await kv.set('stock', 5);
  assert.equal(await runBlock(".sum('stock'", { kv }), 2);
  assert.deepEqual(await kv.getMany(['stock', 'order:7']), [3, { apples: 2, of: 5 }]);
});

test('a page of the last orders', async () => {
  const kv = memory.createMemoryKv();
  await kv.setMany(Object.fromEntries(Array.from({ length: 9 }, (_, i) => [`order:${i}`, i])));
  const shown = [];
  await runBlock("end: 'order:8'", { kv, show: (...entry) => shown.push(entry) });
  assert.deepEqual([shown.length, shown[0], shown[7]], [8, ['order:7', 7], ['order:0', 0]]);
});

test('a loop over the latest state of some keys', async () => {
  const kv = memory.createMemoryKv();
  await kv.set('theme', 'dark');
  const seen = [];
  const use = (...values) => {
    seen.push(values);
    if (seen.length === 2) {
      throw new Error('seen');
    }
    void kv.set('plan', 'large');
  };
  await assert.rejects(runBlock("kv.watch(['theme'", { kv, use }), { message: 'seen' });
  assert.deepEqual(seen, [['dark', null], ['dark', 'large']]);
});

test('listeners of a store', async () => {
  const events = new EventEmitter();
  const lines = [];
  await runBlock("store.on('connect'", { store: events, log: (line) => lines.push(line) });
  events.emit('connect', { node: 'a:1' });
  events.emit('disconnect', { node: 'a:1', reason: 'closed' });
  events.emit('leader', { shard: 0, node: null });
  assert.deepEqual(lines, ['connected to a:1', 'disconnected from a:1: closed', 'nobody leads shard 0']);
});
