/* How the nodes are: each tells the others once a second, and when it begins or ceases to lead,
 * what it says of itself, whom it can talk to and whom it refuses, and keeps what it is told. So
 * whoever is asked answers for all, also for those that the asker cannot reach. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "node/commands/commands.h"
#include "node/process/recent.h"
#include "node/router/forward.h"
#include "node/server/backups.h"
#include "node/server/cluster.h"
#include "node/server/parts.h"
#include "node/server/state.h"
#include "node/sessions/readiness.h"
#include "protocol/resp.h"

enum {
    TELL_MS = 1000,
    NEWS_MS = 250, /* between two reports of many shards, whose leaders change by the hundred */
    REPORT_MAX = PEER_HEADER_MAX,
    MEMBERS_END = REPORT_MAX - 128 * 1024, /* no more are told behind this: the rest needs room */
    REFUSAL_LASTS_MS = 5000                /* links are dialed again every second */
};

/* --- reports ---------------------------------------------------------------------------------- */

__attribute__((format(printf, 2, 3))) static void put_line(struct buffer *out, const char *format,
                                                           ...) {
    char line[STATUS_REFUSAL_SIZE + 64];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    for (char *c = line; *c != '\0'; c++) {
        *c = (unsigned char)*c < ' ' ? ' ' : *c; /* a peer's words may be anything */
    }
    buffer_append_slice(out, slice_of(line));
    buffer_append(out, "\r\n", 2);
}

static void put_readiness(const struct status *status, struct buffer *out) {
    struct buffer text = {0};
    bool ready = readiness_is_ready(status);
    put_line(out, "ready:%d", ready);
    readiness_write_text(status, true, &text);
    for (size_t at = 0; at < text.size && !ready;) {
        const char *line = (const char *)text.data + at;
        const char *end = memchr(line, '\n', text.size - at);
        size_t size = end != NULL ? (size_t)(end - line) : text.size - at;
        put_line(out, "unready:%.*s", (int)size, line);
        at += size + 1;
    }
    buffer_free(&text);
}

static void put_refusals(const struct server *server, uint64_t now_ms, struct buffer *out) {
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        const struct server_acquaintance *peer = &server->health.acquaintances[i];
        if (peer->refused.reason[0] != '\0' && now_ms < peer->refused.at_ms + REFUSAL_LASTS_MS) {
            put_line(out, "refuses:%" PRIu64 " %s", peer->node, peer->refused.reason);
        }
        if (peer->refuses.reason[0] != '\0' && now_ms < peer->refuses.at_ms + REFUSAL_LASTS_MS) {
            put_line(out, "refused_by:%" PRIu64 " %s", peer->node, peer->refuses.reason);
        }
    }
}

/* Who belongs to a shard, and how many entries each lacks: its leader knows. */
static void put_members(const struct status_shard *shard, unsigned number, struct buffer *out) {
    buffer_printf(out, "members%u:changing=%d", number, shard->is_changing);
    for (unsigned i = 0; i < shard->n_members; i++) {
        const struct status_member *member = &shard->members[i];
        uint64_t behind = shard->commit > member->match ? shard->commit - member->match : 0;
        if (member->is_voter || member->is_reader || member->is_spare) {
            buffer_printf(out, ",%" PRIu32 "=%s%" PRIu64, member->id,
                          member->is_reader  ? "reader+"
                          : member->is_spare ? "copy+"
                                             : "",
                          behind);
        } else {
            buffer_printf(out, ",%" PRIu32 "=standby", member->id);
        }
    }
    buffer_printf(out, "\r\n");
}

/* Of many shards, what the judge of health goes by: most from the leader, little from the other
 * replicas, and nothing from who has none. */
static void put_many_shards(const struct status *status, struct buffer *out) {
    for (unsigned i = 0; i < status->n_shards; i++) {
        const struct status_shard *shard = &status->shards[i];
        if (shard->role == STATUS_NONE) {
            continue;
        }
        buffer_printf(out,
                      "shard%u:role=%s,leader=%" PRIu64 ",term=%" PRIu64 ",commit=%" PRIu64
                      ",applied=%" PRIu64,
                      i, status_role_name(shard->role), shard->leader, shard->term, shard->commit,
                      shard->state.applied_index);
        if (shard->role == STATUS_LEADER) {
            buffer_printf(out, ",voters=%u,clock=%" PRIu64 ",keys=%" PRIu64 ",bytes=%" PRIu64,
                          shard->voters, shard->state.clock_ms, shard->state.keys,
                          shard->state.used_bytes);
        }
        buffer_append(out, "\r\n", 2);
    }
}

