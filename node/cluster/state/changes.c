#include "node/cluster/state/changes.h"

#include <inttypes.h>

#include "node/router/forward.h"
#include "os/clock.h"

enum {
    TIMEOUT_MS = 60000,
    RESEND_FOR_MS = 20000,
    RESEND_EVERY_MS = 1000,
    DISMISS_MS = 5000,           /* the interval between dismissals, and how long one is valid */
    BALANCING_PAUSE_MS = 600000, /* CLUSTER TRANSFER pauses leader balancing for this long */
    FORCED_BALANCING_MS = 30000, /* CLUSTER REBALANCE forces it for this long */
    DISMISSAL = CLUSTER_REBALANCE + 1 /* a message kind that is not a cluster command */
};

/* PEER_MESSAGE_CHANGE, in wire order. */
struct change_message {
    uint64_t node;
    uint64_t number;
    uint8_t kind;
    uint64_t incarnation;
    uint64_t membership;
    uint8_t is_removed; /* the node that is being replaced has left all shards */
};

struct changes {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct locator *locator;
    struct change_request request;
    uint64_t deadline_ms;
    struct shard_set removed_from;      /* the shards that were seen without the node */
    uint64_t recent_request_numbers[2]; /* of the last two requests, whose repeats may still be in
                                           flight */
    uint64_t n_submitted;
    struct change_message outgoing; /* resent unless its kind is CLUSTER_CHANGE_NONE */
    uint64_t resend_until_ms;
    uint64_t sent_ms;
    uint64_t dismissed_ms;
};

struct changes *changes_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry, const struct locator *locator) {
    struct changes *changes = mem_zalloc(1, sizeof *changes);
    changes->local = local;
    changes->shards = shards;
    changes->registry = registry;
    changes->locator = locator;
    return changes;
}

const struct change_request *changes_current(const struct changes *changes) {
    return &changes->request;
}

/* --- progress --------------------------------------------------------------------------------- */

static void finish(struct changes *changes, const char *event) {
    say_info(event, "node=%" PRIu64, changes->request.node);
    changes->request.kind = CLUSTER_CHANGE_NONE;
    if (!changes->outgoing.is_removed) {
        changes->outgoing.kind = CLUSTER_CHANGE_NONE;
    }
}

static bool remembers_directory(const struct changes *changes, uint64_t node,
                                uint64_t incarnation) {
    uint64_t known = 0;
    return known_peers_get(registry_directories(changes->registry), node, &known) &&
           known == incarnation;
}

/* A newer directory stays remembered, because an open connection is not checked again. */
static bool forget_directory(struct changes *changes, uint64_t node, uint64_t incarnation) {
    struct error error = {0};
    if (remembers_directory(changes, node, incarnation) &&
        known_peers_forget(registry_directories(changes->registry), node, &error) != ERROR_NONE) {
        say_error("cannot delete a peer's identity", "reason=%s", error.message);
        return false;
    }
    return true;
}

/* From now on, peers only hear that the removal is complete. Repeating the request itself would
 * remove the replacement. */
static void begin_readding(struct changes *changes) {
    struct change_message *outgoing = &changes->outgoing;
    changes->request.is_readding = true;
    changes->deadline_ms = clock_monotonic_ms() + TIMEOUT_MS;
    if (outgoing->kind == CLUSTER_REPLACE && outgoing->node == changes->request.node) {
        outgoing->is_removed = true;
        outgoing->kind = outgoing->incarnation != 0 ? CLUSTER_REPLACE : CLUSTER_CHANGE_NONE;
    }
    say_info("ready for the replacement node to join", "node=%" PRIu64, changes->request.node);
}

static bool has_left(const struct changes *changes, const struct group *group) {
    const struct change_request *request = &changes->request;
    enum presence presence = member_presence(group, request->node);
    /* A leader must remove a standby too, because it remembers how much log the standby had.
     * So must every replica if the standby's old data directory is recorded. */
    bool may_stay = request->kind == CLUSTER_REPLACE && presence == STANDBY &&
                    member_marks(group, request->node).directory == 0 &&
                    group_role(group) != GROUP_LEADER && !locator_map(changes->locator)->is_enabled;
    bool has_rejoined = member_marks(group, request->node).membership > request->membership;
    return !group_awaits_rebuild(group) && !group_has_pending_config(group) &&
           (presence == ABSENT || may_stay || has_rejoined);
}

