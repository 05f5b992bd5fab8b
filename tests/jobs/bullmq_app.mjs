// A BullMQ worker and producer. See tests/integration/clients/test_job_libraries.py.
import { createInterface } from 'node:readline';
import { Queue, Worker } from 'bullmq';

const { hostname: host, port, username, password } = new URL(process.env.REDIS_URL ?? '');
const connection = { host, port: Number(port), username, password, retryStrategy: () => 100 };
const complain = (error) => console.error(error.message);

// The short intervals speed up the recovery of jobs whose worker lost a reply.
const options = { connection, concurrency: 10, lockDuration: 10_000, stalledInterval: 5000, maxStalledCount: 100 };
new Worker('jobs', async (job) => console.log(`ran ${job.data.number}`), options).on('error', complain);

const queue = new Queue('jobs', { connection, defaultJobOptions: { removeOnComplete: 1000 } }).on('error', complain);
for await (const number of createInterface(process.stdin)) {
  queue.add('job', { number }, { delay: Number(number) % 2 ? 2000 : 0 }).then(() => console.log(`added ${number}`), complain);
}
