#include "node/cluster/state/registry.h"

#include <stdio.h>

#include "os/clock.h"
#include "protocol/health/node_info.h"
#include "raft/core/messages.h"

struct registry {
    const struct local_node *local;
    struct shards *shards;
    struct peers *peers;
    struct known_peers directories;
    bool wants_report;
    struct peer_record unknown;
    unsigned n_records;
    struct peer_record records[LIMIT_NODES + 1]; /* so one of them is always unconfigured */
};

struct registry *registry_new(const struct local_node *local, struct shards *shards) {
    struct registry *registry = mem_zalloc(1, sizeof *registry);
    registry->local = local;
    registry->shards = shards;
    registry->unknown.heard_ms = local->started_ms;
    return registry;
}

enum error_code registry_load(struct registry *registry, struct error *error) {
    return known_peers_load(registry->local->config->data_dir, &registry->local->identity,
                            &registry->directories, error);
}

void registry_free(struct registry *registry) {
    for (unsigned i = 0; i < registry->n_records; i++) {
        peer_record_set_report(&registry->records[i], (struct slice){0});
    }
    known_peers_free(&registry->directories);
    mem_free(registry);
}

const struct peer_record *registry_get(const struct registry *registry, uint64_t node) {
    for (unsigned i = 0; i < registry->n_records; i++) {
        if (registry->records[i].id == node) {
            return &registry->records[i];
        }
    }
    return &registry->unknown;
}

static bool is_configured(const struct registry *registry, uint64_t node) {
    return config_find_node(registry->local->config, (uint32_t)node) != NULL;
}

struct peer_record *registry_get_or_create(struct registry *registry, uint64_t node) {
    const struct peer_record *found = registry_get(registry, node);
    if (found != &registry->unknown) {
        return &registry->records[found - registry->records];
    }
    unsigned i = registry->n_records <= LIMIT_NODES ? registry->n_records++ : 0;
    while (i < LIMIT_NODES && is_configured(registry, registry->records[i].id)) {
        i++;
    }
    peer_record_set_report(&registry->records[i], (struct slice){0});
    registry->records[i] = registry->unknown;
    registry->records[i].id = node;
    return &registry->records[i];
}

void peer_record_set_report(struct peer_record *peer, struct slice report) {
    if (peer->parsed != NULL) {
        node_info_free(peer->parsed);
        mem_free(peer->parsed);
        peer->parsed = NULL;
    }
    if (report.size > 0) {
        buffer_assign(&peer->report, report);
    } else {
        buffer_free(&peer->report);
    }
}

/* Reports are parsed on demand, because a healthy node has no use for them here. */
static bool is_recently_heard(const struct registry *registry, uint64_t node) {
    enum { REPORT_MAX_AGE_MS = 5000 };
    return clock_monotonic_ms() <= registry_get(registry, node)->heard_ms + REPORT_MAX_AGE_MS &&
           registry_is_connected(registry, node);
}

bool registry_awaits_report(const struct registry *registry, uint64_t node) {
    return registry_get(registry, node)->report.size == 0 && is_recently_heard(registry, node);
}

const struct node_info *registry_report(struct registry *registry, uint64_t node) {
    if (registry_get(registry, node)->report.size == 0 || !is_recently_heard(registry, node)) {
        return NULL;
    }
    struct peer_record *peer = registry_get_or_create(registry, node);
    if (peer->parsed == NULL) {
        peer->parsed = mem_zalloc(1, sizeof *peer->parsed);
        node_info_parse(peer->parsed, buffer_slice(&peer->report));
    }
    return peer->parsed;
}

void registry_reload(struct registry *registry) {
    struct peer_address addresses[LIMIT_NODES];
    peers_set_nodes(registry->peers, addresses,
                    registry_addresses(registry->local->config, addresses));
    for (unsigned i = 0; i < registry->n_records; i++) {
        struct peer_record *record = &registry->records[i];
        record->was_connected = peers_is_up(registry->peers, record->id);
        if (!is_configured(registry, record->id)) {
            record->has_handshake = false;
            record->handshake = registry->unknown.handshake;
        }
    }
}

bool peer_refusal_is_current(const struct peer_refusal *refusal, uint64_t now_ms) {
    enum { REFUSAL_MAX_AGE_MS = 5000 }; /* a refused peer reconnects every second */
    return refusal->reason[0] != '\0' && now_ms < refusal->at_ms + REFUSAL_MAX_AGE_MS;
}

