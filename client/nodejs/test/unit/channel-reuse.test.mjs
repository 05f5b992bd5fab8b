// Consecutive sessions on one port. IKV_UNTAGGED_LIB names the lib folder of a release without session tags.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { MessageChannel } from 'node:worker_threads';

const require = createRequire(import.meta.url);
const load = (lib) => Object.assign({}, ...['guest', 'host', 'memory'].map((name) => require(`${lib}/${name}.js`)));
const current = load('../../lib');

function pool(context, { host = current, guest = current, isShared = false } = {}) {
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  if (isShared) {
    [port1, port2].forEach((port) => port.on('message', () => {}));
  }
  const signal = async (from, to) => {
    from.postMessage('signal');
    while ((await once(to, 'message'))[0] !== 'signal');
  };
  const serve = () => {
    const kv = host.createMemoryKv();
    return { kv, session: host.serveKv(kv, port1, { maxMessageBytes: 4096 }) };
  };
  const connect = () => guest.connectGuest(port2);
  const invoke = async () => {
    const { kv, session } = serve();
    await (isShared && signal(port1, port2));
    const own = await connect();
    assert.equal(await own.incr('n'), 1);
    assert.deepEqual(await kv.getMany(['n', 'late']), [1, null]);
    return { own, session, finish: () => isShared && signal(port2, port1) };
  };
  return { connect, invoke, port2, serve };
}

const ENDINGS = {
  host: ({ session }) => session.close(),
  guest: ({ own, session }) => Promise.all([own.close(), session.closed]),
  async both({ own, session, finish }) {
    own.close();
    await finish();
    await session.close();
  },
  async 'host, with a write in flight'({ own, session }) {
    own.set('late', 1).catch(() => {});
    await session.close();
  },
};

function testEndings(name, endings, options) {
  for (const ending of endings) {
    test(`${name} on a ${options.isShared ? 'shared' : 'dedicated'} port, ended by: ${ending}`, async (context) => {
      const { invoke } = pool(context, options);
      for (let i = 0; i < 4; i++) {
        await ENDINGS[ending](await invoke());
      }
    });
  }
}

for (const isShared of [false, true]) {
  testEndings('sessions', Object.keys(ENDINGS), { isShared });

  test(`an unused session does not end the next one (shared port: ${isShared})`, async (context) => {
    const { invoke, serve } = pool(context, { isShared });
    for (let i = 0; i < 2; i++) {
      await serve().session.close();
      await (await invoke()).session.close();
    }
  });
}

if (process.env.IKV_UNTAGGED_LIB) {
  const old = load(process.env.IKV_UNTAGGED_LIB);
  testEndings('an old guest', Object.keys(ENDINGS), { guest: old, isShared: true });
  testEndings('an old guest', ['guest'], { guest: old });
  testEndings('an old host', ['host', 'guest', 'both'], { host: old, isShared: true });
  testEndings('an old host', ['host', 'guest'], { host: old });
}

test("a write that follows the next guest's hello does not reach the next project", async (context) => {
  const { connect, invoke, port2, serve } = pool(context);
  const first = await invoke();
  await first.session.close();
  const { kv } = serve();
  const connecting = connect();
  port2.postMessage({ invokeKv: 'x'.repeat(5000), session: 'earlier' });
  await assert.rejects(first.own.set('late', 1), { code: 'UNKNOWN_OUTCOME' });
  assert.equal(await (await connecting).incr('n'), 1);
  assert.equal(await kv.has('late'), false);
});

test('a hello that misses its session does not occupy the next one', async (context) => {
  const { connect, invoke, serve } = pool(context, { isShared: true });
  const { session } = serve();
  const refused = assert.rejects(connect(), { code: 'CLOSED' });
  await session.close();
  await Promise.all([invoke(), refused]);
});

test('a second guest cannot join a session that is in use', async (context) => {
  const { connect, invoke } = pool(context);
  const { own, session } = await invoke();
  await assert.rejects(connect(), { code: 'CLOSED', message: /once for each guest/ });
  await assert.rejects(own.get('n'), { code: 'CLOSED' });
  assert.equal((await session.closed).code, 'PROTOCOL');
});
