// A made-up cluster behind the console's page: states that are hard to bring about with real nodes.
//
//   node tests/console/mock.mjs [PORT]      then open http://127.0.0.1:PORT/?...
//
// The first word of a secret is the role that it gives: admin, service, reader or writer.
import { createReadStream, existsSync } from "node:fs";
import { createServer } from "node:http";
import { dirname, extname, join } from "node:path";
import { fileURLToPath } from "node:url";

const DIST = join(dirname(fileURLToPath(import.meta.url)), "../../console/dist");
const TYPES = { ".html": "text/html; charset=utf-8", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml" };
const CSP =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:; connect-src 'self'; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const GIB = 2 ** 30;

const MAY = {
    none: [],
    open: ["cluster", "projects", "create", "delete", "quota", "tokens", "write"],
    admin: ["cluster", "projects", "create", "delete", "quota", "tokens", "write"],
    service: ["cluster", "projects", "create", "write"],
    writer: ["write"],
    reader: [],
};

/** Since when something is wrong. */
const AGO_MS = 95_000;

const NO_TROUBLE = { down: [], full: [], kind: "", problems: [] };

/** Codes and texts are those of protocol/health/reasons.def.
 * @type {Record<string, {down: number[], full: number[], kind: string, problems: any[]}>} */
const TROUBLES = {
    none: NO_TROUBLE,
    node: {
        ...NO_TROUBLE, down: [2], kind: "down",
        problems: [
            {
                code: "node_down",
                severity: "warning", text: "node 2 is down: connection refused", down: [2],
                cure: "Start the node: systemctl start invoke-kv. The last line of its journal says why it stopped.",
            },
            {
                code: "certificate_expiring",
                severity: "warning", text: "the certificate of node 1 for clients expires in 5 days", down: [],
                cure: "Install a new certificate, and reload the node.",
            },
        ],
    },
    hung: {
        ...NO_TROUBLE, down: [2], kind: "down",
        problems: [
            {
                code: "node_unresponsive",
                severity: "warning", text: "node 2 is connected but unresponsive: no recent heartbeat", down: [2],
                cure: "Check the node's journal. It may be hung, or its peers may refuse its connections.",
            },
        ],
    },
    majority: {
        ...NO_TROUBLE, down: [2, 3], kind: "down",
        problems: [
            {
                code: "quorum_lost",
                severity: "critical", text: "all shards are unavailable: quorum lost, nodes 2 and 3 are down (connection refused)", down: [2, 3],
                cure:
                    "Start the nodes that are down, or repair the network. " +
                    "Do not wipe any node: it may hold the only copy of some data.",
            },
        ],
    },
    disk: {
        ...NO_TROUBLE, full: [1, 2], kind: "disk_full",
        problems: [
            {
                code: "shards_read_only", parameters: { shards: [0, 1, 2, 3, 4, 5, 6, 7] },
                severity: "critical", text: "all shards are read-only: nodes 1 and 2 are low on disk space", down: [],
                cure: "Free disk space, enlarge the disks, or delete keys.",
            },
        ],
    },
    backup: {
        ...NO_TROUBLE, kind: "backup_failed",
        problems: [
            {
                code: "first_backup_failing",
                severity: "warning", text: "there is no backup yet: backups fail on kv-1: access denied", down: [],
                cure: "Fix the cause, then run on that host: invoke-kv backup --check /etc/invoke-kv/backup.conf",
            },
        ],
    },
};

const FIGURES = ["requests_per_second", "errors_per_second", "latency_p99_us", "memory_bytes", "disk_free_bytes", "leads"];

/** What a node would have told: the same at each moment, whoever asks. */
function figureOf(name, id, at_ms, { down, full }, begun_ms = 0) {
    const minutes = at_ms / 60_000;
    const wave = Math.sin(minutes / 9 + id) + 0.4 * Math.sin(minutes / 2.3 + 2 * id) + 0.2 * Math.sin(minutes / 0.9 + id);
    const is_lost = down.length > 1 && at_ms > begun_ms;
    switch (name) {
        case "requests_per_second":
            return is_lost ? 0 : 1500 + 300 * wave;
        case "errors_per_second":
            return (is_lost || (full.length > 1 && at_ms > begun_ms)) ? 420 + 60 * wave : 0;
        case "latency_p99_us":
            return 5200 + 900 * wave;
        case "memory_bytes":
            return 3.4e8 * id + 2e7 * wave;
        case "disk_free_bytes":
            return full.includes(id) ? Math.max(6e7, (begun_ms + AGO_MS - at_ms) * 1500) : (52 - id) * GIB;
        default:
            return is_lost ? 0 : 8 / 3;
    }
}

function failure(status, code, message) {
    return Object.assign(new Error(message), { status, code });
}

/** A sign of a pattern, with the backslash before it, as a regular expression has it. */
function glob(sign) {
    return { "*": ".*", "?": "." }[sign] ?? `\\u${sign.at(-1).charCodeAt(0).toString(16).padStart(4, "0")}`;
}

export async function withMock(options, work) {
    const mock = new Mock(options);
    const url = await mock.start();
    try {
        await work(url, mock);
    } finally {
        mock.stop();
    }
}

export class Mock {
    version = 100;
    listeners = new Set();
    projects = new Map();
    /** @type {any} the keys of the project that was listed last, in order */
    sorted = null;
    leaderless = false;
    /** Sessions have come to their end. */
    ended = false;
    /** It takes requests, and never answers. */
    hangs = false;
    server = createServer({ maxHeaderSize: 2 ** 20 }, (request, response) => void this.serve(request, response));

    /** @param {{auth?: string, nodes?: number, shards?: number, replicas?: number, trouble?: keyof typeof TROUBLES,
     *           projects?: number, keys?: number, flat?: boolean, now_ms?: number}} options
     *        `flat`: most keys are in no folder; `now_ms`: the clock stands still there */
    constructor({ auth = "off", nodes = 3, shards = 8, replicas = 0, trouble = "none", projects = 40, keys = 2000, flat = false, now_ms } = {}) {
        this.auth = auth;
        this.trouble = TROUBLES[trouble];
        this.now = () => now_ms ?? Date.now();
        this.n_nodes = nodes;
        this.n_shards = shards;
        this.replicas = replicas;
        for (let at = 0; at < projects; at++) {
            this.projects.set(`project-${String(at).padStart(6, "0")}`, { quota: GIB, keys: new Map(), tokens: [] });
        }
        this.projects.set("shop", { quota: 64 * 1024 * 1024, keys: new Map(), tokens: [] });
        this.fill("shop", flat ? 2000 : keys);
        for (let at = 0; flat && at < keys - 2000; at++) {
            this.set("shop", `flat-${String(at).padStart(6, "0")}`, Buffer.from("value"), null);
        }
    }

    fill(project, count) {
        for (let at = 0; at < count; at++) {
            const user = String(at % Math.ceil(count / 4)).padStart(6, "0");
            const part = ["cart", "profile", "session", "visits"][Math.floor(at / Math.ceil(count / 4))];
            const value = part === "visits" ? String(at) : JSON.stringify({ id: at, name: `User ${at}`, tags: ["a", "b"] });
            this.set(project, `user:${user}:${part}`, Buffer.from(value), part === "session" ? 3_600_000 : null);
        }
    }

    set(project, key, value, ttl_ms) {
        const expires = ttl_ms === null ? null : Date.now() + ttl_ms;
        this.projects.get(project).keys.set(key, { value, version: ++this.version, expires });
        this.sorted = null;
        this.tell("set", key);
    }

    tell(event, key) {
        for (const response of this.listeners) {
            response.write(`id: ${this.version}\nevent: ${event}\ndata: ${JSON.stringify({ key })}\n\n`);
        }
    }

    project(query) {
        if (this.leaderless) {
            throw failure(503, "NOLEADER", "shard 3 has no leader");
        }
        const name = query.get("project") ?? query.get("name");
        const found = this.projects.get(name);
        if (found === undefined) {
            throw failure(404, "NOPROJECT", `no project ${name}`);
        }
        return { name, ...found };
    }

    describe(name) {
        const project = this.projects.get(name);
        let used = 0;
        for (const [key, { value }] of project.keys) {
            used += key.length + value.length;
        }
        return { name, keys: project.keys.size, used_bytes: used, quota_bytes: project.quota, shard: 3, leader: 1 };
    }

    session(request) {
        const role = this.auth === "off" ? "open" : this.ended ? "none" : (/^Bearer (\w+)/.exec(request.headers.authorization ?? "")?.[1] ?? "none");
        const may = Object.fromEntries(MAY.open.map((what) => [what, MAY[role].includes(what)]));
        const project = role === "reader" || role === "writer" ? "shop" : null;
        return { auth: this.auth, role, project, expires_at_ms: null, node: 1, cluster: "prod", version: "0.1.0", may };
    }

    get ids() {
        return Array.from({ length: this.n_nodes }, (_, at) => at + 1);
    }

    leaderOf(shard) {
        const { down } = this.trouble;
        const up = this.ids.filter((id) => !down.includes(id));
        const first = (shard % this.n_nodes) + 1;
        return 2 * up.length <= this.n_nodes ? 0 : up.includes(first) ? first : up[shard % up.length];
    }

    /** With `replicas`: the leader and the nodes behind it vote, and shard 1 is on its way to one more. */
    placed(shard, replica) {
        const distance = (replica.node - this.leaderOf(shard) + this.n_nodes) % this.n_nodes;
        if (this.replicas === 0 || distance < this.replicas) {
            return [replica];
        }
        const standby = { ...replica, role: "standby", votes: false };
        return shard === 0 ? [{ ...standby, copy: true }] : shard === 1 && distance === this.replicas ? [{ ...standby, lag: 500_000 }] : [];
    }

    cluster() {
        const now = this.now();
        const { down, full, problems } = this.trouble;
        const node = (id) => {
            const is_up = !down.includes(id);
            const last = (figure) => (is_up ? figureOf(figure, id, now, this.trouble) : null);
            return {
                id, address: `10.0.0.${id}:7101`, url: null, up: is_up, heard_ms: is_up ? 0 : AGO_MS, ready: is_up && !full.includes(id),
                reason_codes: full.includes(id) ? ["disk_full"] : [],
                reasons: full.includes(id) ? ["disk nearly full: 60 MiB free"] : [], version: "0.1.0", uptime_s: 86400 * 12 + 5000, requests_total: 1,
                requests_per_second: last("requests_per_second"), latency_p50_us: 800 + id, latency_p99_us: last("latency_p99_us"),
                connections: 120, connections_max: 10000, memory_bytes: last("memory_bytes"), memory_max_bytes: 4 * GIB,
                disk_total_bytes: 80 * GIB, disk_reserve_bytes: 64 * 2 ** 20, disk_free_bytes: last("disk_free_bytes"),
                certificates: [{ use: "clients", expires_at_ms: now + (problems.length > 1 && id === 1 ? 5 : 300) * DAY_MS }],
                leads: Array.from({ length: this.n_shards }, (_, at) => at).filter((at) => this.leaderOf(at) === id),
            };
        };
        const replica = (shard, id) => {
            const leads = this.leaderOf(shard) === id;
            const role = leads ? "leader" : this.leaderOf(shard) === 0 ? "candidate" : "follower";
            return down.includes(id)
                ? { node: id, role: "unknown", votes: true, lag: null }
                : { node: id, role, votes: true, lag: leads ? 0 : shard % 5 };
        };
        const { kind } = this.trouble;
        return {
            name: "prod", node: 1, time_ms: now, state: down.length > 1 ? "down" : problems.length > 0 ? "degraded" : "good", problems,
            replicas: this.replicas || undefined, nodes: this.ids.map(node),
            shards: Array.from({ length: this.n_shards }, (_, id) => ({
                id, leader: this.leaderOf(id), term: 7, keys: 1200 * id, used_bytes: 9e7 * id,
                replicas: this.ids.flatMap((one) => this.placed(id, replica(id, one))),
            })),
            events: [
                ...down.map((id) => ({ at_ms: now - AGO_MS, node: 1, level: "warn", event: "node silent", text: `node=${id}` })),
                { at_ms: now - 86_400_000, node: 1, level: "info", event: "started", text: "version=0.1.0" },
            ],
            backups: {
                wanted: true, newest_ms: kind === "backup_failed" ? null : now - 5 * HOUR_MS, proved_ms: kind === "backup_failed" ? null : now - 5 * HOUR_MS,
                archive_behind_ms: kind === "backup_failed" ? null : 3000, next_ms: now + 19 * HOUR_MS,
            },
        };
    }

    backups() {
        const now = this.now();
        const count = this.trouble.kind === "backup_failed" ? 0 : 7;
        const backups = Array.from({ length: count }, (_, day) => {
            const begun_ms = now - (5 + 24 * day) * HOUR_MS;
            const name = `${new Date(begun_ms).toISOString().replace(/[-:]|\.\d+/g, "")}-250e3d4${day}`;
            return { name, state: "verified", begun_ms, bytes: 2.5e9 - day * 1e7 };
        });
        const windows = backups.slice(-1).map(({ begun_ms }) => ({ from_ms: begun_ms, to_ms: now - 30_000 }));
        return { listed_ms: now - HOUR_MS / 3, total: count, backups, windows };
    }

    history(query) {
        const from_ms = Number(query.get("from"));
        const step_ms = Math.max(10_000, Number(query.get("step")));
        const times = [];
        for (let at_ms = from_ms; at_ms <= this.now(); at_ms += step_ms) {
            times.push(at_ms);
        }
        const { down, full, kind } = this.trouble;
        const begun_ms = this.now() - AGO_MS;
        const is_gone = (id, at_ms) => down.includes(id) && at_ms > begun_ms;
        const pointsOf = (id) =>
            FIGURES.map((name) => [name, times.map((at_ms) => (is_gone(id, at_ms) ? null : figureOf(name, id, at_ms, this.trouble, begun_ms)))]);
        const mark = (node) => ({ at_ms: begun_ms, node, kind, text: kind === "backup_failed" ? "kv-1: access denied" : "", shards: [] });
        const marks = [...down, ...full, ...(kind === "backup_failed" ? [1] : [])].map(mark);
        const leads = { at_ms: this.now() - 0.6 * HOUR_MS, node: 2, kind: "leads", text: "", shards: [1, 4] };
        return { from_ms, step_ms, nodes: this.ids.map((id) => ({ id, ...Object.fromEntries(pointsOf(id)) })), marks: [leads, ...marks] };
    }

    listProjects(query) {
        const search = (query.get("search") ?? "").toLowerCase();
        const names = [...this.projects.keys()].sort().filter((name) => name.toLowerCase().includes(search));
        const rest = names.filter((name) => name > (query.get("after") ?? ""));
        const page = rest.slice(0, Number(query.get("limit") ?? 100));
        return { projects: page.map((name) => this.describe(name)), found: names.length, next: page.length < rest.length ? page.at(-1) : null };
    }

    listKeys(query) {
        const { name, keys } = this.project(query);
        const prefix = query.get("prefix") ?? "";
        const delimiter = query.get("delimiter");
        const limit = Number(query.get("limit") ?? 100);
        const match = query.get("match");
        const pattern = match && new RegExp(`^${match.replace(/\\?./gs, glob)}$`, "s");
        if (this.sorted?.name !== name) {
            this.sorted = { name, all: [...keys.keys()].sort() };
        }
        const { all } = this.sorted;
        let at = query.has("after") ? Number(query.get("after")) : all.findIndex((key) => key >= prefix);
        const entries = [];
        const last = at + 10_000; // a page looks at no more keys
        for (; at < last && at >= 0 && at < all.length && all[at].startsWith(prefix) && entries.length < limit; at++) {
            const key = all[at];
            const end = delimiter ? key.indexOf(delimiter, prefix.length) : -1;
            if ((pattern && !pattern.test(key)) || (end < 0 && query.has("folders_only"))) {
                continue;
            }
            if (end >= 0) {
                const folder = key.slice(0, end + delimiter.length);
                entries.push({ prefix: folder });
                while (all[at + 1]?.startsWith(folder)) {
                    at++;
                }
                continue;
            }
            const { value, expires } = keys.get(key);
            entries.push({ key, size: value.length, ttl_ms: expires && expires - Date.now() });
        }
        return { entries, next: at >= 0 && at < all.length && all[at].startsWith(prefix) ? String(at) : null };
    }

    key(method, query, body) {
        const { name, keys } = this.project(query);
        const key = query.get("key");
        const old = keys.get(key);
        const wanted = body?.if_version ?? (query.has("if_version") ? Number(query.get("if_version")) : undefined);
        if (wanted !== undefined && wanted !== (old?.version ?? 0)) {
            throw failure(409, "CHANGED", "the key's version does not match the expected version");
        }
        if (method === "PUT") {
            const value = body.value_base64 === undefined ? Buffer.from(body.value) : Buffer.from(body.value_base64, "base64");
            const asked = query.has("ttl_ms") ? Number(query.get("ttl_ms")) : body.ttl_ms;
            const ttl_ms = asked === undefined && old?.expires ? old.expires - Date.now() : asked;
            this.set(name, key, value, ttl_ms ?? null);
            return { version: this.version };
        }
        if (old === undefined) {
            throw failure(404, "NOKEY", "no such key");
        }
        if (method === "PATCH") {
            this.set(name, key, old.value, body.ttl_ms);
            return { version: this.version };
        }
        if (method === "DELETE") {
            keys.delete(key);
            this.sorted = null;
            this.version++;
            this.tell("del", key);
            return null;
        }
        const text = old.value.toString();
        const is_text = Buffer.from(text).equals(old.value);
        return {
            key, ...(text.length > 2 ** 20 ? {} : is_text ? { value: text } : { value_base64: old.value.toString("base64") }),
            size: old.value.length, version: old.version, ttl_ms: old.expires && old.expires - Date.now(),
        };
    }

    tokens(method, query, body) {
        const { tokens } = this.project(query);
        if (method === "POST") {
            const id = Math.random().toString(16).slice(2, 14);
            tokens.push({ id, access: body.access, expires_at_ms: body.expires_ms ? Date.now() + body.expires_ms : null });
            return { id, token: `ikv_${id}_secret` };
        }
        if (method === "DELETE") {
            tokens.splice(tokens.findIndex((token) => token.id === query.get("id")), 1);
            return null;
        }
        return { tokens };
    }

    answer(request, path, query, body) {
        if (this.ended && path !== "session") {
            throw failure(401, "NOAUTH", "the session has ended");
        }
        switch (`${request.method} ${path}`) {
            case "GET session":
            case "POST session/renew":
                return this.session(request);
            case "POST session":
                if (!(body.secret.split(" ")[0] in MAY)) {
                    throw failure(401, "WRONGPASS", "wrong");
                }
                request.headers.authorization = `Bearer ${body.secret}`;
                this.ended = false;
                return { ...this.session(request), session: body.secret };
            case "GET cluster":
                return this.cluster();
            case "GET hotkeys":
                return { requests_per_second: 900, keys: [{ key: "user:000001:visits", is_cut: false, requests_per_second: 412.5 }] };
            case "GET slowlog":
                return {
                    operations: [
                        {
                            id: 7, at_ms: this.now() - 61_000, node: 2, project: "shop", duration_us: 41_000, failed: false, client: "10.0.0.9:4711",
                            name: "checkout", words: ["MGET", "user:1:<b>cart</b>", "... (998 more arguments)"],
                        },
                    ],
                };
            case "GET stats": {
                const command = { name: "get", calls: 840, failed: 3, total_us: 912_345, p50_us: 1000, p99_us: 5000, max_us: 7312 };
                const totals = { calls: 840, failed: 3, hits: 800, misses: 37, connections: 4, blocked: 1 };
                return { nodes: 3, since_ms: this.now() - 3_600_000, ...totals, commands: [command], errors: [{ code: "WRONGTYPE", count: 3 }] };
            }
            case "GET prefixes": {
                // One prefix spans twelve pages, which is more than the console reads without being asked.
                const page = Number(query.get("after")) + 1;
                const total = { keys: 1000, bytes: 102_400, keys_without_ttl: 500 };
                const group = { prefix: "<b>user</b>:", keys: page * 1000, bytes: page * 102_400, keys_without_ttl: page * 500 };
                return page < 12 ? { prefixes: [], unfinished: group, total, next: String(page) } : { prefixes: [group], total, next: null };
            }
            case "GET bigkeys": {
                const all = [...this.project(query).keys].map(([key, { value }]) => ({ key, size: value.length, ttl_ms: null, version: 1 }));
                return { keys: all.sort((one, other) => other.size - one.size).slice(0, 20), seen: all.length, next: null };
            }
            case "GET backups":
                return this.backups();
            case "GET history":
                return this.history(query);
            case "GET projects":
                return this.listProjects(query);
            case "GET project":
                return this.describe(this.project(query).name);
            case "POST projects":
                if (this.projects.has(body.name)) {
                    throw failure(409, "EXISTS", `project ${body.name} is there already`);
                }
                this.projects.set(body.name, { quota: body.quota_bytes ?? GIB, keys: new Map(), tokens: [] });
                return { name: body.name, ...(body.token ? { token: "ikv_bfc344c292194883_Et0Ds8BMYWWo7mr7mF96CLOnm-UK-n2cdgKqjdFDMqg" } : {}) };
            case "PATCH project":
                this.projects.get(query.get("name")).quota = body.quota_bytes;
                return this.describe(query.get("name"));
            case "DELETE project":
                this.projects.delete(query.get("name"));
                return null;
            case "DELETE keys": {
                const page = this.listKeys(new URLSearchParams([...query, ["limit", "300"]]));
                page.entries.forEach((entry) => this.projects.get(query.get("project")).keys.delete(entry.key));
                const left = page.next === null ? null : "0";
                this.sorted = null;
                return { deleted: page.entries.length, next: left };
            }
            case "GET keys":
                return this.listKeys(query);
        }
        if (path === "key" || path === "value") {
            return this.key(request.method, query, body);
        }
        if (path === "tokens") {
            return this.tokens(request.method, query, body);
        }
        throw failure(404, "NOTFOUND", "no such path");
    }

    async serve(request, response) {
        const url = new URL(request.url, "http://mock");
        if (!url.pathname.startsWith("/api/v1/")) {
            const file = join(DIST, url.pathname === "/" ? "index.html" : url.pathname.slice(1));
            if (!existsSync(file)) {
                response.writeHead(404).end();
                return;
            }
            response.writeHead(200, { "Content-Type": TYPES[extname(file)] ?? "", "Content-Security-Policy": CSP });
            createReadStream(file).pipe(response);
            return;
        }
        if (this.hangs) {
            return;
        }
        const path = url.pathname.slice("/api/v1/".length);
        if (path === "changes") {
            response.writeHead(200, { "Content-Type": "text/event-stream" });
            response.write(`id: ${this.version}\nevent: progress\ndata: {}\n\n`);
            this.listeners.add(response);
            request.on("close", () => this.listeners.delete(response));
            return;
        }
        const parts = [];
        for await (const chunk of request) {
            parts.push(chunk);
        }
        const bytes = Buffer.concat(parts);
        if (path === "value" && request.method === "GET") {
            response.end(this.project(url.searchParams).keys.get(url.searchParams.get("key")).value);
            return;
        }
        const text = path === "value" ? JSON.stringify({ value_base64: bytes.toString("base64") }) : String(bytes);
        let status = 200;
        let answer;
        try {
            answer = this.answer(request, path, url.searchParams, text.startsWith("{") ? JSON.parse(text) : undefined);
        } catch (/** @type {any} */ error) {
            status = error.status ?? 500;
            answer = { error: { code: error.code ?? "ERR", message: error.message } };
        }
        response.writeHead(answer === null ? 204 : status, { "Content-Type": "application/json" });
        response.end(answer === null ? undefined : JSON.stringify(answer));
    }

    async start(port = 0) {
        await new Promise((resolve) => this.server.listen(port, "127.0.0.1", () => resolve(null)));
        const address = /** @type {import("node:net").AddressInfo} */ (this.server.address());
        return `http://127.0.0.1:${address.port}`;
    }

    stop() {
        this.server.closeAllConnections();
        this.server.close();
    }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
    console.log(await new Mock().start(Number(process.argv[2] ?? 0)));
}
