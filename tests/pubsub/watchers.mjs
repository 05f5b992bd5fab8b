// For PartitionsTest: runs kv.watch() once for each list of nodes in the arguments, and prints
// [number of the watch, event type, key] for every event.
import { connect } from '../../client/nodejs/lib/index.mjs';

const [token, ...lists] = process.argv.slice(2);
await Promise.all(
  lists.map(async (list, number) => {
    const store = await connect({ nodes: list.split(',') });
    for await (const event of store.project('shop', { token }).watch('')) {
      console.log(JSON.stringify([number, event.type, event.type === 'change' ? event.key : null]));
    }
  }),
);