static void check_removal(struct changes *changes, bool is_leaving) {
    const struct change_request *request = &changes->request;
    for (unsigned i = 0; i < shards_count(changes->shards); i++) {
        if (has_left(changes, locator_membership_group(changes->locator, i))) {
            shard_set_add(&changes->removed_from, i);
        }
    }
    if (locator_map(changes->locator)->is_enabled && is_leaving) {
        changes->deadline_ms =
            clock_monotonic_ms() + TIMEOUT_MS; /* moving its replicas takes time */
    }
    /* A node that was added again with the same directory must stay remembered. */
    bool is_back = request->kind == CLUSTER_REMOVE &&
                   locator_presence(changes->locator, request->node) != ABSENT;
    if (shard_set_count(&changes->removed_from) != shards_count(changes->shards) ||
        (!is_back && !forget_directory(changes, request->node, request->incarnation))) {
        return;
    }
    if (request->kind == CLUSTER_REMOVE) {
        finish(changes, "a node was removed");
    } else {
        begin_readding(changes);
    }
}

void changes_check_progress(struct changes *changes, uint64_t now_ms) {
    struct change_request *request = &changes->request;
    const struct group *root = shards_group(changes->shards, 0);
    const struct marks marks = member_marks(root, request->node);
    bool is_member =
        !group_has_pending_config(root) && member_presence(root, request->node) != ABSENT;
    if (change_is_removing(request)) {
        check_removal(changes, marks.is_leaving);
    } else if (request->kind == CLUSTER_DRAIN && is_member && marks.is_drained) {
        finish(changes, "a node is draining");
    } else if (change_is_adding(request) && is_member && !marks.is_leaving && !marks.is_drained) {
        finish(changes, "a node was added");
    }
    if (request->kind != CLUSTER_CHANGE_NONE && now_ms >= changes->deadline_ms) {
        /* The released runbook tells operators to match this event. */
        say_warn("this took too long and is given up; give the command again",
                 "node=%" PRIu64 " to_be=%s detail=%s", request->node,
                 change_participle(request->kind), "membership change timed out");
        request->kind = CLUSTER_CHANGE_NONE;
    }
}

void changes_on_new_directory(struct changes *changes, uint64_t node) {
    if (changes->request.node == node && changes->request.kind == CLUSTER_REMOVE) {
        finish(changes, "a node was removed");
    } else if (changes->request.node == node && change_is_removing(&changes->request)) {
        begin_readding(changes);
    }
}

/* --- messages --------------------------------------------------------------------------------- */

static bool is_about_leaders(uint8_t kind) {
    return kind == CLUSTER_TRANSFER || kind == CLUSTER_REBALANCE;
}

/* A replacement ends by adding the node. Superseding it would keep the lost directory a member. */
static bool is_implied_by_replace(const struct changes *changes,
                                  const struct change_message *message) {
    return message->kind == CLUSTER_ADD &&
           change_is_removing_old_dir(&changes->request, message->node);
}

static void begin(struct changes *changes, const struct change_message *message) {
    struct change_request *request = &changes->request;
    uint64_t now_ms = clock_monotonic_ms();
    if (is_about_leaders(message->kind)) {
        request->balance_after_ms =
            message->kind == CLUSTER_TRANSFER ? now_ms + BALANCING_PAUSE_MS : 0;
        request->balance_until_ms =
            message->kind == CLUSTER_TRANSFER ? 0 : now_ms + FORCED_BALANCING_MS;
        return;
    }
    request->kind = (enum cluster_change)message->kind;
    request->node = message->node;
    request->membership = message->membership;
    request->is_readding = false;
    request->incarnation = 0;
    (void)known_peers_get(registry_directories(changes->registry), request->node,
                          &request->incarnation);
    changes->deadline_ms = now_ms + TIMEOUT_MS;
    changes->removed_from = (struct shard_set){0};
    changes->recent_request_numbers[1] = changes->recent_request_numbers[0];
    changes->recent_request_numbers[0] = message->number;
    changes->outgoing.kind = CLUSTER_CHANGE_NONE; /* superseded */
    say_info("membership change requested", "node=%" PRIu64 " to_be=%s", request->node,
             change_participle(request->kind));
}

