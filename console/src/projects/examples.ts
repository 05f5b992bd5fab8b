/** The programs of the Connect tab. tests/console/connect.test.mjs runs each of them. */
import type { Address, Addresses } from "../api/types";

export interface Target extends Addresses {
    project: string;
    has_auth: boolean;
    rest_url: string;
    /** For the clients that take only one address. */
    first: Address;
}

interface Example {
    name: string;
    /** Absent for a shell command. */
    packages?: string;
    /** How to obtain a package that no registry has. */
    source?: string;
    /** The environment variable from which the client reads a private certificate authority. */
    ca_variable: string;
    note: string;
    code: (target: Target) => string;
}

const NEEDS_LINUX = "On macOS and Windows, list the HTTP URLs of the nodes instead.";
const NO_USER_NAME = "If an application has no setting for a user name, use PROJECT:TOKEN as its password.";
const ONE_ADDRESS = "This client uses one address. In production, use a DNS name that lists all nodes, or a load balancer.";
const TARBALL =
    "Get the package's tarball from the cluster's operator, or build it as docs/nodejs.md describes. It is not published in the npm registry.";
const REDELIVER =
    "With redeliver, a job returns to its queue if a node or connection fails during its delivery, so it can run twice. " +
    "Recovering the jobs of a crashed worker is still up to the library. RQ and the scheduler of Sidekiq can lose a job despite the setting.";

function literal(text: string): string {
    return JSON.stringify(text);
}

function shellWord(text: string): string {
    return /^[\w.:-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

function addressOf({ host, port }: Address): string {
    return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/** Without authentication, the user name selects the project and the password is ignored. */
function tokenOf(target: Target): string {
    return target.has_auth ? "process.env.KV_TOKEN" : '"unused"';
}

function redisOptions(target: Target): string {
    return `{
  host: ${literal(target.first.host)},
  port: ${target.first.port},
  username: ${literal(target.project)},
  password: ${tokenOf(target)},${target.tls ? "\n  tls: {}," : ""}
  connectTimeout: 2000,
  socketTimeout: 15000, // This must exceed the longest blocking command.
}`;
}

function greet(client: string): string {
    return `await ${client}.set("example:greeting", "hello");
console.log(await ${client}.get("example:greeting"));`;
}

function kv(target: Target): string {
    return `import { connect } from "invoke-kv";

const store = await connect({
  nodes: [${target.nodes.map(addressOf).map(literal).join(", ")}],${target.tls ? "\n  tls: true," : ""}
});
const kv = store.project(${literal(target.project)}${target.has_auth ? `, { token: ${tokenOf(target)} }` : ""});

${greet("kv")}
await store.close();`;
}

function ioredis(target: Target): string {
    return `import { Redis } from "ioredis";

const redis = new Redis(${redisOptions(target)});

${greet("redis")}
await redis.quit();`;
}

function upstash(target: Target): string {
    return `import { Redis } from "@upstash/redis";

const redis = new Redis({
  url: ${literal(target.rest_url)},
  token: ${literal(`${encodeURIComponent(target.project)}:`)} + ${tokenOf(target)},
  retry: { retries: 0 }, // A retry could apply a write twice.
});

${greet("redis")}`;
}

function bullmq(target: Target): string {
    return `import { Queue, Worker } from "bullmq";

const connection = ${redisOptions(target)};

const queue = new Queue("example", { connection });
await queue.add("greet", { text: "hello" }, { removeOnComplete: true });
await queue.close();

const handle = async (job) => console.log(job.data.text);
const worker = new Worker("example", handle, { connection });
worker.once("completed", () => worker.close());`;
}

function redisCli({ first, tls, project, has_auth }: Target): string {
    return `export REDISCLI_AUTH=${has_auth ? '"$KV_TOKEN"' : "unused"}
redis-cli -h ${shellWord(first.host)} -p ${first.port}${tls ? " --tls" : ""} --user ${shellWord(project)} <<'END'
SET example:greeting hello
GET example:greeting
END`;
}

function passwordOnly({ first, tls, project, has_auth }: Target): string {
    return `password=${shellWord(`${encodeURIComponent(project)}:`)}${has_auth ? '"$KV_TOKEN"' : "unused"}
REDISCLI_AUTH="$password" redis-cli -h ${shellWord(first.host)} -p ${first.port}${tls ? " --tls" : ""} <<'END'
SET example:greeting hello
GET example:greeting
END`;
}

function jobLibraries({ first, tls, project, has_auth }: Target): string {
    const token = has_auth ? '"$KV_TOKEN"' : "unused";
    const scheme = tls ? "rediss" : "redis";
    return `REDISCLI_AUTH=${token} redis-cli -h ${shellWord(first.host)} -p ${first.port}${tls ? " --tls" : ""} --user ${shellWord(project)} \\
  CONFIG SET redeliver yes
export REDIS_URL=${shellWord(`${scheme}://${encodeURIComponent(project)}:`)}${token}${shellWord(`@${addressOf(first)}/0`)}

# Then start the workers of your library:
#   bundle exec sidekiq
#   celery --app tasks --broker "$REDIS_URL${tls ? "?ssl_cert_reqs=required" : ""}" worker
#   rq worker --url "$REDIS_URL"`;
}

const NODE_CLIENT = { ca_variable: "NODE_EXTRA_CA_CERTS", note: ONE_ADDRESS };

export const EXAMPLES: [Example, ...Example[]] = [
    { name: "kv", packages: "./invoke-kv-VERSION.tgz", source: TARBALL, ca_variable: "SSL_CERT_FILE", note: NEEDS_LINUX, code: kv },
    { name: "ioredis", packages: "ioredis", ...NODE_CLIENT, code: ioredis },
    { name: "@upstash/redis", packages: "@upstash/redis", ...NODE_CLIENT, code: upstash },
    { name: "BullMQ", packages: "bullmq ioredis", ...NODE_CLIENT, code: bullmq },
    { name: "Sidekiq, Celery, RQ", ca_variable: "SSL_CERT_FILE", note: REDELIVER, code: jobLibraries },
    { name: "redis-cli", ca_variable: "SSL_CERT_FILE", note: "For an interactive session, omit everything from <<'END'.", code: redisCli },
    { name: "Password only", ca_variable: "SSL_CERT_FILE", note: NO_USER_NAME, code: passwordOnly },
];
