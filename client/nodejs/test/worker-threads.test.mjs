// The example worker when its functions misbehave: what ends a project's thread is told in one line, leaves
// other projects alone, and the thread starts again.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { createRequire } from 'node:module';
import { after, test } from 'node:test';
import { projectName, seeds, SLOW, until } from './lib/store.mjs';

const require = createRequire(import.meta.url);
const HOST = require.resolve('../examples/worker/host.js');
const { Host } = require(HOST);

const folder = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-worker-')));
const BLOCKED = 1000 * SLOW;
const lines = [];

async function start(options) {
  const host = new Host({
    connection: { nodes: seeds() }, functions: folder, blocked: BLOCKED, log: (line) => lines.push(line), ...options,
  });
  const origin = `http://127.0.0.1:${await host.listen(0)}`;
  after(() => host.close());
  return async (target) => {
    const response = await fetch(`${origin}/${target}`);
    const text = await response.text();
    return [response.status, text && JSON.parse(text)];
  };
}

const call = await start();
after(() => fs.rmSync(folder, { recursive: true }));

function write(name, body) {
  fs.writeFileSync(path.join(folder, `${name}.js`), body);
}
const serve = (name, body) => write(name, `module.exports = async function (req, res) {\n${body}\n};\n`);

// The line that tells of this function; there must be one only.
async function lineOf(project, name) {
  const start = `${project}/${name} (${path.join(folder, `${name}.js`)}): `;
  const told = () => lines.filter((line) => line.startsWith(start));
  await until(() => told().length > 0, `a line about ${name}`, 30000).catch((error) => assert.fail(`${error}: ${lines.join('\n')}`));
  assert.equal(told().length, 1);
  assert.doesNotMatch(told()[0], /\n/);
  return told()[0].slice(start.length);
}

serve('thread', "res.json(require('node:worker_threads').threadId);");

// A function that starts with ANNOUNCE reports that it is running, even if it then blocks its thread.
const ANNOUNCE = "{ const channel = new BroadcastChannel('begun'); channel.postMessage(0); channel.close(); }";
serve('slow', `${ANNOUNCE} await new Promise((resolve) => setTimeout(resolve, 60000)); res.json(null);`);

async function untilBegun() {
  const channel = new BroadcastChannel('begun');
  await once(channel, 'message');
  channel.close();
}

/**
 * What functions do, what their own request gets, and what is told of it.
 * @type {Record<string, [string, number, RegExp]>}
 */
const ENDS = {
  forgotten: ["kv.set('key', undefined); res.json('fine');", 200, /^unhandled rejection: TypeError: undefined is not a JSON value at .*forgotten\.js:2/],
  dropped: ["await kv.setText('text', 'no JSON'); kv.get('text'); res.json('fine');", 200, /^unhandled rejection: KvError: the value of "text" is not JSON/],
  late: ["setTimeout(() => { throw new Error('too\\nlate'); }, 10); res.json('fine');", 200, /^uncaught: Error: too at .*late\.js:2/],
  early: ["setTimeout(() => { throw new Error('early'); }, 10); await new Promise(() => {});", 500, /^uncaught: Error: early at .*early\.js:2/],
  endless: ['await null; for (;;);', 500, /^blocked its thread for more than \d+ ms, possibly in an infinite loop at .*endless\.js:2$/],
  exit: ['process.exit(3);', 500, /^process\.exit\(3\)$/],
};

for (const [name, [body, status, told]] of Object.entries(ENDS)) {
  test(`a function ends its thread: ${name}`, async () => {
    const [project, other] = [projectName(), projectName()];
    serve(name, `${ANNOUNCE} ${body}`);
    const [[, thread], [, otherThread]] = await Promise.all([call(`${project}/thread`), call(`${other}/thread`)]);
    const slow = call(`${project}/slow`);
    await untilBegun();
    const answer = call(`${project}/${name}`);
    await untilBegun();
    // Others are served meanwhile, and what comes too late for the thread is served by the next one.
    assert.deepEqual(await call(`${other}/thread`), [200, otherThread]);
    const waiting = name === 'endless' ? await call(`${project}/thread`) : undefined;
    assert.equal((await answer)[0], status);
    assert.match(await lineOf(project, name), told);
    assert.equal((await slow)[0], 503);
    const [again, nextThread] = await call(`${project}/thread`);
    assert.equal(again, 200);
    assert.notEqual(nextThread, thread);
    assert.deepEqual(waiting ?? [200, nextThread], [200, nextThread]);
    assert.deepEqual(await call(`${other}/thread`), [200, otherThread]);
  });
}

test('what a function throws is its answer, and ends nothing', async () => {
  const project = projectName();
  const [, thread] = await call(`${project}/thread`);
  serve('throws', "throw Object.assign(new Error('no'), { code: 'NO' });");
  write('broken', 'module.exports = {');
  serve('twice', "res.json(1); res.json(2);");
  serve('strange', "res.status(99999).json(1);");
  assert.deepEqual(await call(`${project}/throws`), [500, { error: 'no', code: 'NO' }]);
  assert.match(await lineOf(project, 'throws'), /^Error: no at .*throws\.js:2/);
  assert.equal((await call(`${project}/broken`))[0], 500);
  assert.match(await lineOf(project, 'broken'), /^SyntaxError: .*broken\.js:\d/);
  assert.deepEqual(await call(`${project}/twice`), [200, 1]);
  assert.match(await lineOf(project, 'twice'), /already sent a response/);
  assert.equal((await fetchStatus(`${project}/strange`)), 500);
  assert.deepEqual(await call(`${project}/thread`), [200, thread]);
});

