// An edge function, which is compiled without the types of Node.js.
import { createStore, KvError, type Kv } from 'invoke-kv/fetch';

const kv: Kv = createStore({ nodes: ['https://kv1:7301'], fetch }).project('shop');
export const bytes = await kv.getBytes('a');
export const size: number | undefined = bytes?.length;
export const isFull = (error: unknown): boolean => error instanceof KvError && error.code === 'QUOTA';
// @ts-expect-error This runtime has no Buffer.
bytes?.readUInt8(0);
// @ts-expect-error The runtime's fetch() configures TLS.
createStore({ nodes: 'https://kv1:7301', tls: true });
