#include "node/sessions/observe/taps.h"

#include <inttypes.h>

#include "base/mem.h"
#include "node/history/slow_log.h"
#include "node/sessions/observe/sent_command.h"
#include "protocol/slot.h"

enum {
    LEASE_MS = 30000,
    /* A tap may always hold its share, and more while all taps together hold little. */
    TAP_SHARE_BYTES = 128 << 10,
    TAP_BYTES_MAX = 2 << 20,
    SHARED_BYTES = 16 << 20,
    SHOWN_WORDS = 32,
    SHOWN_WORD_BYTES = 256
};

static_assert(2 * (uint64_t)TAP_BYTES_MAX <= LIMIT_CHANNELS_BYTES,
              "a tap's lines fit in one answer to a query");

struct tap {
    struct hash_node node; /* The hash is the project's slot. */
    uint64_t id;
    uint64_t expires_ms;
    bool is_for_token;
    bool has_overflowed;
    struct buffer project;
    struct buffer lines;
};

struct taps {
    struct hash_table by_slot;
    size_t bytes;
    uint64_t wall_ms; /* never decreases, because monitors sort by it */
};

static void clear_lines(struct taps *taps, struct tap *tap) {
    taps->bytes -= tap->lines.size;
    buffer_free(&tap->lines);
}

/* ---- recording ---- */

/* Services work for many projects, so only their use of this project's data is shown. */
static bool is_shown(const struct session *session, const struct verb *verb) {
    enum session_role role = session->access.role;
    if (verb == NULL || (verb->flags & (VERB_ADMIN | VERB_SERVICE)) != 0 ||
        sent_command_is_setup(session, verb) || !session_access_has_project(&session->access)) {
        return false;
    }
    return role == ROLE_TOKEN || role == ROLE_OPEN ||
           (verb->flags & (VERB_WRITE | VERB_READONLY | VERB_CONTROL)) != 0;
}

static void put_quoted(struct buffer *out, struct slice word) {
    static const char special[] = "\\\"\n\r\t\a\b", letters[] = "\\\"nrtab";
    static const char digits[] = "0123456789abcdef";
    buffer_put_text(out, " \"");
    for (size_t i = 0; i < word.size; i++) {
        uint8_t c = word.data[i];
        if (c >= ' ' && c <= '~' && c != '\\' && c != '"') {
            buffer_put_u8(out, c);
            continue;
        }
        const char *found = memchr(special, c, sizeof special - 1);
        if (found != NULL) {
            buffer_append(out, (char[]){'\\', letters[found - special]}, 2);
        } else {
            buffer_append(out, (char[]){'\\', 'x', digits[c >> 4], digits[c & 15]}, 4);
        }
    }
    buffer_put_u8(out, '"');
}

static void put_words(const struct session *session, struct sent_command sent, struct buffer *out) {
    const struct display display = {
        SHOWN_WORDS, SHOWN_WORD_BYTES,
        display_credentials(session->host, session->access.role == ROLE_TOKEN)};
    struct buffer words = {0};
    uint32_t n = sent_command_show(sent, &display, &words);
    for (struct reader reader = reader_make(buffer_slice(&words)); n > 0; n--) {
        put_quoted(out, reader_bytes(&reader));
    }
    buffer_put_text(out, "\r\n");
    buffer_free(&words);
}

static void add_line(struct taps *taps, struct tap *tap, const struct session *session,
                     struct slice words) {
    /* As in CLIENT LIST, a tenant does not learn the addresses of services. */
    bool hides_peer = tap->is_for_token && session->access.role != ROLE_TOKEN;
    struct buffer *out = &tap->lines;
    size_t before = out->size;
    buffer_put_u64(out, taps->wall_ms);
    buffer_put_u64(out, session_access_token(&session->access));
    buffer_put_u32(out, 0);
    size_t start = out->size;
    buffer_printf(out, "+%" PRIu64 ".%03u000 [%u %s]", taps->wall_ms / 1000,
                  (unsigned)(taps->wall_ms % 1000), session->access.database,
                  hides_peer ? HIDDEN_CLIENT_ADDRESS : session->peer);
    buffer_append_slice(out, words);
    bytes_put_u32(out->data + start - sizeof(uint32_t), (uint32_t)(out->size - start));
    taps->bytes += out->size - before;
    if (out->size > (taps->bytes > SHARED_BYTES ? TAP_SHARE_BYTES : TAP_BYTES_MAX)) {
        clear_lines(taps, tap);
        tap->has_overflowed = true;
    }
}