static void put_shards(const struct status *status, struct buffer *out) {
    if (status_has_many_shards(status)) {
        put_many_shards(status, out);
    } else {
        info_write(out, status, "Shards");
    }
    for (unsigned i = 0; i < status->n_shards && out->size < MEMBERS_END; i++) {
        if (status->shards[i].role == STATUS_LEADER) {
            put_members(&status->shards[i], i, out);
        } else if (status->shards[i].successor != 0) {
            put_line(out, "shard%u:successor=%" PRIu64, i, status->shards[i].successor);
        }
    }
}

/* What is no figure of the table. */
static void put_words(const struct server *server, struct buffer *out) {
    char console[STATUS_CONSOLE_SIZE];
    server_write_console(server, server->config->node_id, console);
    put_line(out, "console:%s", console);
    level_word_write(&server->level.word, out);
    server_write_founding(server, out);
    server_write_backup_plan(server, out);
    server_write_backup_troubles(server, out);
    server_write_archive_ranges(server, out);
    http_write_sign_outs(server->http, out);
    pace_write(&server->health.pace, out);
    recent_write(out);
}

static void write_report(struct server *server, uint64_t now_ms, struct buffer *out) {
    static const char *const sections[] = {"Server", "Clients", "Memory", "Persistence",
                                           "Stats",  "Cluster", "Figures"};
    const struct status *status = server_status(server);
    put_readiness(status, out);
    put_line(out, "order:%s", status->order);
    put_refusals(server, now_ms, out);
    for (size_t i = 0; i < sizeof sections / sizeof sections[0]; i++) {
        info_write(out, status, sections[i]);
    }
    put_shards(status, out);
    put_words(server, out);
}

/* --- acquaintances ---------------------------------------------------------------------------- */

static struct server_acquaintance *find(struct server *server, uint64_t node) {
    struct server_acquaintance *free_one = NULL;
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        struct server_acquaintance *peer = &server->health.acquaintances[i];
        if (peer->node == node) {
            return peer;
        }
        if (config_find_node(server->config, (uint32_t)peer->node) == NULL) {
            free_one = peer;
        }
    }
    if (free_one != NULL) {
        buffer_free(&free_one->report);
        *free_one = (struct server_acquaintance){.node = node};
    }
    return free_one;
}

static void note(struct server *server, struct server_refusal *refusal, const char *reason) {
    refusal->at_ms = server_now(server);
    snprintf(refusal->reason, sizeof refusal->reason, "%s", reason);
}

void server_note_refused(struct server *server, uint64_t node, const char *reason) {
    struct server_acquaintance *peer = find(server, node);
    if (peer != NULL) {
        note(server, &peer->refused, reason);
    }
}

void server_note_refusal(struct server *server, uint64_t node, const char *reason) {
    struct server_acquaintance *peer = find(server, node);
    if (peer != NULL) {
        note(server, &peer->refuses, reason);
    }
}

void server_forget_report(struct server *server, uint64_t node) {
    struct server_acquaintance *peer = find(server, node);
    if (peer != NULL) {
        buffer_free(&peer->report);
    }
}

struct slice server_report_of(const struct server *server, uint64_t node) {
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        const struct server_acquaintance *peer = &server->health.acquaintances[i];
        if (peer->node == node) {
            return buffer_slice(&peer->report);
        }
    }
    return (struct slice){0};
}

uint64_t server_heard_ms(const struct server *server, uint64_t node) {
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        const struct server_acquaintance *peer = &server->health.acquaintances[i];
        if (peer->node == node && peer->heard_ms > 0) {
            return peer->heard_ms;
        }
    }
    return server->started_ms;
}

void server_free_reports(struct server *server) {
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        buffer_free(&server->health.acquaintances[i].report);
    }
}

static bool is_any(const char *host) {
    return strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
}

/* A node that serves HTTP on loopback is reached by others only where all are on one machine; one
 * that other hosts reach lets their browsers in over TLS alone. */
static void write_own_console(const struct config *config, char text[STATUS_CONSOLE_SIZE]) {
    const struct config_node *self = config_find_node(config, config->node_id);
    struct config_address address = config->http_listen;
    char place[CONFIG_HOST_SIZE + 8];
    bool is_local = config_is_loopback(&address);
    bool has_doors = config->auth == CONFIG_AUTH_REQUIRED && config->tls != CONFIG_TLS_OFF;
    text[0] = '\0';
    if (address.port == 0 || self == NULL ||
        (is_local ? !config_is_loopback(&self->client) : !has_doors)) {
        return;
    }
    if (is_any(address.host)) {
        memcpy(address.host, self->client.host, sizeof address.host);
    }
    config_format_address(&address, place, sizeof place);
    snprintf(text, STATUS_CONSOLE_SIZE, "%s://%s", is_local ? "http" : "https", place);
}

