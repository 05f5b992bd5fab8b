// Runs one step of a BullMQ application. See tests/integration/clients/test_full_queues.py.
import { Queue, Worker } from 'bullmq';

const [port, step, count] = process.argv.slice(2);
const connection = { host: '127.0.0.1', port: Number(port) };
const TOKEN = 'a-lock-token';

const steps = {
  async add() {
    const job = { name: 'job', data: 'x'.repeat(4000), opts: { removeOnComplete: true } };
    await new Queue('jobs', { connection }).addBulk(Array(Number(count)).fill(job));
  },
  // Takes a job and exits, which leaves it with a lock of `count` milliseconds.
  async take() {
    const options = { connection, lockDuration: Number(count), skipStalledCheck: true };
    await new Worker('jobs', null, options).getNextJob(TOKEN);
  },
  async renew() {
    const job = await new Queue('jobs', { connection }).getJob('1');
    if (job === undefined) {
      throw new Error('the job does not exist');
    }
    await job.extendLock(TOKEN, Number(count));
  },
  // In a full project, a check for stalled jobs that finds no active job reports QUOTA.
  async work() {
    let left = Number(count);
    const worker = new Worker('jobs', async () => {}, { connection, concurrency: 5, stalledInterval: 100 });
    worker.on('error', (error) => console.error(error.message));
    await new Promise((resolve) => worker.on('completed', () => --left === 0 && resolve(undefined)));
  },
};

await steps[step]();
process.exit(0);
