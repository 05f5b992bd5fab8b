#include "node/telemetry/health.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "node/commands/admin/info.h"
#include "node/history/busy_keys.h"
#include "node/history/slow_log.h"
#include "node/metrics/readiness.h"
#include "node/process/recent.h"
#include "node/router/forward.h"
#include "node/sessions/state/session.h"
#include "os/clock.h"
#include "protocol/resp.h"

enum {
    REPORT_INTERVAL_MS = 1000,
    HOT_KEYS_INTERVAL_MS = 5000, /* between two lists of hot keys */
    MIN_REPORT_INTERVAL_MS =
        250, /* the minimum interval with many shards, whose leaders change by the hundred */
    MEMBERS_END_OFFSET_MAX =
        PEER_HEADER_MAX - 128 * 1024, /* leaves space for the rest of a report */
};

struct health {
    const struct local_node *local;
    struct registry *registry;
    struct session_host *sessions;
    struct recorder *recorder;
    uint64_t sent_ms; /* 0: a report was requested */
    uint64_t quiet_until_ms;
    uint64_t hot_keys_sent_ms;
    uint64_t rate_sampled_ms;
    struct rate_window rate_window;
};

struct health *health_new(const struct local_node *local, struct registry *registry,
                          struct session_host *sessions, struct recorder *recorder) {
    struct health *health = mem_zalloc(1, sizeof *health);
    health->local = local;
    health->registry = registry;
    health->sessions = sessions;
    health->recorder = recorder;
    return health;
}

__attribute__((format(printf, 2, 3))) static void put_line(struct buffer *out, const char *format,
                                                           ...) {
    char line[STATUS_REFUSAL_SIZE + 64];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    for (char *c = line; *c != '\0'; c++) {
        *c = (unsigned char)*c < ' ' ? ' ' : *c; /* text from a peer may contain anything */
    }
    buffer_append_slice(out, slice_of(line));
    buffer_append(out, "\r\n", 2);
}

