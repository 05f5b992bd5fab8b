// Connects a real isolate with the examples from the manual. The working directory has the package and guest.js.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { expected, useEverything } from '../../../client/nodejs/test/lib/bare-program.mjs';
import { AsyncFunction, examplesOf } from '../../../client/nodejs/test/lib/examples.mjs';

const load = createRequire(path.resolve('guest.js'));
const { Isolate } = load('isolated-vm');
const store = await load('invoke-kv/fetch').connect({ nodes: process.argv.slice(2), timeout: 60000 });
const kv = store.project('shop');
const recipe = examplesOf('../../../docs/sandboxes.md').filter((code) => code.includes('context.eval')).join('');
const warnings = [];

async function run(code, timeLimitMs = 120000) {
  let result;
  const isolate = new Isolate({ memoryLimit: 64 });
  const scope = {
    code,
    console: { warn: (error) => warnings.push(error.message) },
    context: isolate.createContextSync(),
    guestBundle: fs.readFileSync('guest.js', 'utf8'),
    isolate,
    require: load,
    send: (value) => (result = value),
    store: { project: (name) => store.project(name, { values: 'rich' }) },
    timeLimitMs,
    token: '',
  };
  await new AsyncFunction(...Object.keys(scope), recipe)(...Object.values(scope));
  return result;
}

assert.equal(await run(`() => (${useEverything})(kv)`), expected);
await assert.rejects(run('() => { throw new Error("own error"); }'), /own error/);
await assert.rejects(run('not a function'), SyntaxError);
assert.deepEqual(warnings, []);

// Unawaited calls fail before and after the first await, and the last one succeeds.
assert.equal(await run(`async () => {
  kv.get(1);
  kv.get(2);
  await kv.set('name', 'Ada');
  kv.incr('name');
  for (let i = 0; i < 10; i++) await kv.set('count', i);
  kv.incr('count');
  return 'done';
}`), 'done');
assert.equal(await kv.get('count'), 10);
assert.match(warnings.join(), /must be a string.*not an integer/);

await assert.rejects(run('() => { for (;;); }', 200), /disposed/);
const endless = ['for (;;);', 'for (;;) await null;', 'for (;;) await kv.get("a");', 'await new Promise(() => {});'];
for (const [i, rest] of endless.entries()) {
  const code = `async () => { await kv.lock('held', { ttl: 600000 }); await kv.set('reached', ${i}); ${rest} }`;
  await assert.rejects(run(code, 4000), /disposed|abandoned/);
  assert.deepEqual([await kv.get('reached'), await kv.has('held')], [i, false]);
}
await store.close();
