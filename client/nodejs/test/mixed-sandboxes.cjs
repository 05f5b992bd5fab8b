// Guests and hosts of an earlier release work with those of this one.
//
//   node mixed-sandboxes.cjs EARLIER_LIB URL
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const net = require('node:net');
const { test } = require('node:test');
const { MessageChannel } = require('node:worker_threads');

const [earlierLib, nodes] = process.argv.slice(2);
const load = (lib) => Object.assign({}, ...['fetch', 'guest', 'host'].map((name) => require(`${lib}/${name}.js`)));
const releases = { earlier: load(earlierLib), current: load('../lib') };
const HOUR = 3600000;
let projects = 0;

function portPair() {
  const { port1, port2 } = new MessageChannel();
  return [port1, port2];
}

async function socketPair() {
  const server = net.createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = net.connect(/** @type {net.AddressInfo} */ (server.address()).port, '127.0.0.1').setNoDelay();
  const [accepted] = await once(server, 'connection');
  server.close();
  return [accepted.setNoDelay(), client];
}

// Returns a new project, and a function that starts a guest for it.
function startHost(context, release) {
  const { createStore, serveKv } = releases[release];
  const store = createStore({ nodes, timeout: 60000 });
  const name = `mixed-${++projects}`;
  const sessions = [];
  context.after(() => Promise.all(sessions.map((session) => session.close())).then(() => store.close()));
  const start = async (guestRelease, overPort = false) => {
    const [outer, inner] = overPort ? portPair() : await socketPair();
    const session = serveKv(store.project(name), outer);
    sessions.push(session);
    return { session, kv: await releases[guestRelease].connectGuest(inner) };
  };
  return { direct: store.project(name), start };
}

for (const [host, guest] of [['current', 'earlier'], ['earlier', 'current']]) {
  test(`${guest} guest, ${host} host: each kind of message works`, async (context) => {
    const { direct, start } = startHost(context, host);
    const { kv, session } = await start(guest);
    const watch = kv.watch('a');
    await kv.setMany([['a', 1, HOUR], ['b', 2]]);
    for await (const event of watch) {
      if (event.type === 'change') {
        assert.equal(event.key, 'a');
        break;
      }
    }
    await kv.setBytes('bytes', Uint8Array.of(0, 255));
    assert.deepEqual([...await kv.getBytes('bytes')], [0, 255]);
    assert.equal(await kv.incr('large', 2n ** 60n + 1n), 2n ** 60n + 1n);
    assert.equal((await kv.atomic().sum('b', 1).commit()).ok, true);
    await assert.rejects(kv.command(['PROJECT', 'LIST']), { code: 'PERMISSION' });
    await kv.lock('job', { ttl: HOUR });
    void kv.set('unawaited', 4);
    await kv.drain();
    await session.close();
    assert.deepEqual(await direct.getMany(['a', 'b', 'unawaited', 'job']), [1, 3, 4, null]);
    await assert.rejects(kv.get('a'), { code: 'CLOSED' });
  });

  test(`${guest} guest, ${host} host: a write after an update survives the end of the guest`, async (context) => {
    const { direct, start } = startHost(context, host);
    const { kv, session } = await start(guest, true);
    const calls = Promise.allSettled([kv.update('a', () => 1), kv.set('a', 2)]);
    kv.close();
    await Promise.all([calls, session.closed]);
    assert.equal(await direct.get('a'), 2);
  });

  test(`${host} host: guests of both releases compete for a key and a lock`, async (context) => {
    const { direct, start } = startHost(context, host);
    const guests = await Promise.all(Array.from({ length: 8 }, (_, i) => start(i % 2 ? guest : host, i % 4 < 2)));
    await Promise.all([...guests, ...guests].map(async ({ kv }) => {
      await kv.update('updated', (n) => (n ?? 0) + 1);
      const lock = await kv.lock('job', { wait: Infinity });
      await kv.set('locked', (await kv.get('locked') ?? 0) + 1);
      assert.equal(await lock.unlock(), true);
    }));
    assert.deepEqual([await direct.getMany(['updated', 'locked']), (await direct.usage()).keys], [[16, 16], 2]);
  });
}

test('an earlier host runs the calls that it does not know', async (context) => {
  const { start } = startHost(context, 'earlier');
  const guests = await Promise.all(Array.from({ length: 4 }, () => start('current')));
  let loads = 0;
  assert.deepEqual(await Promise.all(guests.map(({ kv }) => kv.getOrSet('a:cached', () => ++loads))), [1, 1, 1, 1]);
  const [{ kv }] = guests;
  assert.deepEqual([await kv.incr('a:n', 1, HOUR), await kv.incr('a:n', 1, 2 * HOUR), await kv.ttl('a:n') <= HOUR], [1, 2, true]);
  assert.deepEqual([await kv.count('a:'), await kv.deletePrefix('a:'), await kv.count('a:')], [2, 2, 0]);
});