void taps_record(const struct session *session) {
    const struct session_port *port = &session->host->port;
    struct taps *taps = session->host->taps;
    struct buffer words = {0};
    HASH_EACH_MATCH(struct tap, tap, &taps->by_slot, node, session->access.slot) {
        if (tap->has_overflowed ||
            !slice_equal(buffer_slice(&tap->project), session_project(session))) {
            continue;
        }
        if (words.size == 0) {
            const struct sent_command sent = sent_command_of(session);
            if (!is_shown(session, sent.verb)) {
                return;
            }
            uint64_t wall_ms = port->wall_ms(port->data);
            taps->wall_ms = wall_ms > taps->wall_ms ? wall_ms : taps->wall_ms;
            put_words(session, sent, &words);
        }
        add_line(taps, tap, session, buffer_slice(&words));
    }
    buffer_free(&words);
}

/* ---- opening, collecting and closing ---- */

/* Returns NULL at a limit. */
static struct tap *find_or_add(struct taps *taps, struct slice project, uint64_t id) {
    uint64_t slot = slot_of(project);
    unsigned of_project = 0;
    HASH_EACH_MATCH(struct tap, other, &taps->by_slot, node, slot) {
        if (slice_equal(buffer_slice(&other->project), project)) {
            if (other->id == id) {
                return other;
            }
            of_project++;
        }
    }
    if (of_project == TAPS_PER_PROJECT || taps->by_slot.count == TAPS_MAX) {
        return NULL;
    }
    struct tap *tap = mem_zalloc(1, sizeof *tap);
    tap->id = id;
    buffer_append_slice(&tap->project, project);
    hash_table_insert(&taps->by_slot, &tap->node, slot);
    return tap;
}

static void close_tap(struct taps *taps, struct tap *tap) {
    hash_table_remove(&taps->by_slot, &tap->node);
    clear_lines(taps, tap);
    buffer_free(&tap->project);
    mem_free(tap);
}

void taps_answer(struct session_host *host, const struct channel_query *query, struct buffer *out) {
    struct reader args = reader_make(query->args);
    struct reader request = reader_make(reader_bytes(&args));
    uint64_t id = reader_u64(&request);
    uint8_t action = reader_u8(&request);
    bool is_for_token = reader_u8(&request) != 0;
    if (host->taps == NULL) {
        host->taps = mem_zalloc(1, sizeof *host->taps);
    }
    struct tap *tap = request.failed ? NULL : find_or_add(host->taps, query->project, id);
    if (tap == NULL) {
        buffer_put_u8(out, TAP_REFUSED);
        return;
    }
    tap->is_for_token = is_for_token;
    tap->expires_ms = session_host_now_ms(host) + LEASE_MS;
    tap->has_overflowed = tap->has_overflowed && action == TAP_COLLECT;
    buffer_put_u8(out, tap->has_overflowed ? TAP_OVERFLOWED : TAP_OK);
    if (action == TAP_COLLECT) {
        buffer_append_slice(out, buffer_slice(&tap->lines));
    }
    clear_lines(host->taps, tap);
    if (action == TAP_CLOSE) {
        close_tap(host->taps, tap);
    }
}

void taps_expire(struct session_host *host, uint64_t now_ms) {
    struct taps *taps = host->taps;
    if (taps == NULL) {
        return;
    }
    HASH_EACH(struct tap, tap, &taps->by_slot, node) {
        if (now_ms >= tap->expires_ms) {
            close_tap(taps, tap);
        }
    }
    if (taps->by_slot.count == 0) {
        hash_table_free(&taps->by_slot);
        mem_free(taps);
        host->taps = NULL;
    }
}
