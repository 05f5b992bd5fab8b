// What every route of test_frameworks.py does. Identical requests recur within a visit and across visits.
import { createStore } from 'invoke-kv/fetch';

let sharedStore;

export async function visit(nodes, project, { isShared = false, exactlyOnce = true } = {}) {
  const options = { nodes, exactlyOnce, timeout: 60000 };
  const store = isShared ? (sharedStore ??= createStore(options)) : createStore(options);
  try {
    const kv = store.project(project);
    return `counts:${[(await kv.get('n')) ?? 0, await kv.incr('n'), await kv.incr('n'), await kv.get('n')]};`;
  } finally {
    if (!isShared) {
      await store.close();
    }
  }
}
