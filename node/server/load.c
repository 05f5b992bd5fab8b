/* What clients are about, told to the other nodes: slow operations at once, and every few seconds
 * the keys that are asked most. So whoever is asked answers for all.
 *
 *   LOAD  u32+ of node/history/slow_log.h, u32+ of node/history/busy_keys.h, which may be empty: as
 *         it was */
#include "node/history/busy_keys.h"
#include "node/history/slow_log.h"
#include "node/machine/machine.h"
#include "node/router/forward.h"
#include "node/server/cluster.h"
#include "node/server/parts.h"
#include "node/server/state.h"

enum { BUSY_MS = 5000 };

static void tell_others(struct server *server, struct slice header) {
    const struct config *config = server->config;
    struct peer_message message = {.type = PEER_MESSAGE_LOAD, .header = header};
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        /* Older releases would call it malformed. */
        if (id != config->node_id && server_level_known_to(server, id) >= MACHINE_LEVEL_3) {
            (void)peers_send(server->peers, id, PEER_PRIORITY_NORMAL, &message);
        }
    }
}

void server_tell_load(struct server *server, uint64_t now_ms) {
    struct buffer slow = {0}, busy = {0}, header = {0};
    slow_log_take_news(server->sessions.slow_log, &slow);
    if (now_ms >= server->load_told_ms + BUSY_MS) {
        server->load_told_ms = now_ms;
        busy_keys_tell(server->sessions.busy_keys, now_ms, &busy);
    }
    if (slow.size > 0 || busy.size > 0) {
        buffer_put_bytes(&header, buffer_slice(&slow));
        buffer_put_bytes(&header, buffer_slice(&busy));
        tell_others(server, buffer_slice(&header));
    }
    buffer_free(&slow);
    buffer_free(&busy);
    buffer_free(&header);
}

bool server_receive_load(struct server *server, uint64_t from, const struct peer_message *message) {
    struct reader reader = reader_make(message->header);
    struct slice slow = reader_bytes(&reader);
    struct slice busy = reader_bytes(&reader);
    uint64_t now_ms = server_now(server);
    return reader_done(&reader) && slow_log_hear(server->sessions.slow_log, (uint32_t)from, slow) &&
           (busy.size == 0 ||
            busy_keys_hear(server->sessions.busy_keys, (uint32_t)from, now_ms, busy));
}
