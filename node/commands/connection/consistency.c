/* Commands for a connection's read consistency. See docs/guarantees.md. */
#include <stdio.h>

#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/project_name.h"
#include "node/sessions/position.h"
#include "protocol/resp.h"

static void set_level(struct call *call, enum read_level level, uint64_t max_stale_ms) {
    call->session->consistency.level = level;
    call->session->consistency.max_stale_ms = max_stale_ms;
    call_ok(call);
}

/* Whether the shards may share an ancestor, possibly through a split that is still unknown here. */
static bool may_be_related(const struct slot_map *slots, unsigned shard, unsigned own) {
    return shard >= slot_map_shards(slots)
               ? shard < LIMIT_SHARDS
               : slot_map_initial_ancestor(slots, shard) == slot_map_initial_ancestor(slots, own);
}

/* A session token can only raise the index that reads must see. */
static bool apply_session_token(struct call *call, struct slice text) {
    struct session *session = call->session;
    struct error error;
    unsigned shard = 0;
    uint64_t index = 0;
    enum error_code code = position_read(text, session->host->limits.cluster,
                                         session->host->restored_id, &shard, &index, &error);
    if (code != ERROR_NONE) {
        call_error_as(call, ERROR_KIND_RESTRICTION, "BADTOKEN", "%s", error.message);
        return false;
    }
    unsigned own = session_shard(session);
    if (!may_be_related(session_slots(session), shard, own)) {
        call_error_as(call, ERROR_KIND_RESTRICTION, "BADTOKEN",
                      "this session token belongs to shard %u, but project '%s' is in shard %u",
                      shard, project_label(session_project(session)).text, own);
        return false;
    }
    session_note_seen(session, own, shard == own ? index : SESSION_SEEN_UNKNOWN, false);
    return true;
}

static void set_session(struct call *call) {
    if (call->argc > 3) {
        call_syntax_error(call);
    } else if (call->argc == 2 || apply_session_token(call, call->argv[2])) {
        set_level(call, READ_SESSION, 0);
    }
}

static void set_eventual(struct call *call) {
    struct slice text = {0};
    uint64_t max_stale_ms = 0;
    if (!args_single_option(call, 2, "MAXSTALE", &text)) {
        return;
    }
    /* The limit prevents an overflow when the value is added to a time. */
    if (call->argc > 2 && !number_parse_range(text, 1, INT32_MAX, &max_stale_ms)) {
        call_error(call, ERROR_GENERIC, "MAXSTALE must be from 1 to %d milliseconds", INT32_MAX);
        return;
    }
    set_level(call, READ_EVENTUAL, max_stale_ms);
}

/* The reply has the syntax that would set the level. */
static void reply_with_level(struct call *call) {
    const struct session *session = call->session;
    char text[64];
    switch (session->consistency.level) {
    case READ_LINEARIZABLE:
        snprintf(text, sizeof text, "LINEARIZABLE");
        break;
    case READ_SESSION:
        snprintf(text, sizeof text, "SESSION");
        break;
    case READ_EVENTUAL:
        if (session->consistency.max_stale_ms > 0) {
            snprintf(text, sizeof text, "EVENTUAL MAXSTALE %llu",
                     (unsigned long long)session->consistency.max_stale_ms);
        } else {
            snprintf(text, sizeof text, "EVENTUAL");
        }
        break;
    }
    resp_write_bulk(call_reply(call), slice_of(text));
}

void verb_consistency(struct call *call) {
    if (call->argc == 1) {
        reply_with_level(call);
    } else if (slice_equal_nocase(call->argv[1], "LINEARIZABLE") && call->argc == 2) {
        set_level(call, READ_LINEARIZABLE, 0);
    } else if (slice_equal_nocase(call->argv[1], "SESSION")) {
        set_session(call);
    } else if (slice_equal_nocase(call->argv[1], "EVENTUAL")) {
        set_eventual(call);
    } else {
        call_syntax_error(call);
    }
}

void verb_readonly(struct call *call) {
    call->session->quirks.has_sent_readonly = true;
    set_level(call, READ_EVENTUAL, 0);
}

void verb_readwrite(struct call *call) {
    call->session->quirks.has_sent_readonly = false;
    set_level(call, READ_LINEARIZABLE, 0);
}

void verb_token(struct call *call) {
    const struct session *session = call->session;
    char text[POSITION_SIZE + 1];
    unsigned shard = session_shard(session);
    position_write(text, session->host->limits.cluster, session->host->restored_id, shard,
                   session_seen_index(session, shard));
    resp_write_bulk(call_reply(call), slice_of(text));
}
