/* Each node that is no reader tells all others what it wishes of placement, and of each shard that
 * it leads what a node without a replica cannot know. One that is late or lost costs time, no
 * safety.
 *
 *   LEADERS  u8 replicas, u64 free bytes, u32+ zone, then for each shard but 0:
 *            u16 shard, u64 term, u64 commit, u64 bytes, u64 operations, u8 changing,
 *            u8 members, and of each: u32 id, u8 votes */
#include <string.h>

#include "node/router/forward.h"
#include "node/server/cluster.h"
#include "node/server/places.h"

enum { RECENT_MS = 2000 /* and two election timeouts */, LOAD_MS = 300000 };

static_assert(LIMIT_NODES <= UINT8_MAX, "the number of members is a byte");

bool server_is_recent(const struct server *server, uint64_t heard_ms) {
    return heard_ms > 0 &&
           server_now(NULL) < heard_ms + RECENT_MS + 2 * server->config->election_ms;
}

const struct server_lead *server_lead_of(const struct server *server, unsigned shard) {
    const struct server_lead *lead = &server->places.leads[shard];
    return lead->leader != 0 && server_is_recent(server, lead->heard_ms) ? lead : NULL;
}

uint64_t server_leader_of(const struct server *server, unsigned shard) {
    if (!server_is_far(server, shard)) {
        return group_leader(server->groups[shard]);
    }
    const struct server_lead *lead = server_lead_of(server, shard);
    return lead != NULL && peers_is_up(server->peers, lead->leader) ? lead->leader : 0;
}

bool server_lead_has(const struct server_lead *lead, uint64_t id, bool as_voter) {
    for (unsigned i = 0; i < lead->n_members; i++) {
        if (lead->members[i].id == id) {
            return lead->members[i].votes || !as_voter;
        }
    }
    return false;
}

const struct server_wish *server_wish_of(const struct server *server, uint64_t node) {
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        if (server->places.wishes[i].node == node) {
            return &server->places.wishes[i];
        }
    }
    return NULL;
}

/* --- hearing ---------------------------------------------------------------------------------- */

/* In the place of the one that has been silent longest, when it has none. */
static void take_wish(struct server *server, const struct server_wish *wish) {
    struct server_wish *wishes = server->places.wishes;
    unsigned at = 0;
    for (unsigned i = 0; i < LIMIT_NODES && wishes[at].node != wish->node; i++) {
        at = wishes[i].node == wish->node || wishes[i].heard_ms < wishes[at].heard_ms ? i : at;
    }
    wishes[at] = *wish;
}

static bool read_wish(struct reader *reader, struct server_wish *wish) {
    wish->replicas = reader_u8(reader);
    wish->free_bytes = reader_u64(reader);
    struct slice zone = reader_bytes(reader);
    return !reader->failed && wish->replicas <= LIMIT_REPLICAS &&
           (zone.size == 0 || config_parse_name(zone, wish->zone));
}

static bool read_lead(struct reader *reader, struct server_lead *lead) {
    lead->term = reader_u64(reader);
    lead->commit = reader_u64(reader);
    lead->bytes = reader_u64(reader);
    lead->operations = reader_u64(reader);
    lead->is_changing = reader_u8(reader) != 0;
    lead->n_members = reader_u8(reader);
    for (unsigned i = 0; i < lead->n_members && i < LIMIT_NODES; i++) {
        lead->members[i].id = reader_u32(reader);
        lead->members[i].votes = reader_u8(reader) != 0;
    }
    return !reader->failed && lead->term > 0 && lead->commit > 0 && lead->n_members <= LIMIT_NODES;
}

static void take_lead(struct server_lead *known, struct server_lead *told) {
    if (told->term < known->term || (told->term == known->term && told->commit < known->commit)) {
        return;
    }
    uint64_t passed_ms = told->heard_ms - known->heard_ms;
    told->load = known->load;
    if (told->term == known->term && told->operations >= known->operations && passed_ms < LOAD_MS) {
        double more = (double)(told->operations - known->operations);
        told->load += (1000 * more - known->load * (double)passed_ms) / LOAD_MS;
    }
    *known = *told;
}

