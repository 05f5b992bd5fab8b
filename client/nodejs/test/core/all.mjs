// One suite for every kv: over a cluster, over a local node and in memory. So they cannot drift apart.
//
// fresh({ quota, values }) gives a kv without keys, later(kv, ms) lets time pass. If isSimulated is set, time
// passes only in later(), and the suite checks TTLs exactly.
import { atomic } from './atomic.mjs';
import { changes } from './changes.mjs';
import { commands } from './commands.mjs';
import { counters } from './counters.mjs';
import { expiry } from './expiry.mjs';
import { getOrSet } from './get-or-set.mjs';
import { keys } from './keys.mjs';
import { locks } from './locks.mjs';
import { options } from './options.mjs';
import { prefixes, prefixOrder } from './prefixes.mjs';
import { queues } from './queues.mjs';
import { rich } from './rich.mjs';
import { signatures } from './signatures.mjs';
import { streams } from './streams.mjs';
import { updateOrder } from './update-order.mjs';
import { values } from './values.mjs';
import { watches } from './watches.mjs';

export function suite(target, { withLargeValues = true } = {}) {
  const large = withLargeValues ? [values, streams] : [];
  for (const part of [keys, ...large, rich, expiry, changes, counters, prefixes, prefixOrder, updateOrder, getOrSet, atomic, locks, queues, watches, commands, options, signatures]) {
    part(target);
  }
}
