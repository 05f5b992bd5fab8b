// Guests in child processes without a network. The leader is killed under their first calls and stays down while the
// conformance suite and the samples of the contract run.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { on, once } from 'node:events';
import fs from 'node:fs';
import net from 'node:net';
import os from 'node:os';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { MessageChannel } from 'node:worker_threads';
import { serveKv } from 'invoke-kv/host';
import worker from '../examples/worker/host.js';
import { samples } from './contract/samples.mjs';
import { eventually } from './core/eventually.mjs';
import { overStore } from './core/store.mjs';
import { counts, kill, leader, open, projectName, seeds } from './lib/store.mjs';

const launcher = [['unshare', '--net'], ['unshare', '--map-root-user', '--net']]
  .find(([command, ...words]) => spawnSync(command, [...words, 'true']).status === 0) ?? [];
const store = await open({ timeout: 60000 });

// A new cluster enables ATOMIC a few seconds after its start, and only while all nodes are up.
await eventually(() => store.project(projectName()).command(['ATOMIC', 'GET', 'a']).catch(() => false));

function start(context, script) {
  const [command, ...words] = [...launcher, process.execPath, '--test-reporter=tap', path.join(import.meta.dirname, script)];
  const child = spawn(command, words, { env: { PATH: process.env.PATH }, stdio: ['ignore', 'pipe', 'inherit', 'ipc'] });
  context.after(() => child.kill('SIGKILL'));
  return child;
}

function startGuest(context, kv) {
  const child = start(context, 'lib/guest-program.cjs');
  const run = async (code) => {
    child.send({ code: String(code) });
    for await (const [message] of on(child, 'message', { close: ['exit'] })) {
      if ('result' in message) {
        return message.result;
      }
    }
    throw new Error('the guest has exited');
  };
  return { child, run, session: serveKv(kv, child) };
}

test('a guest has no network', { skip: launcher.length === 0 && 'needs network namespaces' }, async (context) => {
  const { run } = startGuest(context, store.project(projectName()));
  assert.deepEqual(await run("() => require('node:os').networkInterfaces()"), {});
});

test('a value has the same form in a reply, whether the addon delivers it as text or as bytes', async (context) => {
  const kv = store.project(projectName());
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  serveKv(kv, port1);
  const ask = async (message) => {
    port2.postMessage({ invokeKv: JSON.stringify(message) });
    return JSON.parse((await once(port2, 'message'))[0].invokeKv).value;
  };
  await ask({ type: 'hello', version: 1 });
  const texts = ['', 'OK', 'a"\n', 'é', 'x'.repeat(20000)];
  for (const value of [...texts, '\0', '\x7f', Buffer.of(97, 255), 'x'.repeat(70000)]) {
    const word = typeof value === 'string' && texts.includes(value) ? value : { base64: Buffer.from(value).toString('base64') };
    await ask({ type: 'command', id: 1, words: ['SET', 'k', word] });
    assert.deepEqual(await kv.getBytes('k'), Buffer.from(value));
    assert.deepEqual(await ask({ type: 'command', id: 1, words: ['GET', 'k'] }), word);
    assert.deepEqual(await ask({ type: 'command', id: 1, words: ['MGET', 'k'] }), [word]);
  }
});

test('fifty concurrent increments give 50 while the leader is killed', async (context) => {
  const shared = store.project(projectName());
  const guests = Array.from({ length: 5 }, () => startGuest(context, shared));
  await Promise.all(guests.map(({ run }) => run((kv) => kv.has('n'))));
  const victim = await leader();
  // These listeners run after the host's, so the node dies with calls in flight.
  let calls = 0;
  guests.forEach(({ child }) => child.on('message', (message) => JSON.stringify(message).includes('INCRBY') && ++calls === 25 && kill(victim)));
  const sums = await Promise.all(guests.map(({ run }) => run((kv) => Promise.all(Array.from({ length: 10 }, () => kv.incr('n'))))));
  assert.deepEqual([calls, new Set(sums.flat()).size, await shared.get('n')], [50, 50, 50]);
});

test('the locks and watches of a killed guest are released', async (context) => {
  const shared = store.project(projectName(), { consistency: 'session' });
  const { child, run, session } = startGuest(context, shared);
  await run(async (kv) => {
    await kv.lock('job', { ttl: 3600000 });
    await kv.watch().next();
  });
  const reader = store.project(shared.name);
  assert.deepEqual([await reader.has('job'), counts().watches], [true, 1]);
  child.kill('SIGKILL');
  await session.closed;
  assert.deepEqual([await reader.has('job'), counts().watches], [false, 0]);
});

