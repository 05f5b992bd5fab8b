#include "node/metrics/readiness.h"

#include "base/json.h"
#include "protocol/health/reason.h"

typedef void (*reason_cb)(struct buffer *out, const struct reason *reason);

/* Calls `put`, unless it is NULL, for each reason that concerns the whole node. Returns their
 * number. */
static unsigned node_reasons(const struct status *status, reason_cb put, struct buffer *out) {
    /* A full disk can keep a bootstrap from ending, so waiting would be the wrong advice. */
    bool is_starting = status->taken_ms == 0 || (status->is_bootstrapping && !status->disk_is_low);
    const bool applies[] = {[REASON_STARTING] = is_starting,
                            [REASON_STOPPING] = status->is_stopping,
                            [REASON_BOOTSTRAPPING] = status->is_joining,
                            [REASON_NOT_ADDED] = status->is_not_member,
                            [REASON_REFUSED_BY_PEER] = status->refusal[0] != '\0',
                            [REASON_DISK_FULL] = status->disk_is_low,
                            [REASON_REPLICAS_DIVERGED] = status->digest_mismatches > 0};
    struct reason reason = {.detail = status->refusal, .bytes = status->disk_free_bytes};
    unsigned n = 0;
    for (unsigned code = 0; code < sizeof applies / sizeof applies[0]; code++) {
        n += applies[code];
        if (applies[code] && put != NULL) {
            reason.code = (enum reason_code)code;
            reason.cause = code == REASON_REFUSED_BY_PEER ? reason_of(reason.detail) : REASON_NONE;
            put(out, &reason);
        }
    }
    return n;
}

static struct reason shard_reason(const struct status *status, unsigned shard) {
    static const enum reason_code codes[] = {[SHARD_NO_LEADER] = REASON_NO_LEADER,
                                             [SHARD_INSTALLING] = REASON_INSTALLING_SNAPSHOT,
                                             [SHARD_QUARANTINED] = REASON_REPLICA_QUARANTINED,
                                             [SHARD_BEHIND] = REASON_REPLICA_STALE};
    uint64_t bad_entry = status->shards[shard].bad_entry.index;
    if (bad_entry != 0) {
        return (struct reason){.code = REASON_HALTED_AT_ENTRY, .shard = shard, .entry = bad_entry};
    }
    return (struct reason){.code = codes[status->shards[shard].fault],
                           .shard = shard,
                           .seconds = status->shards[shard].staleness_ms / 1000};
}

/* A node that has not joined yet has no shards that could be ready. */
static unsigned shards_of(const struct status *status) {
    return status->is_joining ? 0 : status->n_shards;
}

/* With many shards, the first shard that has a fault stands for all that have it. */
static unsigned all_reasons(const struct status *status, reason_cb put, struct buffer *out) {
    unsigned n = node_reasons(status, put, out);
    unsigned unreported[SHARD_BEHIND + 1] = {0};
    for (unsigned i = 0; i < shards_of(status); i++) {
        unreported[status->shards[i].fault]++;
    }
    for (unsigned i = 0; i < shards_of(status) && put != NULL; i++) {
        enum shard_fault fault = status->shards[i].fault;
        if (fault != SHARD_HEALTHY && unreported[fault] > 0) {
            struct reason reason = shard_reason(status, i);
            reason.n_more = status_has_many_shards(status) ? unreported[fault] - 1 : 0;
            unreported[fault] -= reason.n_more + 1;
            put(out, &reason);
        }
    }
    return n + shards_of(status) - unreported[SHARD_HEALTHY];
}

bool readiness_is_ready(const struct status *status) {
    return all_reasons(status, NULL, NULL) == 0;
}

/* On the smaller side of a partition, clients are better served by the other nodes. */
static bool is_in_minority(const struct status *status) {
    unsigned members = 0;
    unsigned connected = 0;
    for (unsigned i = 0; i < status->n_nodes; i++) {
        const struct status_node *node = &status->nodes[i];
        if (!node->is_reader && !node->is_leaving) {
            members++;
            connected += node->connected;
        }
    }
    return 2 * connected < members;
}