async function fetchStatus(target) {
  return call(target).then(([status]) => status, () => 500);
}

test('functions have all globals of Node.js, and errors are errors', async () => {
  serve('globals', `
    const error = await kv.set('key', undefined).catch((thrown) => thrown);
    const { KvError } = require('${path.resolve('lib/index.js')}');
    res.json({
      names: Object.getOwnPropertyNames(globalThis),
      same: [error instanceof TypeError, new KvError('A', 'b') instanceof Error, JSON.parse('[]') instanceof Array],
      used: [crypto.randomUUID().length, process.version, AbortSignal.abort().aborted, structuredClone(1)],
    });`);
  const [, { names, same, used }] = await call(`${projectName()}/globals`);
  write('names', 'console.log(JSON.stringify(Object.getOwnPropertyNames(globalThis)));');
  const expected = JSON.parse(execFileSync(process.execPath, [path.join(folder, 'names.js')], { encoding: 'utf8' }));
  assert.ok(expected.includes('WebAssembly'));
  assert.deepEqual(expected.filter((name) => !names.includes(name)), []);
  assert.deepEqual([same, used], [[true, true, true], [36, process.version, true, 1]]);
});

test('edited files are served at once, and calls under way finish', async () => {
  const project = projectName();
  write('part', "module.exports = 'a0';");
  serve('edited', "res.json([0, require('./part.js')]);");
  serve('patient', "await new Promise((resolve) => setTimeout(resolve, 500)); res.json('done');");
  const patient = call(`${project}/patient`);
  assert.deepEqual(await call(`${project}/edited`), [200, [0, 'a0']]);
  for (let i = 1; i < 4; i++) {
    serve('edited', `res.json([${i}, require('./part.js')]);`);
    assert.deepEqual(await call(`${project}/edited`), [200, [i, `a${i - 1}`]]);
    write('part', `module.exports = 'a${i}';`);
    assert.deepEqual(await call(`${project}/edited`), [200, [i, `a${i}`]]);
  }
  assert.deepEqual(await patient, [200, 'done']);
  fs.rmSync(path.join(folder, 'edited.js'));
  assert.equal((await call(`${project}/edited`))[0], 404);
});

test('a function that does not answer', async () => {
  const brief = await start({ timeout: 300 });
  const project = projectName();
  serve('silent', '');
  serve('then', "kv.has('key').then((has) => res.json(has));"); // without await, but it answers
  assert.equal((await brief(`${project}/silent`))[0], 504);
  assert.match(await lineOf(project, 'silent'), /^did not respond within 300 ms$/);
  assert.deepEqual(await call(`${project}/then`), [200, false]);
});

test('a function that uses up its memory ends its thread', async () => {
  const small = await start({ worker: { resourceLimits: { maxOldGenerationSizeMb: 40 } }, blocked: 60000 });
  const project = projectName();
  serve('hungry', 'const all = []; for (;;) all.push(new Array(10000).fill(all.length));');
  assert.equal((await small(`${project}/hungry`))[0], 500);
  assert.match(await lineOf(project, 'hungry'), /^the thread failed: .*memory/);
  assert.equal((await small(`${project}/thread`))[0], 200);
});

test('the command runs functions in child processes, and answers before it stops', async () => {
  const begun = path.join(folder, 'begun');
  serve('brief', `require('fs').writeFileSync('${begun}', ''); setTimeout(() => res.json([process.ppid, process.env.IKV_CLUSTER]), 500);`);
  const host = spawn(process.execPath, [HOST, '--nodes', seeds().join(), '--functions', folder, '--port', '0']);
  const ended = once(host, 'exit');
  const [line] = await once(host.stdout, 'data');
  const answer = fetch(String(line).trim().replace('PROJECT/FUNCTION', `${projectName()}/brief`));
  await until(() => fs.existsSync(begun), 'the function to begin');
  host.kill('SIGTERM');
  assert.deepEqual(await (await answer).json(), [host.pid, process.env.IKV_CLUSTER]);
  assert.deepEqual(await ended, [0, null]);
});

test('projects that are not there, and more than there are threads for', async () => {
  const asked = new Set();
  const project = (name) => {
    asked.add(name);
    return name === 'none' ? null : {};
  };
  const few = await start({ threads: 2, project });
  assert.deepEqual(await few('none/thread'), [404, { error: 'there is no such project' }]);
  const busy = [few('a/slow'), few('b/slow')];
  await until(() => asked.has('a') && asked.has('b'), 'both calls to arrive', 10000 * SLOW);
  assert.equal((await few('c/thread'))[0], 503, lines.slice(-2).join('\n'));
  busy.forEach((answer) => answer.catch(() => {})); // ends with the host
});
