#include "node/sessions/tracking/tracking.h"

#include "base/mem.h"
#include "node/sessions/call.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/tracking/freshness.h"
#include "node/sessions/tracking/invalidator.h"

/* With the tolerated purge delay and the time between ticks, this stays below the 5 s of a stale
 * feed. */
enum { UNCONFIRMED_MAX_MS = 3000, COLLECTED_PER_TICK = 4096 };

struct tracking {
    struct session *session;
    unsigned flags;
    struct invalidator invalidator;

    /* The login and database that the client's cache belongs to. */
    struct buffer project;
    enum session_role role;
    uint64_t token;
    uint8_t database;

    struct feed_reader reader;
    bool is_following;        /* A feed callback clears this, but cannot close the reader. */
    struct op *access_check;  /* in flight, or NULL */
    uint64_t delivered_index; /* a lower bound; see delivered_index() */

    struct freshness_probe *probe;
    struct freshness awaited;
    uint64_t fresh_ms; /* when the client's cache was last known to be current */

    /* The current command, or the open transaction. */
    struct footprint footprint;
    enum change_proof proof;
    bool keeps_caching_flag;
};

/* Returns the index after which events are yet to come, or 0 if none will. */
static uint64_t followed_index(const struct tracking *tracking) {
    if (!tracking->is_following) {
        return 0;
    }
    uint64_t index = feed_index(tracking->reader.feed, tracking->reader.shard);
    return index > tracking->delivered_index ? index : tracking->delivered_index;
}

static uint64_t delivered_index(const struct tracking *tracking) {
    return tracking->is_following && feed_reader_is_behind(&tracking->reader)
               ? tracking->delivered_index
               : followed_index(tracking);
}

static void flush_if_needed(struct tracking *tracking) {
    if (invalidator_is_needed(&tracking->invalidator)) {
        invalidator_flush(&tracking->invalidator);
    }
}

/* ---- the feed ---- */

static void stop_following(struct tracking *tracking) {
    if (tracking->is_following) {
        tracking->is_following = false;
        flush_if_needed(tracking);
    }
}

/* AUTH takes effect before its reply is written. */
static bool has_same_login(const struct tracking *tracking) {
    const struct session *session = tracking->session;
    return tracking->role == session->access.role && tracking->token == tracking_token(session) &&
           slice_equal(buffer_slice(&tracking->project), session_project(session));
}

static bool ends_access(const struct tracking *tracking, const struct machine_event *event) {
    return event->kind == MACHINE_EVENT_REVOKED &&
           (machine_event_is_suspension(event) || machine_event_is_deletion(event) ||
            bytes_get_u64(event->key.data) == tracking->token);
}

static bool on_event(void *data, const struct machine_event *event) {
    struct tracking *tracking = data;
    tracking->delivered_index = event->index - 1;
    if (tracking->session->closing || !has_same_login(tracking) || ends_access(tracking, event)) {
        stop_following(tracking);
    }
    if (!tracking->is_following) {
        return true;
    }
    if (event->kind == MACHINE_EVENT_CLEAR) {
        invalidator_clear(&tracking->invalidator);
        return true;
    }
    /* An event that is hidden from watches only repeats another one for subscribers. */
    return event->kind == MACHINE_EVENT_REVOKED || machine_event_is_message(event) ||
           (event->muted & MUTED_FOR_WATCHES) != 0 ||
           invalidator_on_event(&tracking->invalidator, event->key, event->index);
}

static void on_settled(void *data, uint64_t index) {
    (void)data;
    (void)index;
}

static void on_lost(void *data, enum feed_loss loss, uint64_t index) {
    (void)loss;
    (void)index;
    stop_following(data);
}

static bool has_budget(void *data) {
    const struct tracking *tracking = data;
    return subscriptions_have_budget(tracking->session);
}

static const struct feed_listener listener = {on_event, on_settled, on_lost, has_budget};

void tracking_follow(struct session *session, uint64_t index) {
    struct tracking *tracking = session->tracking;
    ASSERT(!tracking->is_following);
    feed_reader_close(&tracking->reader);
    tracking->delivered_index = index;
    tracking->awaited = (struct freshness){0};
    tracking->is_following =
        !subscriptions_feed_is_remote(session) &&
        feed_reader_open_from(session->host->port.feed, &tracking->reader, session_shard(session),
                              session_project(session), index);
    invalidator_follow_prefixes(&tracking->invalidator);
}

static bool may_catch_up(const struct tracking *tracking) {
    return feed_reader_is_behind(&tracking->reader) && !tracking->invalidator.awaits_reply &&
           invalidator_accepts_events(&tracking->invalidator);
}

