/** The response types of /api/v1. See docs/api.md. */

export type Role = "none" | "open" | "admin" | "service" | "platform" | "backup" | "monitor" | "reader" | "writer";

export interface May {
    cluster: boolean;
    projects: boolean;
    create: boolean;
    delete: boolean;
    quota: boolean;
    tokens: boolean;
    write: boolean;
}

export interface Session {
    auth: string;
    role: Role;
    project: string | null;
    expires_at_ms: number | null;
    node: number;
    cluster: string;
    version: string;
    may: May;
    nodes?: string[];
    public_url?: string;
    session?: string;
}

export interface Problem {
    severity: "warning" | "critical";
    text: string;
    cure: string;
    /** Reason codes. Nodes before feature level 4 send none. */
    code?: string;
    cause?: string;
    parameters?: { node?: number; peer?: number; shards?: number[]; detail?: string };
    /** The unreachable nodes that cause this problem. */
    down?: number[];
}

export interface Certificate {
    use: string;
    expires_at_ms: number;
}

export interface ClusterNode {
    id: number;
    role: "voter" | "reader";
    zone?: string;
    address: string;
    url: string | null;
    up: boolean;
    draining?: boolean;
    heard_ms: number | null;
    ready: boolean | null;
    reasons: string[] | null;
    reason_codes?: string[];
    version: string | null;
    uptime_s: number | null;
    requests_total: number | null;
    requests_per_second: number | null;
    latency_p50_us: number | null;
    latency_p99_us: number | null;
    connections: number | null;
    connections_max: number | null;
    memory_bytes: number | null;
    memory_max_bytes: number | null;
    /** Nodes of earlier releases omit these two. The holders are ordered by size. */
    memory_kinds?: { kind: string; bytes: number }[];
    memory_holders?: { project: string; bytes: number }[];
    disk_free_bytes: number | null;
    disk_total_bytes: number | null;
    disk_reserve_bytes: number | null;
    certificates: Certificate[] | null;
    leads: number[] | null;
}

export interface Replica {
    node: number;
    role: "leader" | "follower" | "candidate" | "standby" | "reader" | "unknown";
    votes: boolean;
    /** Whether this is a permanently non-voting replica of shard 0, in a cluster with replica placement. */
    copy?: boolean;
    lag: number | null;
}

export interface Shard {
    id: number;
    leader: number;
    term: number;
    keys: number | null;
    used_bytes: number | null;
    size_unknown?: boolean;
    replicas: Replica[];
}

export interface ClusterEvent {
    at_ms: number;
    node: number;
    level: string;
    event: string;
    /** Nodes of earlier releases omit it. */
    important?: boolean;
    text: string;
}

export const FIGURES = [
    "requests_per_second",
    "errors_per_second",
    "latency_p99_us",
    "memory_bytes",
    "disk_free_bytes",
    "leads",
] as const;
export type Figure = (typeof FIGURES)[number];
export type Points = (number | null)[];

/** An event in a node's history. */
export interface Mark {
    at_ms: number;
    node: number;
    kind:
        | "started"
        | "down"
        | "up"
        | "leads"
        | "disk_full"
        | "disk_has_room"
        | "backup_failed"
        | "archive_failed"
        | "quarantined"
        | "rebuilt"
        | "level";
    text: string;
    shards: number[];
}

/** Each series has one point per `step_ms`. A missing sample is null. */
export interface History {
    from_ms: number;
    step_ms: number;
    nodes: ({ id: number } & Record<Figure, Points>)[];
    marks: Mark[];
}

/** The timestamps refer to the start of a backup. */
export interface Backups {
    wanted: boolean;
    newest_ms: number | null;
    proved_ms: number | null;
    next_ms: number | null;
    archive_behind_ms: number | null;
}

export interface Backup {
    name: string;
    state: "verified" | "unverified" | "unfinished" | "partial" | "corrupt";
    begun_ms: number;
    bytes: number;
}

/** Both lists are newest first by the cluster's history, which can differ from the order of their times. */
export interface BackupCatalog {
    /** When a backup job last listed the target for this node, or null if none has since the node started. */
    listed_ms: number | null;
    /** The number of backups in the target, of which `backups` has the newest. */
    total: number;
    backups: Backup[];
    /** The periods to which a point-in-time restore is possible. */
    windows: { from_ms: number; to_ms: number }[];
}

export interface Cluster {
    name: string;
    node: number;
    time_ms: number;
    state: "good" | "degraded" | "down";
    problems: Problem[];
    nodes: ClusterNode[];
    /** The number of voters per shard. It is absent if every node stores every shard. */
    replicas?: number;
    shards: Shard[];
    events: ClusterEvent[];
    backups?: Backups;
}

