import overFetch from './fetch.js';

export const { connect, createStore, KvError } = overFetch;
export default overFetch;
