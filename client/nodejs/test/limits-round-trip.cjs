// Suspends a project by changing one of the limits that it has read. The argument is a node of a cluster at level 5.
const assert = require('node:assert/strict');
const { connect } = require('../lib/index.js');

async function main() {
  const store = await connect({ nodes: [process.argv[2]], timeout: 30000 });
  const { projects } = store;
  const name = `shop-${process.pid}`;
  await projects.create(name);
  /** @type {any} */
  const suspended = { ...(await projects.limits(name)), requestsPerSecond: 7, state: 'suspended' };
  await projects.setLimits(name, suspended);
  await projects.setLimits(name, { maxWork: null });
  for (const change of [{ maxWork: 2e6 }, { scriptTimeMs: 200 }, { redeliver: true }, { clusterEnabled: false }, { maxmemoryPolicy: { 1: 'allkeys-lru' } }]) {
    await assert.rejects(projects.setLimits(name, { ...suspended, requestsPerSecond: 8, ...change }), { code: 'REFUSED' });
  }
  assert.deepEqual(await projects.limits(name), suspended);
  await store.close();
}
main();