test('the example worker replaces a process that exits and frees its lock', async (context) => {
  const functions = fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-guest-'));
  fs.writeFileSync(path.join(functions, 'job.js'), `module.exports = async (req, res) => {
    await kv.lock('job', { ttl: 3600000, wait: Infinity });
    if ((await kv.incr('runs')) === 1) process.exit(3);
    res.json(Object.keys(process.env).filter((name) => name.startsWith('IKV')));
  };`);
  const connection = { nodes: seeds(), timeout: 60000 };
  const host = new worker.Host({ connection, functions, isolation: 'process', launcher, timeout: 120000, blocked: 120000, log() {} });
  context.after(() => host.close().then(() => fs.rmSync(functions, { recursive: true })));
  const url = `http://127.0.0.1:${await host.listen(0)}/${projectName()}/job`;
  assert.match(await (await fetch(url)).text(), /terminated its worker/);
  assert.deepEqual(await (await fetch(url)).json(), []);
});

// The calls of `late` outlast its response.
const LATE = `module.exports = (req, res) => {
  const pause = () => new Promise((resolve) => setTimeout(resolve, 300));
  for (let i = 0; i < 10; i++) kv.update('count', (count) => count + 1);
  kv.atomic().sum('count', 100).commit();
  kv.update('slow', () => pause().then(() => 1));
  kv.getOrSet('loaded', () => pause().then(() => 2));
  kv.setStream('streamed', (async function* () { await pause(); yield '3'; })());
  res.json(null);
};`;

// Each entry makes the host stop the worker of a project, and the host is closed afterward.
const STOPS = {
  'the host closes': async () => {},
  'another project needs its place': (call) => call(`${projectName()}/empty`),
  'a function is edited': (call, name, functions) => {
    fs.appendFileSync(path.join(functions, 'late.js'), '\n');
    return call(`${name}/empty`);
  },
};

for (const isolation of ['thread', 'process']) {
  for (const [reason, stop] of Object.entries(STOPS)) {
    test(`a ${isolation} of the example worker finishes its unawaited calls when ${reason}`, async (context) => {
      const functions = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-guest-')));
      context.after(() => fs.rmSync(functions, { recursive: true }));
      fs.writeFileSync(path.join(functions, 'late.js'), LATE);
      fs.writeFileSync(path.join(functions, 'empty.js'), 'module.exports = (req, res) => res.json(null);');
      const name = projectName();
      await store.project(name).set('count', 0);
      const lines = [];
      const host = new worker.Host({
        connection: { nodes: seeds(), timeout: 60000 }, functions, isolation, launcher: isolation === 'process' ? launcher : [],
        threads: 1, timeout: 120000, blocked: 120000, log: (line) => lines.push(line),
      });
      const origin = `http://127.0.0.1:${await host.listen(0)}`;
      const call = async (target) => assert.equal(await (await fetch(`${origin}/${target}`)).text(), 'null');
      await call(`${name}/late`).then(() => stop(call, name, functions)).finally(() => host.close());
      assert.deepEqual([await store.project(name).getMany(['count', 'slow', 'loaded', 'streamed']), lines], [[110, 1, 2, 3], []]);
    });
  }
}

test('the conformance suite passes in a guest', async (context) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-guest-'));
  const address = path.join(folder, 's');
  const target = overStore(store);
  const sessions = [];
  let kv;
  const server = net.createServer((socket) => sessions.push(serveKv(kv, socket))).listen(address);
  context.after(() => server.close(() => fs.rmSync(folder, { recursive: true })));
  const child = start(context, 'lib/guest-suite.mjs');
  child.on('message', async (/** @type {any} */ { options, ms }) => {
    if (ms === undefined) {
      kv = await target.fresh(options);
    } else {
      await target.later(kv, ms);
    }
    child.send(address);
  });
  const [output, [status]] = await Promise.all([text(/** @type {any} */ (child.stdout)), once(child, 'exit')]);
  await Promise.all(sessions.map((session) => session.closed));
  assert.equal(status, 0, output.match(/^not ok.*(\n .*)*/gm)?.join('\n') ?? output);
  assert.match(output, /^# pass \d\d/m);
});

test('the samples of the contract pass in guests', (context) => samples(context, { isolation: 'process', launcher, threads: 2 }));
