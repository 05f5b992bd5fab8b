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
    async later(kv, ms) {
      // The servers' clock and this one need not agree to the millisecond.
      await sleep(ms + 200);
      // A key is read until an entry with a later time is committed, however long the disks take. There is one shard.
      await store.project('suite-clock').set('tick', 1);
    },
  };
}
