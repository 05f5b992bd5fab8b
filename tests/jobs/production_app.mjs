// The application of ansible/tests/production.py, which knows only the load balancer's name.
//
//     node production_app.mjs host [PLACED]    places orders, counting on from the JSON in PLACED; see serve()
//     node production_app.mjs worker           processes them
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { Queue, Worker } from "bullmq";

const { connect } = createRequire(import.meta.url)("../../client/nodejs");
const { KV_HOST: host, KV_TOKEN: token, KV_SERVICE_SECRET: secret, NODE_EXTRA_CA_CERTS: ca } = process.env;
// Each new connection of BullMQ reads the CA again, as those of the kv package do.
const tls = { get ca() { return readFileSync(String(ca)); } };
const connection = { host, port: 7101, username: "app", password: token, tls, db: 1 };
// The test is about lost and failed calls, so the deadline allows for a busy machine.
const timeout = 60_000;
const log = (error) => console.error(new Date().toISOString(), error.message);

const store = await connect({ nodes: [`${host}:7101`], tls: { ca }, user: "service", secret });
const kv = store.project("app", { timeout });

/** Each line of input is "run" or "pause", and is answered with the acknowledged orders and the errors so far. */
async function serve() {
    const overHttp = (await connect({ nodes: [`https://${host}:7301`] })).project("app", { token, timeout });
    const queue = new Queue("orders", { connection }).on("error", log);
    const order = (project, path) => project.atomic().sum(`placed:${path}`, 1).enqueue("orders", { path }, { attempts: 100 }).commit();
    const paths = {
        addon: () => order(kv, "addon"),
        http: () => order(overHttp, "http"),
        bullmq: (n) => queue.add("order", {}, { jobId: `order-${n}`, attempts: 100, removeOnComplete: true }),
    };
    const placed = { addon: 0, http: 0, bullmq: 0, ...JSON.parse(process.argv[3] ?? "{}") };
    const errors = [];
    let isRunning = false;
    const repeat = async (path) => {
        while (isRunning) {
            try {
                await paths[path](placed[path]);
                placed[path]++;
            } catch (error) {
                log(error);
                errors.push(`${path}: ${error}`);
            }
            await sleep(100);
        }
    };
    let loops = [];
    for await (const command of createInterface({ input: process.stdin })) {
        if (command === "pause") {
            isRunning = false;
            await Promise.all(loops);
        } else if (!isRunning) {
            isRunning = true;
            loops = Object.keys(paths).map(repeat);
        }
        console.log(JSON.stringify({ placed, errors }));
    }
}

function work() {
    const count = (job) => kv.atomic().sum(`done:${job.data.path}`, 1).ack(job).commit();
    kv.queue("orders").process(count, { concurrency: 4, onError: log });
    // BullMQ may repeat a job, so this one is idempotent.
    const countOnce = (job) => kv.atomic().check(`seen:${job.id}`, 0).set(`seen:${job.id}`, 1).sum("done:bullmq", 1).commit();
    new Worker("orders", countOnce, { connection, concurrency: 4 }).on("error", log);
}

await (process.argv[2] === "host" ? serve() : work());
