/** Sends API requests, and fails over to another node if one does not respond. */
import { type Bytes, toQuery } from "./bytes";
import type { Session } from "./types";

/** `status` is 0 if no node responded. */
export class ApiError extends Error {
    readonly status: number;
    readonly code: string;

    constructor(status: number, code: string, message: string) {
        super(message);
        this.status = status;
        this.code = code;
    }
}

export interface Options {
    method?: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
    query?: Record<string, Bytes>;
    /** The body is encoded as JSON, unless it is a byte array or a file. */
    body?: object | Blob | Uint8Array;
    /** After this time, a read is retried on another node. Writes and streams have no timeout. */
    timeout_ms?: number;
    signal?: AbortSignal;
    /** A late reply does not mean that the node is slow. */
    may_block?: boolean;
}

const TIMEOUT_MS = 8000;
const SLOW_MS = 2500;
const RENEW_MS = 4 * 60 * 1000;
/** A reverse proxy may serve the page under a path. */
const PAGE_URL = new URL(".", location.href).href.replace(/\/$/, "");
const STORED = "invoke-kv-session";

/** The base URLs of the nodes, in order of preference. "" is the node that served the page. */
let nodes: string[] = [""];
let public_url: string | undefined;
let secret = sessionStorage.getItem(STORED);
let renewed_at = Date.now();
const signed_out = new Set<() => void>();
const moved = new Set<() => void>();
const slow = new Set<(n_waiting: number) => void>();
let n_slow = 0;

/** Registers a callback for the end of the session. */
export function onSignedOut(callback: () => void): () => void {
    signed_out.add(callback);
    return () => signed_out.delete(callback);
}

/** Registers a callback for a failover to another node. */
export function onMoved(callback: () => void): () => void {
    moved.add(callback);
    return () => moved.delete(callback);
}

/** Registers a callback that receives the number of requests that have been pending for several seconds. */
export function onSlow(callback: (n_waiting: number) => void): () => void {
    slow.add(callback);
    return () => slow.delete(callback);
}

/** Starts tracking a pending request, and returns a function that ends the tracking. */
function beginWaiting(): () => void {
    let is_slow = false;
    const count = (change: number): void => {
        n_slow += change;
        slow.forEach((callback) => callback(n_slow));
    };
    const timer = setTimeout(() => {
        is_slow = true;
        count(1);
    }, SLOW_MS);
    return () => {
        clearTimeout(timer);
        if (is_slow) {
            count(-1);
        }
    };
}

/** The base URL for applications. */
export function restUrl(): string {
    return public_url ?? PAGE_URL;
}

export function learnNodes(urls: (string | null)[]): void {
    if (public_url !== undefined && new URL(public_url).origin === location.origin) {
        return; // The proxy does the failover. The nodes' own addresses may mean other hosts here.
    }
    for (const url of urls) {
        const base = url === null ? location.origin : new URL(url).origin;
        if (base !== location.origin && !nodes.includes(base)) {
            nodes.push(base);
        }
    }
}

function keep(session: Session): Session {
    public_url = session.public_url;
    learnNodes(session.nodes ?? []);
    if (session.session !== undefined) {
        secret = session.session;
        renewed_at = Date.now();
        sessionStorage.setItem(STORED, secret);
    }
    return session;
}

function forget(): void {
    secret = null;
    sessionStorage.removeItem(STORED);
}

function queryOf(query: Record<string, Bytes> | undefined): string {
    const parts = Object.entries(query ?? {}).map(([name, value]) => `${name}=${toQuery(value)}`);
    return parts.length > 0 ? "?" + parts.join("&") : "";
}

function bodyOf(body: Options["body"]): BodyInit | null {
    if (body === undefined) {
        return null;
    }
    return body instanceof Blob || body instanceof Uint8Array ? (body as BodyInit) : JSON.stringify(body);
}

function ask(base: string, path: string, options: Options, timeout_ms: number | undefined): Promise<Response> {
    const method = options.method ?? "GET";
    const headers: Record<string, string> = {};
    if (secret !== null) {
        headers["Authorization"] = `Bearer ${secret}`;
    }
    if (method !== "GET") {
        headers["X-Invoke-KV"] = "1";
        headers["Content-Type"] =
            options.body instanceof Blob || options.body instanceof Uint8Array
                ? "application/octet-stream"
                : "application/json";
    }
    const signals = [options.signal, timeout_ms === undefined ? undefined : AbortSignal.timeout(timeout_ms)];
    return fetch(`${base === "" ? PAGE_URL : base}/api/v1/${path}${queryOf(options.query)}`, {
        method,
        headers,
        body: bodyOf(options.body),
        signal: AbortSignal.any(signals.filter((signal) => signal !== undefined)),
        cache: "no-store",
        credentials: "omit",
    });
}

