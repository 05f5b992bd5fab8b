// Credentials, failover and exactly-once writes over HTTP. Faults are injected between the store and real nodes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as main from 'invoke-kv';
import { connect } from 'invoke-kv/fetch';
import { createKeyv } from 'invoke-kv/keyv';
import { changedKeys, kill, leader, nodes, open, prefix, restart, urls } from './lib/over-fetch.mjs';

const PLATFORM = { user: 'invoke', secret: process.env.IKV_PLATFORM };
const UNKNOWN = { code: 'UNKNOWN_OUTCOME', outcome: 'unknown', retryable: false };
const platform = open(PLATFORM);
const fresh = (options, project) => open({ ...PLATFORM, ...options }).project(prefix(), { create: true, ...project });
const range = (length) => Array.from({ length }, (_, i) => i + 1);
const untilAborted = ({ signal }) => new Promise((_, reject) => (signal.aborted ? reject(signal.reason) : signal.addEventListener('abort', reject)));
const lose = () => Promise.reject(new TypeError('the reply was lost'));

// The first request that contains `word` reaches its node, and `fault` replaces the response.
function failOnce(word, fault) {
  let hasFailed = false;
  return async (url, init) => {
    const fails = !hasFailed && (init.body ?? url).includes(word);
    hasFailed ||= fails;
    const response = await fetch(url, init);
    return fails ? fault(response, init, url) : response;
  };
}

test('tokens have their rights, and errors their reasons', async () => {
  const name = 'shop: é/%';
  await platform.projects.create(name);
  const [writer, reader] = await Promise.all([false, true].map((readOnly) => platform.projects.addToken(name, { readOnly })));
  const store = await connect({ nodes: urls(), timeout: 60000 });
  const readOnly = store.project(name, { token: reader.token });
  const watch = readOnly.watch('a +&');
  await store.project(name, { token: writer.token }).set('a +&', 1);
  assert.deepEqual([await changedKeys(watch, 1), await readOnly.get('a +&')], [['a +&'], 1]);
  await assert.rejects(readOnly.set('a', 2), { code: 'PERMISSION', outcome: 'not-done' });
  await assert.rejects(store.project(name).get('a'), { code: 'AUTH', reason: 'not_authenticated' });
  await assert.rejects(store.project('other', { token: writer.token }).set('a', 1), { code: 'AUTH', reason: 'wrong_credential' });
  await assert.rejects(platform.project('missing').get('a'), { code: 'AUTH', reason: 'no_project' });
  await assert.rejects(connect({ nodes: urls(), user: 'admin', secret: 'wrong', timeout: 60000 }), { code: 'AUTH' });
  await platform.projects.revokeToken(name, reader.id);
  await assert.rejects(changedKeys(watch, 1), { code: 'AUTH' });
  await store.close();
});

test('the main entry and Keyv accept HTTP URLs', async () => {
  const store = await main.connect({ nodes: urls(), ...PLATFORM, timeout: 60000 });
  await createKeyv({ store, namespace: 'keyv', create: true }).set('a', [1]);
  assert.deepEqual(await platform.project('keyv').get('a'), [1]);
  const { url, port } = nodes()[2];
  assert.match(await store.command(['INFO', 'server'], { node: url }), new RegExp(`tcp_port:${port}`));
  await store.close();
});

const FAULTS = {
  'is lost': lose,
  'is truncated': async (response) => new Response((await response.text()).slice(0, -1)),
  'is replaced by a proxy': () => new Response('<html>', { status: 502 }),
  'never arrives': (_, init) => untilAborted(init),
};
for (const [name, fault] of Object.entries(FAULTS)) {
  test(`writes apply once if their reply ${name}`, async () => {
    const kv = fresh({ fetch: failOnce('INCRBY', fault), stallTimeout: 200 });
    assert.deepEqual(new Set(await Promise.all(range(5).map(() => kv.incr('n')))), new Set(range(5)));
    assert.equal(await kv.get('n'), 5);
  });
}

test('a repeated transaction does not overwrite a later write', async () => {
  const kv = fresh({ fetch: failOnce('MULTI', () => platform.project(kv.name).set('a', 'later').then(lose)) });
  await platform.projects.create(kv.name);
  await kv.setMany([['a', 'first', 3600000]]);
  assert.equal(await kv.get('a'), 'later');
});

test('create: true sends nothing for a project that exists', async () => {
  const bodies = [];
  const kv = fresh({ fetch: (url, init) => bodies.push(init.body) && fetch(url, init) });
  await platform.projects.create(kv.name);
  await kv.set('a', 1);
  assert.deepEqual(bodies.map((body) => JSON.parse(body).map((words) => words.at(-3))), [['OPEN'], ['SET']]);
});

test('a write applies once if the reply that its project is missing is lost', async () => {
  const kv = fresh({ fetch: failOnce('INCRBY', lose) });
  assert.deepEqual([await kv.incr('n'), await kv.incr('n')], [1, 2]);
});

