// The projects of a store as what the suite runs over.
import { setTimeout as sleep } from 'node:timers/promises';

let projects = 0;

export function overStore(store) {
  return {
    async fresh({ quota = undefined, ...options } = {}) {
      const name = `suite-${process.pid}-${(projects += 1)}`;
      if (quota !== undefined) {
        await store.command(['PROJECT', 'CREATE', name, 'QUOTA', quota]);
      }
      return store.project(name, options);
    },
    // The servers' clock and this one need not agree to the millisecond.
    later: (kv, ms) => sleep(ms + 200),
  };
}