static void put_readiness(const struct status *status, struct buffer *out) {
    struct buffer text = {0};
    bool ready = readiness_is_ready(status);
    put_line(out, "ready:%d", ready);
    if (!ready && readiness_can_serve(status)) {
        put_line(out, "outage:partial");
    }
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

static void put_refusals(const struct health *health, uint64_t now_ms, struct buffer *out) {
    for (unsigned i = 0; i < health->local->config->n_nodes; i++) {
        uint64_t id = health->local->config->nodes[i].id;
        const struct peer_record *peer = registry_get(health->registry, id);
        if (peer_refusal_is_current(&peer->refused, now_ms)) {
            put_line(out, "refuses:%" PRIu64 " %s", id, peer->refused.reason);
        }
        if (peer_refusal_is_current(&peer->refuses, now_ms)) {
            put_line(out, "refused_by:%" PRIu64 " %s", id, peer->refuses.reason);
        }
    }
}

/* INFO omits these lines, because tenants can read it. */
static void put_memory(const struct status *status, struct buffer *out) {
    for (enum memory_kind kind = 0; kind < MEMORY_KINDS; kind++) {
        buffer_printf(out, "memory_kind:%" PRIu64 " %s\r\n", status->memory_bytes[kind],
                      memory_kind_name(kind));
    }
    /* A project's name has no control characters. */
    for (unsigned i = 0; i < status->memory_holders.n; i++) {
        const struct memory_holder *holder = &status->memory_holders.list[i];
        buffer_printf(out, "memory_holder:%" PRIu64 " %.*s\r\n", holder->bytes,
                      (int)holder->name_size, (const char *)holder->name);
    }
}

/* The members of a shard and their lag, which only the leader knows. */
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

/* With many shards, a report has only the fields that the health evaluation needs. */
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
        if (shard->role == STATUS_LEADER || shard->leader == 0) {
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
    for (unsigned i = 0; i < status->n_shards && out->size < MEMBERS_END_OFFSET_MAX; i++) {
        if (status->shards[i].corruption != 0) {
            put_line(out, "shard%u:corrupt=%u", i, status->shards[i].corruption);
        }
        if (status->shards[i].suspect_index != 0 && status->shards[i].role != STATUS_NONE) {
            put_line(out, "shard%u:suspect=%" PRIu64, i, status->shards[i].suspect_index);
        }
        const struct bad_entry *bad = &status->shards[i].bad_entry;
        if (bad->cause != BAD_ENTRY_NONE) {
            buffer_printf(out, "bad_entry%u:%" PRIu64 " %u %s\r\n", i, bad->index, bad->operation,
                          status->shards[i].bad_project);
        }
        if (status->shards[i].role == STATUS_LEADER) {
            put_members(&status->shards[i], i, out);
        } else if (status->shards[i].successor != 0) {
            put_line(out, "shard%u:successor=%" PRIu64, i, status->shards[i].successor);
        }
    }
    /* The last known members of leaderless shards get the space that is left. */
    for (unsigned i = 0; i < status->n_shards && out->size < MEMBERS_END_OFFSET_MAX; i++) {
        if (status->shards[i].leader == 0 && status->shards[i].n_members > 0) {
            put_members(&status->shards[i], i, out);
        }
    }
}

/* A replica can be rebuilt between two reports, so the history needs times instead of states. */
static void put_corruption_times(const struct status *status, struct buffer *out) {
    uint64_t quarantined_ms = 0, rebuilt_ms = 0;
    for (unsigned i = 0; i < status->n_shards; i++) {
        const struct shard_stats *stats = &status->shards[i].stats;
        quarantined_ms =
            stats->quarantined_at_ms > quarantined_ms ? stats->quarantined_at_ms : quarantined_ms;
        rebuilt_ms = stats->rebuilt_at_ms > rebuilt_ms ? stats->rebuilt_at_ms : rebuilt_ms;
    }
    if (quarantined_ms > 0) {
        put_line(out, "quarantined_at_ms:%" PRIu64, quarantined_ms);
        put_line(out, "rebuilt_at_ms:%" PRIu64, rebuilt_ms);
    }
}

static bool is_wildcard_address(const char *host) {
    return strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
}

/* A loopback address works only if all nodes share a host. Remote browsers require TLS. */
void health_console_url(const struct config *config, char text[STATUS_CONSOLE_SIZE]) {
    const struct config_node *self = config_find_node(config, config->node_id);
    struct config_address address = config->http_listen;
    char place[CONFIG_HOST_SIZE + 8];
    bool is_local = config_is_loopback(&address);
    bool is_secured = config->auth == CONFIG_AUTH_REQUIRED && config->tls != CONFIG_TLS_OFF;
    text[0] = '\0';
    if (address.port == 0 || self == NULL ||
        (is_local ? !config_is_loopback(&self->client) : !is_secured)) {
        return;
    }
    if (is_wildcard_address(address.host)) {
        memcpy(address.host, self->client.host, sizeof address.host);
    }
    config_format_address(&address, place, sizeof place);
    snprintf(text, STATUS_CONSOLE_SIZE, "%s://%s", is_local ? "http" : "https", place);
}

void health_client_url(const struct config *config, char text[STATUS_CONSOLE_SIZE]) {
    struct config_address address = config->http_listen;
    struct buffer url = {0};
    health_console_url(config, text);
    if (config->http_public_url.origin[0] != '\0') {
        buffer_printf(&url, "%s%s", config->http_public_url.origin, config->http_public_url.path);
    } else if (text[0] == '\0' && address.port != 0) {
        char authority[CONFIG_HOST_SIZE + 8];
        if (is_wildcard_address(address.host)) {
            snprintf(address.host, sizeof address.host, "127.0.0.1");
        }
        config_format_address(&address, authority, sizeof authority);
        buffer_printf(&url, "http://%s", authority);
    } else {
        return;
    }
    slice_to_text(buffer_slice(&url), text, STATUS_CONSOLE_SIZE);
    buffer_free(&url);
}

void health_write_report(const struct health *health, const struct status *status,
                         struct slice sections, struct buffer *out) {
    static const char *const info_sections[] = {"Server", "Clients", "Memory", "Persistence",
                                                "Stats",  "Cluster", "Figures"};
    char console[STATUS_CONSOLE_SIZE];
    health_console_url(health->local->config, console);
    put_readiness(status, out);
    put_line(out, "order:%s", status->order);
    for (unsigned i = 0; i < status->n_nodes; i++) {
        if (status->nodes[i].is_draining) {
            put_line(out, "draining:node%" PRIu32, status->nodes[i].id);
        }
    }
    put_refusals(health, status->taken_ms, out);
    for (size_t i = 0; i < sizeof info_sections / sizeof info_sections[0]; i++) {
        info_write(out, status, info_sections[i]);
    }
    put_memory(status, out);
    put_shards(status, out);
    put_corruption_times(status, out);
    if (status->n_shards > 0 && status->shards[0].knows_time) {
        put_line(out, "wall_clock_ahead_s:%" PRId64, -(status->shards[0].clock_offset_ms / 1000));
    }
    put_line(out, "console:%s", console);
    buffer_append_slice(out, sections);
    rate_window_write(&health->rate_window, out);
    recent_log_write(out);
}

/* --- sending and receiving -------------------------------------------------------------------- */

bool health_is_due(struct health *health, uint64_t now_ms) {
    if (now_ms >= health->rate_sampled_ms + REPORT_INTERVAL_MS) {
        health->rate_sampled_ms = now_ms;
        rate_window_sample(&health->rate_window, health->sessions->requests, now_ms);
    }
    health->sent_ms = registry_take_report_request(health->registry) ? 0 : health->sent_ms;
    return now_ms >= health->sent_ms + REPORT_INTERVAL_MS && now_ms >= health->quiet_until_ms;
}

/* The margin covers the lengths, and the record with which the slow log passes its limit. */
static_assert(SLOW_LOG_RESETS_BYTES + SLOW_LOG_UPDATE_BYTES + BUSY_REPORT_BYTES_MAX <=
                  PEER_HEADER_MAX / 2,
              "a load report fits in a header");

/* PEER_MESSAGE_LOAD: u32+ new slow operations, u32+ hot keys (empty: unchanged). */
static void send_load(struct health *health, uint64_t now_ms) {
    struct buffer slow = {0}, busy = {0}, header = {0};
    bool with_indexes = session_host_has_level(health->sessions, MACHINE_LEVEL_6);
    slow_log_take_unsent(health->sessions->slow_log, with_indexes, &slow);
    if (now_ms >= health->hot_keys_sent_ms + HOT_KEYS_INTERVAL_MS) {
        health->hot_keys_sent_ms = now_ms;
        busy_keys_write_report(health->sessions->busy_keys, now_ms, with_indexes, &busy);
    }
    if (slow.size > 0 || busy.size > 0) {
        buffer_put_bytes(&header, buffer_slice(&slow));
        buffer_put_bytes(&header, buffer_slice(&busy));
        registry_broadcast(health->registry, 0, PEER_PRIORITY_NORMAL, PEER_MESSAGE_LOAD,
                           buffer_slice(&header));
    }
    buffer_free(&slow);
    buffer_free(&busy);
    buffer_free(&header);
}

bool health_receive_load(struct health *health, uint64_t from, const struct peer_message *message) {
    struct reader reader = reader_make(message->header);
    struct slice slow = reader_bytes(&reader);
    struct slice busy = reader_bytes(&reader);
    uint64_t now_ms = clock_monotonic_ms();
    return reader_done(&reader) &&
           slow_log_receive(health->sessions->slow_log, (uint32_t)from, slow) &&
           (busy.size == 0 ||
            busy_keys_receive_report(health->sessions->busy_keys, (uint32_t)from, now_ms, busy));
}

void health_send(struct health *health, struct slice report, unsigned n_shards, uint64_t now_ms) {
    health->quiet_until_ms = n_shards > LIMIT_FEW_SHARDS ? now_ms + MIN_REPORT_INTERVAL_MS : 0;
    health->sent_ms = now_ms;
    registry_broadcast(health->registry, 0, PEER_PRIORITY_NORMAL, PEER_MESSAGE_HEALTH, report);
    recorder_on_report(health->recorder, health->local->id, report);
    send_load(health, now_ms);
}

static void read_console(struct peer_record *peer) {
    static const char name[] = "\r\nconsole:";
    const struct buffer *report = &peer->report;
    const uint8_t *at = memmem(report->data, report->size, name, sizeof name - 1);
    size_t size = 0;
    if (at != NULL) {
        at += sizeof name - 1;
        const uint8_t *end = report->data + report->size;
        /* The URL becomes part of an HTTP header, so it must not contain separators. */
        while (at + size < end && at[size] > ' ' && at[size] < 0x7f && at[size] != ';' &&
               at[size] != ',') {
            size++;
        }
    }
    size = size < sizeof peer->console ? size : 0;
    memcpy(peer->console, size > 0 ? (const char *)at : "", size);
    peer->console[size] = '\0';
}

bool health_receive(struct health *health, uint64_t from, struct slice report) {
    if (report.size == 0 || report.size > PEER_HEADER_MAX) {
        return false;
    }
    struct peer_record *peer = registry_get_or_create(health->registry, from);
    peer_record_set_report(peer, report);
    peer->heard_ms = clock_monotonic_ms();
    if (!upgrade_timer_read(report, &peer->timer)) {
        peer->timer = (struct upgrade_timer){0};
    }
    read_console(peer);
    recorder_on_report(health->recorder, from, report);
    return true;
}

void health_write_all(const struct health *health, struct slice own, struct buffer *out,
                      int version) {
    const struct config *config = health->local->config;
    resp_write_map(out, 2, version);
    resp_write_number_field(out, "self", config->node_id);
    resp_write_array_field(out, "nodes", config->n_nodes);
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        const struct peer_record *peer = registry_get(health->registry, id);
        int64_t age_ms =
            peer->report.size > 0 ? (int64_t)(clock_monotonic_ms() - peer->heard_ms) : -1;
        resp_write_map(out, 3, version);
        resp_write_number_field(out, "id", id);
        resp_write_bulk(out, slice_of("age_ms"));
        resp_write_integer(out, id == config->node_id ? 0 : age_ms);
        resp_write_bulk(out, slice_of("report"));
        resp_write_bulk(out, id == config->node_id ? own : buffer_slice(&peer->report));
    }
}