test('a write that cannot be repeated safely has an unknown outcome', async () => {
  const script = fresh({ fetch: failOnce('EVAL', lose) });
  await platform.projects.create(script.name);
  await assert.rejects(script.command(['EVAL', "return redis.call('INCR', KEYS[1])", 1, 'n']), UNKNOWN);
  const plain = fresh({ fetch: failOnce('INCRBY', lose), exactlyOnce: false });
  await platform.projects.create(plain.name);
  await assert.rejects(plain.incr('n'), UNKNOWN);
  assert.deepEqual([await script.get('n'), await plain.get('n')], [1, 1]);
});

test('a lost session is replaced, but never for a write that may have run', async () => {
  const closeSession = (init, url) => fetch(url, { ...init, body: JSON.stringify([['ONCE', 'CLOSE', JSON.parse(init.body)[0][1]]]) });
  const answered = fresh({ fetch: failOnce('INCRBY', (response, init, url) => closeSession(init, url).then(() => response)) });
  assert.deepEqual([await answered.incr('n'), await answered.incr('n')], [1, 2]);
  const unanswered = fresh({ fetch: failOnce('INCRBY', (_, init, url) => closeSession(init, url).then(lose)) });
  await assert.rejects(unanswered.incr('n'), UNKNOWN);
  assert.equal(await unanswered.incr('n'), 2);
});

test('close() distinguishes sent from unsent writes', async () => {
  let unsent;
  const store = open({ ...PLATFORM, fetch: failOnce('INCRBY', () => {
    unsent = assert.rejects(kv.incr('n'), { code: 'CLOSED', outcome: 'not-done' });
    return store.close().then(lose);
  }) });
  const kv = store.project(prefix(), { create: true });
  await assert.rejects(kv.incr('n'), UNKNOWN);
  await Promise.all([unsent, store.close()]);
  assert.equal(await platform.project(kv.name).get('n'), 1);
});

test('a reply above maxReply fails only its own call', async () => {
  const kv = fresh({ maxReply: 65536 });
  await kv.set('large', 'x'.repeat(70000));
  assert.deepEqual(await Promise.all([kv.get('large').catch(({ code }) => code), kv.incr('n'), kv.has('large')]), ['TOO_BIG', 1, true]);
});

test('session reads see earlier writes on any node, and stale reads go to the leader', async () => {
  const all = urls();
  const bodies = [];
  const balanced = (_, init) => fetch(`${all[bodies.push(init.body) % all.length]}/pipeline`, init);
  const kv = fresh({ fetch: balanced }, { consistency: 'session' });
  for (const i of range(10)) {
    await Promise.all([kv.set('a', i), kv.setMany([['b', i, 3600000]])]);
    assert.deepEqual(await kv.getMany(['a', 'b']), [i, i]);
    assert.match(bodies.at(-1), /^\[(\["CONSISTENCY","SESSION",[^\]]*\],){1,2}\["MGET"/);
  }
  assert.equal(await platform.project(kv.name, { consistency: 'eventual', maxStale: 1 }).has('none'), false);
});

test('a watch that is cut inside one write repeats and misses nothing', async () => {
  const cut = (response) => new Response(response.body.pipeThrough(new TransformStream({
    transform(chunk, stream) {
      const at = Buffer.from(chunk).indexOf('"k3"');
      stream.enqueue(at < 0 ? chunk : chunk.subarray(0, at));
      if (at >= 0) {
        stream.terminate();
      }
    },
  })));
  const kv = fresh({ fetch: failOnce('/changes', cut) });
  const watch = kv.watch();
  await kv.setMany(range(5).map((i) => [`k${i}`, i]));
  await kv.set('k6', 6);
  assert.deepEqual(await changedKeys(watch, 6), range(6).map((i) => `k${i}`));
  watch.close();
});

for (const signal of ['SIGSTOP', 'SIGKILL']) {
  test(`writes and a watch continue when the leader gets ${signal}`, async () => {
    const victim = await leader();
    const store = open({ ...PLATFORM, nodes: urls(victim), stallTimeout: 500 });
    const kv = store.project(prefix(), { create: true });
    const watch = kv.watch();
    const sums = [];
    await Promise.all(range(10).map(async () => {
      for (let i = 0; i < 20; i++) {
        if (sums.push(await kv.incr('n')) === 55) {
          setTimeout(() => (signal === 'SIGKILL' ? kill(victim) : process.kill(victim.pid, signal)), 2);
        }
      }
    }));
    await (signal === 'SIGKILL' ? restart(victim) : process.kill(victim.pid, 'SIGCONT'));
    await kv.set('last', 1);
    assert.deepEqual([new Set(sums), await kv.get('n')], [new Set(range(200)), 200]);
    assert.deepEqual(await changedKeys(watch, 201), [...Array(200).fill('n'), 'last']);
    await store.close();
  });
}
