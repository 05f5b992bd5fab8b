// The in-memory kv behind a socket, for tests/conversations. Prints its port, lets as many
// milliseconds pass as its input says, and ends with that. HELLO and AUTH are those of a connection, and PROJECT
// CREATE sets a quota.
import net from 'node:net';
import readline from 'node:readline';
import { createRequire } from 'node:module';

const require = createRequire(import.meta.url);
const { run } = require('../../lib/memory-commands.js');
const { Rows } = require('../../lib/memory-rows.js');
const { checkWords } = require('../../lib/memory-words.js');

let now = 1.7e12;
const projects = new Map();

function rowsOf(name, quota) {
  if (!projects.has(name)) {
    projects.set(name, new Rows(name, quota, () => now, () => {}));
  }
  return projects.get(name);
}

function encode(answer) {
  if (Array.isArray(answer)) {
    return [`*${answer.length}\r\n`, ...answer.flatMap(encode)];
  } else if (answer instanceof Uint8Array) {
    return [`$${answer.length}\r\n`, answer, '\r\n'];
  } else if (answer === null) {
    return ['$-1\r\n'];
  }
  return [typeof answer === 'bigint' ? `:${answer}\r\n` : `+${answer === true ? 'OK' : answer}\r\n`];
}

function answerOf(connection, words) {
  const [name, first, second, , quota] = words.map((word) => word.toString('latin1', 0, 100));
  if (name === 'AUTH') {
    connection.project = first;
  } else if (name === 'PROJECT' && first === 'CREATE') {
    rowsOf(second, Number(quota));
  } else if (name !== 'HELLO') {
    checkWords(words);
    const rows = rowsOf(connection.project);
    rows.begin();
    return run(rows, words);
  }
  return true;
}

// The words of the first command, and how many bytes it takes; without words: how many are needed to see more.
function commandIn(input) {
  let at = 0;
  const number = () => {
    const end = input.indexOf('\r\n', at);
    const value = end < 0 ? Infinity : Number(input.toString('latin1', at + 1, end));
    at = end + 2;
    return value;
  };
  const words = [];
  for (let left = number(); left > 0; left--) {
    const size = number();
    if (at + size + 2 > input.length) {
      return { size: size === Infinity ? input.length + 1 : at + size + 2 };
    }
    words.push(input.subarray(at, at + size));
    at += size + 2;
  }
  return { words, size: at };
}

const server = net.createServer({ noDelay: true }, (socket) => {
  const connection = {};
  let [parts, total, needed] = [/** @type {Buffer[]} */ ([]), 0, 1];
  socket.on('data', (data) => {
    parts.push(data);
    total += data.length;
    while (total >= needed) {
      const input = Buffer.concat(parts);
      const { words, size } = commandIn(input);
      needed = words ? 1 : size;
      if (words) {
        parts = [input.subarray(size)];
        total -= size;
        try {
          encode(answerOf(connection, words)).forEach((part) => socket.write(part));
        } catch (/** @type {any} */ error) {
          socket.write(`-${error.message}\r\n`);
        }
      }
    }
  });
});
server.listen(0, '127.0.0.1', () => console.log(/** @type {net.AddressInfo} */ (server.address()).port));
readline.createInterface(process.stdin).on('close', () => process.exit()).on('line', (ms) => {
  now += Number(ms);
  console.log('done');
});