void peer_refusal_set(struct peer_refusal *refusal, const char *reason) {
    refusal->at_ms = clock_monotonic_ms();
    snprintf(refusal->reason, sizeof refusal->reason, "%s", reason);
}

/* --- connections ------------------------------------------------------------------------------ */

void registry_attach(struct registry *registry, struct peers *peers) {
    registry->peers = peers;
}

struct peers *registry_peers(const struct registry *registry) {
    return registry->peers;
}

unsigned registry_addresses(const struct config *config, struct peer_address *addresses) {
    unsigned n = 0;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        const struct config_node *node = &config->nodes[i];
        if (node->id != config->node_id) {
            struct peer_address *to = &addresses[n++];
            *to = (struct peer_address){.id = node->id, .port = node->peer.port};
            snprintf(to->host, sizeof to->host, "%.*s", (int)sizeof to->host - 1, node->peer.host);
        }
    }
    return n;
}

bool registry_is_connected(const struct registry *registry, uint64_t node) {
    return peers_is_up(registry->peers, node);
}

void registry_send(const struct registry *registry, uint64_t to, uint8_t type,
                   struct buffer *header) {
    const struct peer_message message = {.type = type, .header = buffer_slice(header)};
    (void)peers_send(registry->peers, to, PEER_PRIORITY_NORMAL, &message);
    buffer_free(header);
}

void registry_broadcast(const struct registry *registry, unsigned level,
                        enum peer_priority priority, uint8_t type, struct slice header) {
    const struct config *config = registry->local->config;
    const struct peer_message message = {.type = type, .header = header};
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        if (id != config->node_id && registry_get(registry, id)->handshake.level >= level) {
            (void)peers_send(registry->peers, id, priority, &message);
        }
    }
}

void registry_request_report(struct registry *registry) {
    registry->wants_report = true;
}

bool registry_take_report_request(struct registry *registry) {
    bool was_requested = registry->wants_report;
    registry->wants_report = false;
    return was_requested;
}

/* --- members ---------------------------------------------------------------------------------- */

static struct group_server find_member(const struct group *group, uint64_t id) {
    struct group_server servers[LIMIT_NODES];
    for (unsigned i = 0, n = group_servers(group, servers); i < n; i++) {
        if (servers[i].id == id) {
            return servers[i];
        }
    }
    return (struct group_server){0};
}

enum presence member_presence(const struct group *group, uint64_t id) {
    const struct group_server member = find_member(group, id);
    return member.id == 0 ? ABSENT : member.voter ? VOTER : STANDBY;
}

struct marks member_marks(const struct group *group, uint64_t id) {
    return marks_read_member(find_member(group, id).address);
}

bool registry_is_reader(const struct registry *registry, uint64_t id) {
    const char *address = find_member(shards_group(registry->shards, 0), id).address;
    if (id == registry->local->id || address == NULL) {
        const struct config_node *node = config_find_node(registry->local->config, (uint32_t)id);
        return node != NULL && node->role == CONFIG_ROLE_READER;
    }
    return marks_read_member(address).is_reader;
}

struct known_peers *registry_directories(struct registry *registry) {
    return &registry->directories;
}

bool registry_recognizes(const struct registry *registry, unsigned shard, uint64_t node) {
    const struct peer_record *peer = registry_get(registry, node);
    uint64_t expected =
        marks_directory(find_member(shards_group(registry->shards, shard), node).address);
    bool is_known = expected != 0 || known_peers_get(&registry->directories, node, &expected);
    return !peer->has_handshake || !is_known || peer->handshake.incarnation == expected;
}

static bool is_from_leader(uint8_t type) {
    return type == PEER_MESSAGE_APPEND || type == PEER_MESSAGE_PROBE;
}

/* Entries from an unrecognized leader are accepted, because only they can bring the configuration
 * that records its new directory. Until then it gets no vote, and its replies do not count. */
bool registry_may_receive(const struct registry *registry, uint64_t from,
                          const struct peer_message *message) {
    return is_from_leader(message->type) || registry_recognizes(registry, message->group, from);
}

/* An unrecognized data directory gets no leader messages, or it would act as the old member. */
bool registry_may_send(const struct registry *registry, uint64_t to,
                       const struct peer_message *message) {
    bool leads = is_from_leader(message->type) || message->type == PEER_MESSAGE_TIMEOUT_NOW ||
                 message->type == PEER_MESSAGE_CONFLICT;
    return !leads || registry_recognizes(registry, message->group, to);
}