export interface Project {
    name: string;
    keys: number;
    used_bytes: number;
    quota_bytes: number;
    /** The part of used_bytes in databases with an eviction policy, including keys that cannot be evicted; 0 while those exceed the quota. */
    evictable_bytes?: number;
    shard: number;
    leader: number;
    requests_per_second?: number | null;
}

export interface ProjectPage {
    projects: Project[];
    found: number;
    next: string | null;
    unavailable_shards?: number[];
}

export interface ProjectNames {
    names: string[];
    more: boolean;
}

export interface Token {
    id: string;
    access: string;
    expires_at_ms: number | null;
}

/** The types of keys other than strings. */
export type CollectionType = "hash" | "list" | "set" | "zset" | "stream" | "queue";

export type Cell = string | { base64: string };

export interface ElementPage {
    type: CollectionType | "string";
    version: number;
    elements: (Cell | Cell[])[];
    /** The index of each element. It is present in a search and in reverse order. */
    ranks?: number[];
    next: string | null;
}

export interface Queue extends KeyName {
    name?: string;
    name_base64?: string;
    due: number;
    delayed: number;
    active: number;
    dead: number;
    oldest_due_age_ms: number | null;
}

export interface Job {
    id?: string;
    id_base64?: string;
    payload?: string;
    payload_base64?: string;
    error?: string;
    error_base64?: string;
    time_ms: number;
    attempt: number;
    attempts: number;
}

export interface KeyEntry {
    /** Absent for a string. */
    type?: CollectionType;
    prefix?: string;
    prefix_base64?: string;
    key?: string;
    key_base64?: string;
    size?: number;
    ttl_ms?: number | null;
}

export interface KeyPage {
    entries: KeyEntry[];
    next: string | null;
}

export interface KeyValue {
    type?: CollectionType;
    length?: number;
    key?: string;
    key_base64?: string;
    value?: string;
    value_base64?: string;
    size: number;
    version: number;
    ttl_ms: number | null;
}

export interface KeyName {
    key?: string;
    key_base64?: string;
}

export interface InDatabase {
    /** Nodes of earlier releases omit it. */
    db?: number;
}

export interface HotKeys {
    requests_per_second: number;
    keys: (KeyName & InDatabase & { is_cut: boolean; requests_per_second: number })[];
}

export interface SlowOperation extends InDatabase {
    id: number;
    at_ms: number;
    node: number;
    duration_us: number;
    /** Nodes of earlier releases omit it. */
    script_cpu_ms?: number;
    wait?: string;
    /** The SHA-1, if the operation called exactly one script. */
    script?: string;
    failed: boolean;
    client: string;
    name: string;
    words: string[];
}

export interface CommandStats {
    name: string;
    calls: number;
    failed: number;
    total_us: number;
    p50_us: number;
    p99_us: number;
    max_us: number;
}

/** The counters are cumulative, and cover the nodes that answered. */
export interface ProjectStats {
    nodes: number;
    since_ms: number;
    calls: number;
    failed: number;
    hits: number;
    misses: number;
    connections: number;
    blocked: number;
    commands: CommandStats[];
    errors: { code: string; count: number }[];
}

export interface PrefixTotals {
    keys: number;
    bytes: number;
    keys_without_ttl: number;
}

export interface PrefixGroup extends PrefixTotals, InDatabase {
    prefix?: string;
    prefix_base64?: string;
}

export interface PrefixPage {
    prefixes: PrefixGroup[];
    /** A later page lists this prefix again, with its final totals. */
    unfinished?: PrefixGroup;
    total: PrefixTotals;
    databases?: PrefixGroup[];
    next: string | null;
}

export type BigKey = KeyName & InDatabase & { size: number };

export interface BigKeys {
    keys: BigKey[];
    seen: number;
    next: string | null;
}

export interface Command {
    name: string;
    syntax: string;
    summary: string;
    needs_connection: boolean;
}

export interface Address {
    host: string;
    port: number;
}

export interface Addresses {
    tls: boolean;
    nodes: Address[];
}

export interface UsageDay {
    /** In UTC, as YYYY-MM-DD. */
    date: string;
    reads: number;
    writes: number;
    bytes_received: number;
    bytes_sent: number;
    script_cpu_us: number;
    refused: number;
    stored_bytes: number;
    extra_work: number;
    /** Nodes of earlier releases omit this. */
    evicted_keys?: number;
}

/** Limits apply per node. Null selects the default, and 0 means unlimited. */
export interface Limits {
    state: "active" | "readonly" | "suspended";
    /** The project's own value of each setting, and its default as default_NAME. */
    [name: string]: number | string | null;
}

export interface Setting {
    name: string;
    label: string;
    help: string;
    type: "number" | "limit" | "choice" | "choice_by_database";
    /** Separated by spaces. */
    choices?: string;
}
