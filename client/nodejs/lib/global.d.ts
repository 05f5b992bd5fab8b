// The global `kv` of function files: /// <reference types="invoke-kv/global" />
import type { Kv } from './index.js';

declare global {
  /** Reads and writes the keys of the project that the running function belongs to. */
  var kv: Kv;
}