bool tracking_is_due(const struct session *session) {
    return may_catch_up(session->tracking) || invalidator_is_due(&session->tracking->invalidator);
}

void tracking_run(struct session *session) {
    invalidator_resume(&session->tracking->invalidator);
    if (may_catch_up(session->tracking)) {
        feed_reader_catch_up(&session->tracking->reader);
    }
}

/* ---- access ---- */

/* A credential may select a project that does not exist yet. */
uint64_t tracking_token(const struct session *session) {
    return session->access.role == ROLE_TOKEN ? session->access.token : COMMAND_TOKEN_OPEN;
}

static void on_access_checked(struct op *op, struct result *result) {
    struct tracking *tracking = op->data;
    uint64_t index = op->run.seen_index;
    freshness_read_free(op);
    if (tracking == NULL) {
        return;
    }
    tracking->access_check = NULL;
    if (!has_same_login(tracking)) {
        return;
    }
    if (result->kind != RESULT_ERROR) {
        flush_if_needed(tracking);
        tracking_follow(tracking->session, index);
    } else if (result->code == ERROR_NOAUTH) {
        tracking->session->closing = true;
    }
    session_notify(tracking->session);
}

static void check_access(struct tracking *tracking) {
    const struct session *session = tracking->session;
    feed_reader_close(&tracking->reader);
    if (tracking->access_check != NULL || !session_access_has_project(&session->access)) {
        return;
    }
    struct op *op = freshness_read_new(session->host, session_project(session), tracking->token);
    op->needs_feed = true;
    op->done = on_access_checked;
    op->data = tracking;
    tracking->access_check = op;
    session->host->port.submit(session->host->port.data, op);
}

static void enter_project(struct tracking *tracking) {
    const struct session *session = tracking->session;
    buffer_assign(&tracking->project, session_project(session));
    tracking->role = session->access.role;
    tracking->token = tracking_token(session);
    tracking->database = session->access.database;
    tracking->probe = freshness_acquire(session->host, session_project(session));
    if (tracking->invalidator.redirect != NULL) {
        redirect_on_login(tracking->invalidator.redirect);
    }
}

static void leave_project(struct tracking *tracking) {
    feed_reader_close(&tracking->reader);
    freshness_release(tracking->probe);
    if (tracking->access_check != NULL) {
        tracking->access_check->data = NULL;
        tracking->access_check = NULL;
    }
}

/* Clients cache by key name alone, unless several connections share the cache through REDIRECT. The
 * new login is checked at the next tick, so that a pipeline of logins cannot pile up reads. */
static void follow_selection(struct tracking *tracking) {
    if (!has_same_login(tracking)) {
        stop_following(tracking);
        leave_project(tracking);
        enter_project(tracking);
    } else if (tracking->database != tracking->session->access.database &&
               tracking->invalidator.redirect == NULL) {
        tracking->database = tracking->session->access.database;
        flush_if_needed(tracking);
    }
}

/* ---- commands ---- */

static bool tracks_reads(unsigned flags) {
    return ((flags & TRACKING_OPTIN) != 0) == ((flags & TRACKING_CACHING) != 0);
}

/* A handler may take the arguments away from the parser, so the keys are copied first. */
void tracking_before_command(struct session *session) {
    struct tracking *tracking = session->tracking;
    const struct resp_command *command = &session->pending.command;
    follow_selection(tracking);
    tracking->proof = PROOF_NONE;
    tracking->keeps_caching_flag = false;
    if (command->too_many > 0 || command->oversized > 0 || session->transaction.is_broken) {
        return;
    }
    const struct sent_command sent = sent_command_of(session);
    if (sent.verb == NULL || !verb_accepts_argc(sent.verb, sent.argc)) {
        return;
    }
    tracking->keeps_caching_flag = slice_has_prefix(slice_of(sent.verb->name), "client|");
    footprint_add(&tracking->footprint, sent, tracks_reads(tracking->flags));
    if (session->transaction.is_open) {
        tracking->footprint.is_write |= session->transaction.writes;
    } else if ((tracking->flags & TRACKING_NOLOOP) != 0 && tracking->footprint.is_write &&
               sent.verb == session->pending.leaf_verb) {
        tracking->proof = change_proof_of(sent);
    }
}

static void on_reply(struct session *session, const struct result *result, uint64_t index) {
    struct tracking *tracking = session->tracking;
    follow_selection(tracking);
    invalidator_on_reply(&tracking->invalidator, result, index, delivered_index(tracking));
}