static void send_message(const struct changes *changes, const struct change_message *message) {
    struct buffer header = {0};
    buffer_put_u64(&header, message->node);
    buffer_put_u64(&header, message->number);
    buffer_put_u8(&header, message->kind);
    buffer_put_u64(&header, message->incarnation);
    buffer_put_u64(&header, message->membership);
    buffer_put_u8(&header, message->is_removed);
    if (message->kind == DISMISSAL) {
        registry_send(changes->registry, message->node, PEER_MESSAGE_CHANGE, &header);
        return;
    }
    registry_broadcast(changes->registry, 0, PEER_PRIORITY_NORMAL, PEER_MESSAGE_CHANGE,
                       buffer_slice(&header));
    buffer_free(&header);
}

void changes_submit(struct changes *changes, enum cluster_change kind, uint64_t node) {
    const struct identity *identity = &changes->local->identity;
    struct change_message message = {.node = node, .kind = (uint8_t)kind};
    if (is_implied_by_replace(changes, &message)) {
        return;
    }
    message.number = identity->incarnation + (identity->boot << 32) + ++changes->n_submitted;
    for (unsigned i = 0; i < shards_count(changes->shards); i++) {
        uint64_t membership =
            member_marks(locator_membership_group(changes->locator, i), node).membership;
        message.membership = membership > message.membership ? membership : message.membership;
    }
    begin(changes, &message);
    if (!is_about_leaders(message.kind)) {
        message.incarnation = changes->request.incarnation;
        changes->outgoing = message;
        changes->sent_ms = clock_monotonic_ms();
        changes->resend_until_ms = changes->sent_ms + RESEND_FOR_MS;
    }
    send_message(changes, &message);
}

void changes_resend(struct changes *changes, uint64_t now_ms) {
    if (changes->outgoing.kind != CLUSTER_CHANGE_NONE && now_ms < changes->resend_until_ms &&
        now_ms >= changes->sent_ms + RESEND_EVERY_MS) {
        send_message(changes, &changes->outgoing);
        changes->sent_ms = now_ms;
    }
}

void changes_dismiss_leader(struct changes *changes, uint64_t node, uint64_t now_ms) {
    if (now_ms >= changes->dismissed_ms + DISMISS_MS) {
        send_message(changes, &(struct change_message){.node = node, .kind = DISMISSAL});
        changes->dismissed_ms = now_ms;
    }
}

/* The node that is removed, drained or added back may itself be the leader of shard 0. */
static bool applies_to_self(const struct changes *changes, uint8_t kind) {
    const struct change_request *request = &changes->request;
    const struct marks marks = member_marks(shards_group(changes->shards, 0), changes->local->id);
    bool is_departing =
        marks.is_drained || marks.is_leaving ||
        (request->kind != CLUSTER_CHANGE_NONE && request->node == changes->local->id);
    return kind == CLUSTER_REMOVE || kind == CLUSTER_DRAIN || (kind == CLUSTER_ADD && is_departing);
}

static bool is_new_request(const struct changes *changes, uint64_t from,
                           const struct change_message *message) {
    return message->number != changes->recent_request_numbers[0] &&
           message->number != changes->recent_request_numbers[1] &&
           !is_implied_by_replace(changes, message) && message->node != from &&
           message->node != 0 &&
           (message->node != changes->local->id || applies_to_self(changes, message->kind));
}

void changes_receive(struct changes *changes, uint64_t from, struct slice header) {
    struct change_request *request = &changes->request;
    struct reader reader = reader_make(header);
    struct change_message message = {.node = reader_u64(&reader)};
    message.number = reader_u64(&reader);
    message.kind = reader_u8(&reader);
    message.incarnation = reader_u64(&reader);
    message.membership = reader_u64(&reader);
    message.is_removed = reader_u8(&reader);
    if (!reader_done(&reader) || message.kind < CLUSTER_ADD || message.kind > CLUSTER_DRAIN ||
        message.is_removed > 1 || !changes->local->is_started) {
        return;
    }
    if (message.kind == DISMISSAL) {
        request->dismissed_until_ms = clock_monotonic_ms() + DISMISS_MS;
    } else if (message.is_removed) {
        if (remembers_directory(changes, message.node, message.incarnation) &&
            forget_directory(changes, message.node, message.incarnation) &&
            change_is_removing_old_dir(request, message.node)) {
            begin_readding(changes);
        }
    } else if (is_about_leaders(message.kind) || is_new_request(changes, from, &message)) {
        begin(changes, &message);
    }
}