/* Whether the shard is no better on any other node. A rolling restart must nevertheless wait for a
 * voter that has just started and not yet heard its leader. */
static bool is_outage(const struct status_shard *shard) {
    bool may_vote =
        (shard->role != STATUS_NONE && shard->role != STATUS_STANDBY) || shard->corruption != 0;
    bool is_starting = may_vote && !shard->has_staleness && shard->staleness_ms < STATUS_STALE_MS;
    bool is_busy = shard->fault == SHARD_BEHIND && shard->apply_lag > 0;
    return (is_busy || (shard->fault == SHARD_NO_LEADER && !is_starting)) && !shard->is_excluded;
}

bool readiness_can_serve(const struct status *status) {
    unsigned outages = 0;
    unsigned quarantined = 0;
    for (unsigned i = 0; i < shards_of(status); i++) {
        const struct status_shard *shard = &status->shards[i];
        outages += is_outage(shard);
        quarantined += shard->fault == SHARD_QUARANTINED && !shard->is_excluded;
    }
    bool is_partial = outages < shards_of(status) && !is_in_minority(status);
    /* A refusal, however old, is reported only as a possible cause of a missing leader. */
    unsigned tolerated = outages + (outages > 0 && status->refusal[0] != '\0');
    return all_reasons(status, NULL, NULL) == quarantined + (is_partial ? tolerated : 0);
}

static void put_line(struct buffer *out, const struct reason *reason) {
    char text[2 * REASON_WIRE_SIZE];
    reason_format(reason, false, text, sizeof text);
    buffer_printf(out, "%s\n", text);
}

static void put_tagged_line(struct buffer *out, const struct reason *reason) {
    char text[REASON_WIRE_SIZE];
    reason_format(reason, true, text, sizeof text);
    buffer_printf(out, "%s\n", text);
}

void readiness_write_text(const struct status *status, bool has_tags, struct buffer *out) {
    if (all_reasons(status, has_tags ? put_tagged_line : put_line, out) == 0) {
        buffer_printf(out, "ok\n");
    }
}

static void put_element(struct buffer *out, const struct reason *reason) {
    char text[2 * REASON_WIRE_SIZE];
    reason_format(reason, false, text, sizeof text);
    json_put_message(out, NULL, slice_of(text));
}

static void put_details(struct buffer *out, const struct reason *reason) {
    json_open(out, NULL, '{');
    reason_put_json(reason, out);
    json_close(out, '}');
}

static void put_shard(struct buffer *out, const struct status *status, unsigned shard) {
    const struct reason reason = shard_reason(status, shard);
    char text[REASON_WIRE_SIZE];
    json_open(out, NULL, '{');
    json_put_unsigned(out, "shard", shard);
    json_put_bool(out, "ready", reason.code == REASON_NONE);
    if (reason.code != REASON_NONE) {
        reason_format(&reason, false, text, sizeof text);
        json_put_text(out, "reason", text + strcspn(text, ":") + 2); /* without "shard N: " */
    }
    json_close(out, '}');
}

void readiness_write_json(const struct status *status, bool is_ready, struct buffer *out) {
    json_open(out, NULL, '{');
    json_put_bool(out, "ready", is_ready);
    json_open(out, "reasons", '[');
    (void)node_reasons(status, put_element, out);
    json_close(out, ']');
    json_open(out, "shards", '[');
    for (unsigned i = 0; i < shards_of(status); i++) {
        put_shard(out, status, i);
    }
    json_close(out, ']');
    if (!readiness_is_ready(status)) {
        json_open(out, "details", '[');
        (void)all_reasons(status, put_details, out);
        json_close(out, ']');
    }
    json_end_line(out);
}
