// A runtime worker. All of its tenants share one store for tokens, and one that has the platform's credential.
'use strict';

const { MessageChannel, Worker } = require('node:worker_threads');
const { serveKv } = require('../../client/nodejs/lib/host.js');
const { connect } = require('../../client/nodejs/lib/index.js');
const { Routes } = require('./routes.js');

process.once('message', async (/** @type {import('../../client/nodejs/lib/index.js').ConnectOptions} */ options) => {
  const stores = await Promise.all([connect({ ...options, user: undefined, secret: undefined }), connect(options)]);
  const sandbox = new Worker(require.resolve('./sandbox.js'), { env: {} });
  const routes = stores.map((store) => new Routes(store, [options.nodes].flat()));
  const observers = new Map();
  sandbox.on('message', ({ id, calls }) => {
    const isSteady = observers.get(id)();
    observers.delete(id);
    process.send?.({ id, calls: calls.map((/** @type {object} */ call) => ({ ...call, isSteady })) });
  });
  process.on('message', (/** @type {import('./host-process.js').Request} */ { project, access, ...invocation }) => {
    const { port1, port2 } = new MessageChannel();
    const which = access.token ? 0 : 1;
    observers.set(invocation.id, routes[which].observe(project));
    void serveKv(stores[which].project(project, access), port1).closed.then(() => port1.close());
    sandbox.postMessage({ ...invocation, port: port2 }, [port2]);
  });
  process.on('disconnect', () => Promise.all([sandbox.terminate(), ...stores.map((store) => store.close())]));
  process.send?.('ready');
});
