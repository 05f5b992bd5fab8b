/** Turns log events into sentences. */
import type { ClusterEvent } from "../api/types";
import { capitalized } from "../format";

/** Each template follows "Node N", and {name} stands for a field of the log line. */
const TEMPLATES = new Map(
    Object.entries({
        "starting": "is starting with version {version}",
        "started": "started",
        "stopping": "is shutting down",
        "received a signal": "received {detail}",
        "leads": "became the leader of shard {shard}",
        "stepped down as leader": "stepped down as the leader of shard {shard}",
        "transferring leadership to the preferred node": "is returning the leadership of shard {shard} to node {to}",
        "transferring leadership because disk space is low": "is handing shard {shard} to node {to} because its disk is nearly full",
        "transferring leadership before removal": "is giving up the leadership of shard {shard} before its removal",
        "link up": "connected to node {to}",
        "link down": "lost its connection to node {to}",
        "peer link": "had a problem with a peer connection: {what}",
        "refused a peer": "refused node {node}: {reason}",
        "refused by a peer": "was refused by node {node}: {reason}",
        "slow step": "was delayed for {duration_ms} ms in its {thread} thread",
        "slow operation": "took {duration_ms} ms to run {command} for the project {project}",
        "sending a snapshot": "is sending a snapshot of shard {shard} to node {to}",
        "receiving a snapshot": "is receiving a snapshot of shard {shard} from node {from}",
        "snapshot sent": "sent a snapshot of shard {shard} to node {number}",
        "snapshot installed": "installed a snapshot of shard {shard}",
        "a snapshot did not arrive": "did not receive a snapshot of shard {shard} from node {from}: {reason}",
        "cannot send a snapshot": "could not send a snapshot of shard {shard} to node {to}: {reason}",
        "corrupt replica quarantined": "found corruption in its replica of shard {shard}, and quarantined it",
        "corrupt replica rebuilt": "repaired its corrupt replica of shard {shard}",
        "not enough disk space to rebuild a corrupt replica": "lacks the disk space to repair its replica of shard {shard}",
        "disk nearly full: refusing writes": "is refusing writes because its disk is nearly full",
        "disk space recovered": "has enough disk space again",
        "memory pressure ended": "has enough memory again",
        "splitting a shard": "began to split shard {shard}",
        "a shard was split": "split shard {child} off shard {shard}",
        "shard created by a split": "created its replica of the new shard {shard}",
        "moving a replica": "is moving a replica of shard {shard} from node {from} to node {to}",
        "replica removed": "removed its replica of shard {shard}",
        "membership change requested": "received a request to change the membership of node {node}",
        "joining the cluster": "is joining the cluster",
        "waiting to be added to the cluster": "is waiting to be added to the cluster",
        "waiting for all other nodes to bootstrap the cluster": "is waiting for the other nodes to form the cluster",
        "learned the cluster ID from a peer": "learned the cluster ID from node {through_node}",
        "feature level requested": "requested feature level {feature_level}",
        "feature level enabled": "enabled feature level {feature_level}",
        "a backup failed": "could not back up shard {shard}: {reason}",
        "restore complete": "completed a restore",
        "shard recovered": "recovered shard {shard}",
        "certificate loaded": "loaded the certificate {key}, which expires at {expires}",
        "certificates reloaded": "reloaded its certificates",
        "secrets reloaded": "reloaded its secrets",
        "node list reloaded": "reloaded the list of nodes",
        "changed settings require a restart": "needs a restart to apply {keys}",
    }),
);

/** Drops the last word of a truncated text, because it may be incomplete. */
function shortened(text: string): string {
    return `${text.replace(/ \S*$/, "")}…`;
}

/** Nodes truncate long lines, so the last value may lack its closing quote. */
function fieldsOf(text: string): Map<string, string> {
    const fields = new Map<string, string>();
    for (const [, name = "", quoted, end, bare = ""] of text.matchAll(/(\w+)=(?:"((?:\\.|[^"\\])*)("?)|(\S*))/g)) {
        const value = quoted?.replace(/\\(["\\])/g, "$1") ?? bare;
        fields.set(name, end === "" ? shortened(value) : value);
    }
    return fields;
}

function withPeriod(text: string): string {
    return /[.…]$/.test(text) ? text : `${text}.`;
}

/** The names of the remaining events are phrases, which the fields `reason` and `detail` explain. */
function genericSentence({ node, event }: ClusterEvent, fields: Map<string, string>): string {
    const explains = ([name]: [string, string]): boolean => ["reason", "detail", "what"].includes(name);
    const facts = [...fields].filter((field) => !explains(field)).map(([name, value]) => `${name.replaceAll("_", " ")} ${value}`);
    const predicate = event.startsWith("cannot ") ? event : `reported: ${event}`;
    const first = `Node ${node} ${predicate}${facts.length > 0 ? ` (${facts.join(", ")})` : ""}`;
    return [first, ...[...fields].filter(explains).map(([, value]) => capitalized(value))].map(withPeriod).join(" ");
}

export function sentenceOf(event: ClusterEvent): string {
    const fields = fieldsOf(event.text);
    // The parts at odd positions are field names.
    const parts = TEMPLATES.get(event.event)
        ?.split(/[{}]/)
        .map((part, at) => (at % 2 === 0 ? part : fields.get(part)));
    return parts === undefined || parts.includes(undefined)
        ? genericSentence(event, fields)
        : withPeriod(`Node ${event.node} ${parts.join("")}`);
}
