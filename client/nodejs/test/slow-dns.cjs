// connect() while the first name server is down, so that every lookup takes 5 s. The arguments are the nodes.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const net = require('node:net');
const { describe, it } = require('node:test');

const { connect } = require('../lib/index.js');

const nodes = process.argv.slice(2);

describe('slow lookups', { concurrency: true }, () => {
  for (const seeds of [nodes.slice(0, 1), nodes]) {
    it(`delay a connection to ${seeds.length} seeds`, async () => {
      const store = await connect({ nodes: seeds });
      const kv = store.project(`shop${seeds.length}`);
      await kv.set('visits', 1);
      assert.equal(await kv.get('visits'), 1);
      await store.close();
    });
  }

  for (const timeout of [300, 3000]) {
    it(`do not extend an explicit timeout of ${timeout} ms`, () =>
      assert.rejects(connect({ nodes, timeout }), { code: 'UNREACHABLE', message: /DNS lookup/ }));
  }

  it('end with an error if the name is unknown', () =>
    assert.rejects(connect('unknown.cluster.test.:7101'), { code: 'UNREACHABLE', message: /no address .* DNS/ }));

  it('do not extend the wait for a silent address', async () => {
    let attempts = 0;
    const silent = net.createServer((socket) => {
      attempts++;
      socket.unref();
    }).listen(0, '127.0.0.1').unref();
    await once(silent, 'listening');
    const { port } = /** @type {net.AddressInfo} */ (silent.address());
    await assert.rejects(connect(`127.0.0.1:${port}`), { code: 'UNREACHABLE', message: /connection attempt timed out/ });
    assert.ok(attempts <= 3, `${attempts} attempts of 2 s do not fit into the timeout of 5 s`);
  });
});
