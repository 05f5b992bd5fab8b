// Looked at as an editor does: which calls it shows as deprecated, and the others not.
import type { Kv, RichKv } from 'invoke-kv';

declare const kv: Kv;
declare const rich: RichKv;
declare const maybe: { name: string } | undefined;
declare const body: unknown;
declare const user: { name: string; seen: Date; tags?: string[] };

await kv.set('a', maybe); // deprecated
await kv.set('a', undefined, 1000); // deprecated
await kv.set('a', kv.get('b')); // deprecated
await kv.set('a', new Map([['b', 1]])); // deprecated
await kv.set('a', new Uint8Array(1)); // deprecated
await kv.set('a', Buffer.from('x')); // deprecated
await kv.set('a', () => 1); // deprecated
await kv.cas('a', 1, 10n); // deprecated
await kv.update<{ a: 1 }>('a', () => 'another type'); // deprecated
await kv.set('a', user);
await kv.set('a', [user, maybe, null], 1000);
await kv.set('a', new Date());
await kv.set('a', body);
await kv.set('a', await kv.get('b'));
await kv.set('a', user, null, { ifMissing: true });
await kv.cas('a', 1, user);
await kv.update<typeof user>('a', (old) => old ?? user);
await Promise.all(['a', 'b'].map(kv.get));
export const save = <T,>(value: T): Promise<void> => kv.set('a', value);
await rich.set('a', new Map());
await rich.set('a', maybe, 1000);
await rich.cas('a', 1, 10n);
await rich.update<Date>('a', (old) => old ?? new Date());