static bool take_leads(struct server *server, uint64_t from, struct slice bytes) {
    struct reader reader = reader_make(bytes);
    struct server_wish wish = {.node = from, .heard_ms = server_now(server)};
    struct shard_set told = {0};
    if (!read_wish(&reader, &wish)) {
        return false;
    }
    if (server_counts(server, 0, from)) {
        take_wish(server, &wish);
    }
    while (reader.rest.size > 0) {
        struct server_lead lead = {.leader = from, .heard_ms = wish.heard_ms};
        unsigned shard = reader_u16(&reader);
        if (!read_lead(&reader, &lead) || shard == 0 || shard >= LIMIT_SHARDS) {
            return false;
        }
        take_lead(&server->places.leads[shard], &lead);
        shard_set_add(&told, shard);
    }
    for (unsigned i = 1; i < server->n_shards; i++) {
        struct server_lead *lead = &server->places.leads[i];
        if (lead->leader == from) {
            if (!shard_set_has(&told, i)) {
                lead->leader = 0;
                lead->successor_until_ms = wish.heard_ms + 2 * server->config->election_ms;
            }
            server_locate(server, i);
        }
    }
    return true;
}

bool server_receive_leads(struct server *server, uint64_t from,
                          const struct peer_message *message) {
    return !server->started || take_leads(server, from, message->header);
}

/* --- telling ---------------------------------------------------------------------------------- */

/* With an entry of its own term applied it knows what became of all earlier writes. */
static bool is_to_be_told(const struct server *server, unsigned shard) {
    const struct shard *replica = &server->shards[shard];
    return server->places.is_placed && shard != 0 && shard_is_ready(replica) &&
           replica->applied_term == group_term(replica->group);
}

void server_note_lead(struct server *server, unsigned shard) {
    const struct shard *replica = &server->shards[shard];
    uint64_t told =
        is_to_be_told(server, shard) ? replica->applied_term + replica->state.config_index : 0;
    if (told != server->places.told[shard]) {
        server->places.told[shard] = told;
        server->places.has_news = true;
    }
}

static void put_lead(const struct server *server, unsigned shard, struct buffer *out) {
    const struct group *group = server->groups[shard];
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(group, servers);
    buffer_put_u16(out, (uint16_t)shard);
    buffer_put_u64(out, group_term(group));
    buffer_put_u64(out, group_commit(group));
    buffer_put_u64(out, server->shards[shard].room.file_bytes);
    buffer_put_u64(out, router_led(server->router, shard));
    buffer_put_u8(out, group_is_changing(group));
    buffer_put_u8(out, (uint8_t)n);
    for (unsigned i = 0; i < n; i++) {
        buffer_put_u32(out, (uint32_t)servers[i].id);
        buffer_put_u8(out, servers[i].voter);
    }
}

static void write_leads(const struct server *server, struct buffer *out) {
    const struct config *config = server->config;
    uint64_t reserve = 2 * config->min_free_disk;
    buffer_put_u8(out, (uint8_t)config->replicas);
    buffer_put_u64(out, server->disk.free > reserve ? server->disk.free - reserve : 0);
    buffer_put_bytes(out, slice_of(config->zone));
    for (unsigned i = 0; i < server->n_shards; i++) {
        if (is_to_be_told(server, i)) {
            put_lead(server, i, out);
        }
    }
}

void server_tell_leads(struct server *server) {
    const struct config *config = server->config;
    struct buffer header = {0};
    server->places.has_news = false;
    if (server->closing || config->role == CONFIG_ROLE_READER ||
        (!server->places.is_placed && config->replicas == 0)) {
        return;
    }
    write_leads(server, &header);
    struct peer_message message = {.type = PEER_MESSAGE_LEADERS, .header = buffer_slice(&header)};
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        if (id != config->node_id && server_level_known_to(server, id) >= MACHINE_LEVEL_3) {
            (void)peers_send(server->peers, id, PEER_PRIORITY_URGENT, &message);
        }
    }
    (void)take_leads(server, config->node_id, message.header);
    buffer_free(&header);
}