void tracking_after_command(struct session *session) {
    struct tracking *tracking = session->tracking;
    bool is_queued = session->transaction.is_open;
    follow_selection(tracking);
    if (session_observe_reply(session, on_reply)) {
        struct footprint none = {0};
        invalidator_on_request(&tracking->invalidator, is_queued ? &none : &tracking->footprint,
                               tracking->proof, followed_index(tracking));
    }
    if (!is_queued || session->transaction.is_broken) {
        footprint_free(&tracking->footprint);
    }
    if (!is_queued && !tracking->keeps_caching_flag) {
        tracking->flags &= ~(unsigned)TRACKING_CACHING;
    }
}

/* ---- freshness ---- */

static bool confirm_awaited(struct tracking *tracking) {
    if (delivered_index(tracking) < tracking->awaited.index) {
        return false;
    }
    if (tracking->awaited.at_ms > tracking->fresh_ms) {
        tracking->fresh_ms = tracking->awaited.at_ms;
    }
    return true;
}

static void check_freshness(struct tracking *tracking, uint64_t now_ms) {
    if (!invalidator_is_needed(&tracking->invalidator)) {
        tracking->fresh_ms = now_ms;
        return;
    }
    /* A busy feed may never reach the newest answer, so an older one is kept until it does. */
    if (tracking->is_following && confirm_awaited(tracking)) {
        tracking->awaited = freshness_poll(tracking->probe, now_ms);
        (void)confirm_awaited(tracking);
    }
    if (now_ms >= tracking->fresh_ms + UNCONFIRMED_MAX_MS) {
        invalidator_flush(&tracking->invalidator);
        tracking->fresh_ms = now_ms;
    }
}

static void tick_sessions(struct session_host *host, uint64_t now_ms) {
    LIST_EACH(struct session, session, &host->sessions, link) {
        struct tracking *tracking = session->tracking;
        if (tracking == NULL) {
            continue;
        }
        if (session->closing) {
            stop_following(tracking);
            continue;
        }
        follow_selection(tracking);
        check_freshness(tracking, now_ms);
        key_table_collect(&tracking->invalidator.keys, COLLECTED_PER_TICK);
        if (!tracking->is_following) {
            check_access(tracking);
        }
        if (tracking->invalidator.redirect != NULL) {
            redirect_tick(tracking->invalidator.redirect, now_ms);
        }
    }
}

void tracking_tick(struct session_host *host, uint64_t now_ms) {
    if (host->freshness_probes.n_names > 0) {
        tick_sessions(host, now_ms);
    }
    redirect_targets_tick(host, now_ms);
}

/* ---- options ---- */

unsigned tracking_flags(const struct session *session) {
    return session->tracking != NULL ? session->tracking->flags : 0;
}

void tracking_set_flags(struct session *session, unsigned flags) {
    if (session->tracking == NULL) {
        struct tracking *tracking = mem_zalloc(1, sizeof *tracking);
        tracking->session = session;
        tracking->reader = (struct feed_reader){.listener = &listener, .data = tracking};
        tracking->fresh_ms = session_host_now_ms(session->host);
        invalidator_init(&tracking->invalidator, session, &tracking->reader);
        enter_project(tracking);
        session->tracking = tracking;
    }
    session->tracking->flags = flags;
}

void tracking_set_redirect(struct session *session, struct redirect *redirect) {
    redirect_free(session->tracking->invalidator.redirect);
    session->tracking->invalidator.redirect = redirect;
}

int64_t tracking_target(const struct session *session) {
    if (session->tracking == NULL) {
        return -1;
    }
    const struct redirect *redirect = session->tracking->invalidator.redirect;
    return redirect != NULL ? (int64_t)redirect_target(redirect) : 0;
}

bool tracking_has_broken_redirect(const struct session *session) {
    return tracking_target(session) > 0 &&
           redirect_is_broken(session->tracking->invalidator.redirect);
}

void tracking_add_prefixes(struct session *session, struct slice prefixes) {
    for (struct reader names = reader_make(prefixes); names.rest.size > 0;) {
        invalidator_add_prefix(&session->tracking->invalidator, reader_bytes(&names));
    }
    invalidator_follow_prefixes(&session->tracking->invalidator);
}

const struct trie *tracking_prefixes(const struct session *session) {
    return &session->tracking->invalidator.prefixes;
}

void tracking_end(struct session *session) {
    struct tracking *tracking = session->tracking;
    if (tracking == NULL) {
        return;
    }
    invalidator_free(&tracking->invalidator);
    leave_project(tracking);
    footprint_free(&tracking->footprint);
    buffer_free(&tracking->project);
    mem_free(tracking);
    session->tracking = NULL;
}
