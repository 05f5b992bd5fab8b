/* CLUSTER LEVEL: what operators see of the feature level, and say of its next one. An order is good
 * for a minute at the node that took it, whose reports carry it to shard 0's leader. */
#include <inttypes.h>

#include "node/process/logging.h"
#include "node/process/release.h"
#include "node/server/cluster.h"
#include "node/server/state.h"
#include "protocol/reason.h"
#include "protocol/resp.h"

enum { ORDER_LASTS_MS = 60000 };

/* --- raising it ------------------------------------------------------------------------------- */

static enum error_code check_members(const struct server *server, uint64_t level,
                                     struct error *error) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(server->groups[0], servers);
    for (unsigned i = 0; i < n; i++) {
        uint64_t id = servers[i].id;
        unsigned known = server_level_known_to(server, id);
        if (!server_level_waits_for(server, id)) {
            continue;
        }
        if (known == 0) {
            return REFUSE(error, REASON_LEVEL_UNKNOWN, .node = id);
        }
        if (known < level) {
            return REFUSE(error, REASON_LEVEL_UNSUPPORTED, .node = id,
                          .name = server_seen(server, id)->release, .limit = known);
        }
    }
    return n > 0 ? ERROR_NONE : REFUSE(error, REASON_NOT_JOINED);
}

static enum error_code order(struct server *server, uint64_t level, struct error *error) {
    unsigned used = server_level(server);
    if (level > release_level()) {
        return REFUSE(error, REASON_LEVEL_UNSUPPORTED, .node = server->config->node_id,
                      .name = release_name(), .limit = release_level());
    }
    if (level < used) {
        return REFUSE(error, REASON_UPGRADE_FINALIZED, .level = used);
    }
    enum error_code code = level > used ? check_members(server, level, error) : ERROR_NONE;
    if (code != ERROR_NONE || level == used) {
        return code;
    }
    say_info("an operator's order to use a feature level", "level=%" PRIu64, level);
    server->level.word.ordered = (unsigned)level;
    server->level.ordered_until_ms = server_now(server) + ORDER_LASTS_MS;
    server->health.told_ms = 0;
    return ERROR_NONE;
}

/* --- showing it ------------------------------------------------------------------------------- */

/* -1: never. */
static void write_time(struct buffer *out, const char *name, int64_t ms) {
    resp_write_bulk(out, slice_of(name));
    resp_write_integer(out, ms);
}

static void write_member(const struct server *server, uint64_t id, struct buffer *out,
                         int version) {
    const struct server_peer *seen = server_seen(server, id);
    bool is_self = id == server->config->node_id;
    resp_write_map(out, 3, version);
    resp_write_number_field(out, "id", id);
    resp_write_number_field(out, "knows", server_level_known_to(server, id));
    resp_write_text_field(out, "release",
                          is_self        ? release_name()
                          : seen != NULL ? seen->release
                                         : "");
}

static void show(const struct server *server, struct buffer *out, int version) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(server->groups[0], servers);
    resp_write_map(out, 5, version);
    resp_write_number_field(out, "level", server_level(server));
    resp_write_number_field(out, "newest", release_level());
    write_time(out, "rises_in_ms", server_level_rises_ms(server));
    uint64_t after_ms = server->level.word.after_ms;
    write_time(out, "after_ms", after_ms == LEVEL_FOR_EVER ? -1 : (int64_t)after_ms);
    resp_write_bulk(out, slice_of("members"));
    resp_write_array(out, n);
    for (unsigned i = 0; i < n; i++) {
        write_member(server, servers[i].id, out, version);
    }
}

enum error_code server_order_level(void *data, const struct level_request *request,
                                   struct buffer *out, int version, struct error *error) {
    struct server *server = data;
    enum error_code code = ERROR_NONE;
    switch (request->kind) {
    case LEVEL_SHOW:
        show(server, out, version);
        return ERROR_NONE;
    case LEVEL_RAISE:
        code = order(server, request->level, error);
        break;
    case LEVEL_AFTER:
        code = server_set_level_after(server, request->after_ms, error);
        break;
    }
    if (code == ERROR_NONE) {
        resp_write_simple(out, "OK");
    }
    return code;
}
