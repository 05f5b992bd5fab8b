// Calls by chance, for a comparison of two kv: each is a description and a function of a kv.
import { isDeepStrictEqual } from 'node:util';

const KEYS = ['a', 'b', 'ab', 'a*', 'ü', 'k'.repeat(60), 'n'];
const TEXTS = ['', '0', '7', '-0', '01', '9223372036854775807', '-9223372036854775808', '1.5', '0.30000000000000004', 'x', 'grün', '\0', '"j"', 'null'];
const PATTERNS = ['*', 'a*', '?', '[a-b]', '[^a]*', 'a\\*', '[b', 'k*k', ''];
const NUMBERS = [0, 1, -1, 3, 100, -7, '9223372036854775807', 'x', '', '1e3'];
const FLOATS = ['0.1', 0.2, -1.5, '1e3', '1e-17', '3.0000000000000000005', '1e25', '.5', '-0', 'x', '', '1 ', '0x1F', '-0x.8p3', '0x', '-inf', '1e4932'];
const FLAGS = ['NX', 'XX', 'GET', 'KEEPTTL', 'xx', 'GT', 'LT', 'NONSENSE'];
const TIMES = [['EX', 1000], ['px', 1000000], ['PXAT', 4e12], ['EXAT', 1], ['PX', 0], ['EX', 'x'], ['PX'], ['PERSIST']];

// Park and Miller's generator.
export function generator(seed) {
  let state = (seed % 2147483646) + 1;
  const next = () => (state = (state * 48271) % 2147483647);
  return { chance: (n) => next() % n === 0, of: (list) => list[next() % list.length] };
}

// Time passes between the two, so what may be a time need not be quite the same.
export function isSame(one, other) {
  const mayBeTimes = [one, other].every((answer) => typeof answer === 'number' && answer > 1000);
  return isDeepStrictEqual(one, other) || (mayBeTimes && Math.abs(one - other) < 1e5);
}

function words(random) {
  const key = () => random.of(KEYS);
  const text = () => random.of(TEXTS);
  const some = (list) => (random.chance(2) ? [random.of(list)] : []);
  const made = random.of([
    () => ['SET', key(), text(), ...some(FLAGS), ...(random.chance(2) ? random.of(TIMES) : []), ...some(FLAGS)],
    () => ['SET', key(), text(), random.of(['IFEQ', 'IFVER']), text(), ...some(FLAGS)],
    () => ['DELEX', key(), ...(random.chance(2) ? ['IFEQ', text()] : some(FLAGS))],
    () => [random.of(['GET', 'GETDEL', 'STRLEN', 'TYPE', 'PERSIST', 'INCR', 'DECR', 'EXISTS', 'TTL', 'PTTL']), key()],
    () => [random.of(['EXPIRETIME', 'PEXPIRETIME', 'DEL', 'UNLINK', 'TOUCH', 'MGET']), key()],
    () => [random.of(['INCRBY', 'DECRBY']), key(), random.of(NUMBERS)],
    () => [random.of(['APPEND', 'SETNX', 'GETSET']), key(), text()],
    () => ['INCRBYFLOAT', key(), random.of(FLOATS)],
    () => ['OBJECT', random.of(['ENCODING', 'FREQ', 'idletime', 'REFCOUNT', 'x']), ...some(KEYS)],
    () => ['MEMORY', random.of(['USAGE', 'x']), ...some(KEYS), ...some(['SAMPLES', 'x']), ...some([5, 'x'])],
    () => ['SETRANGE', key(), random.of(NUMBERS), text()],
    () => [random.of(['GETRANGE', 'SUBSTR']), key(), random.of(NUMBERS), random.of(NUMBERS)],
    () => ['GETEX', key(), ...(random.chance(3) ? [] : random.of(TIMES))],
    () => [random.of(['EXPIRE', 'PEXPIRE']), key(), random.of([1000000, -1, 0, 'x']), ...some(FLAGS), ...some(FLAGS)],
    () => [random.of(['EXPIREAT', 'PEXPIREAT']), key(), random.of([1, 4e9, 4e12, 'x']), ...some(FLAGS)],
    () => [random.of(['SETEX', 'PSETEX']), key(), random.of([1000000, 0, 'x']), text()],
    () => [random.of(['MSET', 'MSETNX']), key(), text(), ...(random.chance(2) ? [key(), text()] : some(KEYS))],
    () => [random.of(['RENAME', 'RENAMENX', 'COPY']), key(), key()],
    () => ['COPY', key(), key(), random.of(['REPLACE', 'DB', 'x']), ...some(['0', '16', 'REPLACE'])], // memory has one database
    () => ['KEYS', random.of(PATTERNS)],
    () => ['SCAN', random.of([0, 'x', -1]), 'MATCH', random.of(PATTERNS), ...some(['COUNT', 'TYPE']), ...some([100, 0, 'string'])],
    () => [random.of(['DBSIZE', 'GET', 'MSET', 'NONSENSE', 'PING', 'ECHO']), ...some(TEXTS)],
  ])();
  return made;
}

// `n` calls; the same seed makes the same.
export function* session(seed, n) {
  const random = generator(seed);
  for (let i = 0; i < n; i++) {
    const key = random.of(KEYS);
    const by = random.of([1, -3, 2 ** 53 - 1]);
    const [what, call] = random.chance(4)
      ? random.of([
          [`incr ${key} ${by}`, (kv) => kv.incr(key, by)],
          [`get ${key}`, (kv) => kv.get(key)],
          [`ttl ${key}`, (kv) => kv.ttl(key)],
          [`usage`, async (kv) => ({ ...(await kv.usage()), leader: 1, shard: 0 })],
          [`update ${key}`, (kv) => kv.update(key, (old) => [old].flat().slice(0, 3))],
          [`getBytes ${key}`, (kv) => kv.getBytes(key)],
        ])
      : ((made) => [JSON.stringify(made), (kv) => kv.command(made)])(words(random));
    yield [what, call];
  }
}
