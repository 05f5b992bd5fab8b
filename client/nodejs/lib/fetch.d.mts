export * from './fetch.js';
import * as overFetch from './fetch.js';
export default overFetch;
