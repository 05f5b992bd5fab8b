// Stores that reach the test cluster over HTTP.
import { after } from 'node:test';
import { createStore } from 'invoke-kv/fetch';
import { nodes } from '../../../../tests/clients/lib/cluster.mjs';

export * from '../../../../tests/clients/lib/cluster.mjs';

const opened = [];
after(() => Promise.all(opened.map((store) => store.close())));

/** @param {{ url: string }} [first] the node that a store tries first */
export const urls = (first) => [...new Set([...(first ? [first] : []), ...nodes()].map(({ url }) => url))];

export function open(options = {}) {
  opened.push(createStore({ nodes: urls(), timeout: 60000, stallTimeout: 30000, ...options }));
  return opened.at(-1);
}

// Returns the keys of the next changes of a watch, and fails at a gap.
export async function changedKeys(watch, count) {
  const keys = [];
  while (keys.length < count) {
    const { value } = await watch.next();
    if (value.type === 'gap') {
      throw new Error(`the watch has a gap after ${keys.length} changes`);
    }
    keys.push(...(value.type === 'change' ? [value.key] : []));
  }
  return keys;
}
