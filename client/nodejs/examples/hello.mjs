// Runs a function that counts its calls. Any of the methods in docs/nodejs.md can be tried here.
//
//   node hello.mjs [NODES [PROJECT]]
import { connect } from 'invoke-kv';

const [nodes = '127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103', project = 'shop'] = process.argv.slice(2);

// The runtime connects once, and exposes a project as the global `kv`.
const store = await connect({ nodes });
globalThis.kv = store.project(project);

/**
 * A function needs nothing but `kv`.
 * @param {object} req
 * @param {{ json: (body: unknown) => void }} res
 */
async function handler(req, res) {
  const count = (await kv.get('counter') ?? 0) + 1;
  await kv.set('counter', count);
  res.json({ count });
}

await handler({}, { json: (body) => console.log(JSON.stringify(body)) });
await store.close();