async function errorOf(response: Response): Promise<ApiError> {
    try {
        const { error } = (await response.json()) as { error: { code: string; message: string } };
        return new ApiError(response.status, error.code, error.message);
    } catch {
        return new ApiError(response.status, "ERR", `the node returned an unexpected response with HTTP status ${response.status}`);
    }
}

/** Makes this node the first choice for later requests. */
function prefer(base: string): void {
    if (nodes[0] !== base) {
        nodes = [base, ...nodes.filter((other) => other !== base)];
        moved.forEach((callback) => callback());
    }
}

/** Whether the error is specific to one replica, so that another node may succeed. */
function isElsewhere(error: ApiError): boolean {
    return error.status === 503 && error.code === "STALE";
}

/** Sends later requests to another node, because the preferred one has stopped responding. */
export function avoidFirst(): void {
    nodes.push(nodes.shift() ?? "");
}

async function askAny(path: string, options: Options, timeout_ms: number | undefined): Promise<Response> {
    let last = new ApiError(0, "OFFLINE", "cannot reach the cluster");
    for (const base of [...nodes]) {
        let response: Response;
        try {
            response = await ask(base, path, options, timeout_ms);
        } catch (error) {
            if (options.signal?.aborted === true) {
                throw error;
            }
            continue;
        }
        if (response.ok) {
            prefer(base);
            return response;
        }
        last = await errorOf(response);
        if (!isElsewhere(last)) {
            prefer(base);
            throw last;
        }
    }
    throw last;
}

/** Sends a request without retries, because a write that got no response may have taken effect. */
async function askOne(path: string, options: Options): Promise<Response> {
    const base = nodes[0] ?? "";
    let response: Response;
    try {
        response = await ask(base, path, options, undefined);
    } catch (error) {
        if (options.signal?.aborted === true) {
            throw error;
        }
        avoidFirst();
        throw new ApiError(0, "UNCERTAIN", "The connection was lost before the node replied. Check whether the change was applied.");
    }
    if (!response.ok) {
        throw await errorOf(response);
    }
    return response;
}

export async function request(path: string, options: Options = {}): Promise<Response> {
    const is_read = (options.method ?? "GET") === "GET";
    const is_file = options.body instanceof Blob; // Uploads are expected to be slow.
    const endWaiting = is_file || options.may_block === true ? () => undefined : beginWaiting();
    try {
        return is_read
            ? await askAny(path, options, options.timeout_ms ?? TIMEOUT_MS)
            : await askOne(path, options);
    } catch (error) {
        if (error instanceof ApiError && error.code === "NOAUTH" && secret !== null) {
            forget();
            signed_out.forEach((callback) => callback());
        }
        throw error;
    } finally {
        endWaiting();
    }
}

/** Opens a streaming response, such as a change feed or an export. */
export function stream(path: string, options: Options): Promise<Response> {
    return askAny(path, options, undefined);
}

export async function get<T>(path: string, query: Record<string, Bytes> = {}, options: Options = {}): Promise<T> {
    const response = await request(path, { ...options, query });
    return (await response.json()) as T;
}

export async function send<T>(
    method: "POST" | "PUT" | "PATCH" | "DELETE",
    path: string,
    query: Record<string, Bytes> = {},
    body?: NonNullable<Options["body"]>,
): Promise<T> {
    const response = await request(path, { method, query, ...(body === undefined ? {} : { body }) });
    return (response.status === 204 ? undefined : await response.json()) as T;
}

export async function whoAmI(): Promise<Session> {
    return keep(await get<Session>("session"));
}

export async function signIn(user: string, password: string): Promise<Session> {
    forget();
    return keep(await send<Session>("POST", "session", {}, { user, secret: password }));
}

/** Renews the session if necessary. It is called periodically while the page is in use. */
export async function renewWhenDue(): Promise<void> {
    if (secret !== null && Date.now() - renewed_at > RENEW_MS) {
        renewed_at = Date.now();
        keep(await send<Session>("POST", "session/renew"));
    }
}

export async function signOut(): Promise<void> {
    const bases = [...nodes];
    const sent = bases.map((base) => ask(base, "session", { method: "DELETE" }, TIMEOUT_MS));
    forget();
    await Promise.allSettled(sent);
}
