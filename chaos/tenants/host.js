// A runtime worker that follows step 5 of docs/platforms.md: it reuses its sandboxes, and each invocation opens its project
// and gets its own session. All tenants share one store for tokens, and one that has the platform's credential.
'use strict';

const { MessageChannel, Worker } = require('node:worker_threads');
const { serveKv } = require('../../client/nodejs/lib/host.js');
const { connect } = require('../../client/nodejs/lib/index.js');

process.once('message', async (/** @type {import('../../client/nodejs/lib/index.js').ConnectOptions} */ options) => {
  const stores = await Promise.all([connect({ ...options, user: undefined, secret: undefined }), connect(options)]);
  const worker = new Worker(require.resolve('./sandbox.js'), { env: {} });
  /** @type {import('node:worker_threads').MessagePort[]} */
  const idle = [];
  const startSandbox = () => {
    const { port1, port2 } = new MessageChannel();
    worker.postMessage(port2, [port2]);
    return port1.on('message', ({ result }) => result && process.send?.(result));
  };
  process.on('message', (/** @type {import('./host-process.js').Request} */ { project, access, ...invocation }) => {
    const sandbox = idle.pop() ?? startSandbox();
    const session = serveKv(stores[access.token ? 0 : 1].project(project, access), sandbox);
    const end = (/** @type {{ hasEnded?: boolean }} */ { hasEnded }) => {
      if (hasEnded) {
        sandbox.off('message', end);
        void session.close();
        idle.push(sandbox);
      }
    };
    sandbox.on('message', end).postMessage({ invocation });
  });
  process.on('disconnect', () => Promise.all([worker.terminate(), ...stores.map((store) => store.close())]));
  process.send?.('ready');
});