void server_write_console(const struct server *server, uint64_t node,
                          char text[STATUS_CONSOLE_SIZE]) {
    text[0] = '\0';
    if (node == server->config->node_id) {
        write_own_console(server->config, text);
        return;
    }
    for (unsigned i = 0; i < LIMIT_NODES; i++) {
        const struct server_acquaintance *peer = &server->health.acquaintances[i];
        if (peer->node == node) {
            memcpy(text, peer->console, STATUS_CONSOLE_SIZE);
        }
    }
}

/* --- telling and hearing ---------------------------------------------------------------------- */

void server_tell_health(struct server *server, uint64_t now_ms) {
    const struct config *config = server->config;
    struct buffer report = {0};
    if (now_ms >= server->health.paced_ms + TELL_MS) {
        server->health.paced_ms = now_ms;
        pace_note(&server->health.pace, &server->status.requests, now_ms);
    }
    if (http_has_sign_out(server->http)) {
        server->health.told_ms = 0;
    }
    if (now_ms < server->health.told_ms + TELL_MS || now_ms < server->health.calm_until_ms) {
        return;
    }
    server->health.calm_until_ms = server->n_shards > LIMIT_FEW_SHARDS ? now_ms + NEWS_MS : 0;
    server->health.told_ms = now_ms;
    write_report(server, now_ms, &report);
    struct peer_message message = {.type = PEER_MESSAGE_HEALTH, .header = buffer_slice(&report)};
    for (unsigned i = 0; i < config->n_nodes; i++) {
        if (config->nodes[i].id != config->node_id) {
            (void)peers_send(server->peers, config->nodes[i].id, PEER_PRIORITY_NORMAL, &message);
        }
    }
    server_note_history(server, buffer_slice(&report));
    server_tell_load(server, now_ms);
    buffer_free(&report);
}

static void take_console(struct server_acquaintance *peer) {
    static const char name[] = "\r\nconsole:";
    const struct buffer *report = &peer->report;
    const uint8_t *at = memmem(report->data, report->size, name, sizeof name - 1);
    size_t size = 0;
    if (at != NULL) {
        at += sizeof name - 1;
        const uint8_t *end = report->data + report->size;
        /* It becomes part of a header: nothing but an address may stand there. */
        while (at + size < end && at[size] > ' ' && at[size] < 0x7f && at[size] != ';' &&
               at[size] != ',') {
            size++;
        }
    }
    size = size < sizeof peer->console ? size : 0;
    memcpy(peer->console, size > 0 ? (const char *)at : "", size);
    peer->console[size] = '\0';
}

bool server_receive_health(struct server *server, uint64_t from,
                           const struct peer_message *message) {
    struct server_acquaintance *peer = find(server, from);
    if (message->header.size == 0 || message->header.size > REPORT_MAX) {
        return false;
    }
    if (peer != NULL) {
        peer->report.size = 0;
        buffer_append_slice(&peer->report, message->header);
        peer->heard_ms = server_now(server);
        take_console(peer);
        server_hear_history(server, from, message->header);
        http_hear_sign_outs(server->http, message->header);
        server_hear_level(server, message->header);
        server_hear_archive(server, message->header);
    }
    return true;
}

/* --- answering -------------------------------------------------------------------------------- */

static void write_node(struct buffer *out, int version, uint64_t id, int64_t age_ms,
                       struct slice report) {
    resp_write_map(out, 3, version);
    resp_write_number_field(out, "id", id);
    resp_write_bulk(out, slice_of("age_ms"));
    resp_write_integer(out, age_ms);
    resp_write_bulk(out, slice_of("report"));
    resp_write_bulk(out, report);
}

void server_write_health(void *data, struct buffer *out, int version) {
    struct server *server = data;
    const struct config *config = server->config;
    uint64_t now_ms = server_now(server);
    struct buffer own = {0};
    write_report(server, now_ms, &own);
    resp_write_map(out, 2, version);
    resp_write_number_field(out, "self", config->node_id);
    resp_write_bulk(out, slice_of("nodes"));
    resp_write_array(out, config->n_nodes);
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        const struct server_acquaintance *peer = id != config->node_id ? find(server, id) : NULL;
        if (id == config->node_id) {
            write_node(out, version, id, 0, buffer_slice(&own));
        } else if (peer == NULL || peer->report.size == 0) {
            write_node(out, version, id, -1, slice_of(""));
        } else {
            write_node(out, version, id, (int64_t)(now_ms - peer->heard_ms),
                       buffer_slice(&peer->report));
        }
    }
    buffer_free(&own);
}
