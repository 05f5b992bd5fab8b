/* Subscriptions to messages and to changes of keys; see docs/guarantees.md. */
#include <stdio.h>

#include "base/limits.h"
#include "base/mem.h"
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/commands/node_query.h"
#include "node/feed/topics.h"
#include "node/router/router.h"
#include "node/sessions/incarnation.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/limits.h"
#include "node/sessions/pubsub/drain.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/shared/level.h"
#include "protocol/resp.h"

#define STALE_FEED                                                                                 \
    "this node's change feed is not receiving updates from the shard's leader; try another node"

static const char *const subscribed[CHANNEL_KINDS] = {"subscribe", "psubscribe", "ssubscribe"};
static const char *const unsubscribed[CHANNEL_KINDS] = {"unsubscribe", "punsubscribe",
                                                        "sunsubscribe"};

/* As in Redis, replies count sharded channels separately from channels and patterns. */
static unsigned reply_count(const struct session *session, enum channel_kind kind) {
    return kind == CHANNEL_SHARDED ? subscriptions_count(session, kind)
                                   : subscriptions_count(session, CHANNEL_PLAIN) +
                                         subscriptions_count(session, CHANNEL_PATTERN);
}

/* A NULL name is written as nil. */
static void write_confirmation(struct session *session, struct buffer *out, const char *what,
                               const struct slice *name, uint64_t number) {
    resp_write_push(out, 3, session->version);
    resp_write_bulk(out, slice_of(what));
    if (name != NULL) {
        resp_write_bulk(out, *name);
    } else {
        resp_write_null(out, session->version);
    }
    resp_write_integer(out, (int64_t)number);
}

/* A pending change of subscriptions. The shard validates a project token first; see
 * subscriptions.h. */
struct feed_step {
    struct incarnation_check check;
    bool is_watch;
    enum channel_kind kind;
    bool from_now;
    bool names_evictions;
    uint64_t index; /* of FROM */
    bool needs_barrier;
    bool is_inconclusive; /* The check cannot ask for an incarnation that may exist. */
    struct access_check access;
    unsigned n;
    struct buffer names; /* n channels or patterns, or the prefix, each as u32+ */
    struct buffer reply;
};

static void release(struct call_step *base) {
    struct feed_step *step = (struct feed_step *)base;
    buffer_free(&step->names);
    buffer_free(&step->reply);
}

static struct feed_step *new_step(const struct feed_step *wanted) {
    struct feed_step *step = mem_alloc(sizeof *step);
    *step = *wanted;
    step->check.step.release = release;
    step->check.step.blocks = true;
    return step;
}

/* ---- replying ---- */

static bool write_reply(struct call_step *base, struct session *session,
                        const struct result *result, struct buffer *out) {
    (void)result;
    buffer_append_slice(out, buffer_slice(&((struct feed_step *)base)->reply));
    subscriptions_confirm(session);
    return true;
}

/* A PUBLISH that follows the reply must see the change on every node. Returns false if the reply
 * does not have to wait for that. */
static bool prepare_mirror_wait(const struct session *session, struct feed_step *step) {
    struct call_step *base = &step->check.step;
    const struct buffer *changes = session->host->channels.journal;
    if (changes == NULL || changes->size == 0 || step->is_watch) {
        return false;
    }
    base->done = write_reply;
    base->is_eventual = true;
    node_query_prepare(base, session, (struct slice){0});
    return true;
}

/* Ends a command whose step has not been submitted. */
static void finish_call(struct call *call, struct feed_step *step) {
    if (prepare_mirror_wait(call->session, step)) {
        call_submit_step(call, &step->check.step);
        return;
    }
    (void)write_reply(&step->check.step, call->session, NULL, call_reply(call));
    release(&step->check.step);
    mem_free(step);
}

/* ---- subscribing ---- */

static void subscribe(struct session *session, const struct feed_step *step, struct buffer *out) {
    struct reader reader = reader_make(buffer_slice(&step->names));
    for (unsigned i = 0; i < step->n; i++) {
        struct slice name = reader_bytes(&reader);
        if (!subscriptions_add(session, step->kind, name, &step->access)) {
            resp_write_error(
                out, "BUSY",
                "the change feed discarded events while the subscription was starting; try again");
            return;
        }
        write_confirmation(session, out, subscribed[step->kind], &name,
                           reply_count(session, step->kind));
    }
}

static void watch(struct session *session, const struct feed_step *step, struct buffer *out) {
    struct reader reader = reader_make(buffer_slice(&step->names));
    struct slice prefix = reader_bytes(&reader);
    uint64_t index = step->index;
    char text[160];
    switch (subscriptions_watch(session, prefix, step->from_now, &index, &step->access)) {
    case WATCH_STARTED:
        if (step->names_evictions) {
            subscriptions_name_evictions(session);
        }
        write_confirmation(session, out, "watchkeys", &prefix, index);
        break;
    case WATCH_OFF:
        resp_write_error(out, "ERR", "the change feed of this node is off (feed_history = 0)");
        break;
    case WATCH_GONE:
        snprintf(text, sizeof text,
                 "%llu is the oldest index to resume from on this node: the requested index is no "
                 "longer in the history; reload the keys",
                 (unsigned long long)index);
        resp_write_error(out, "GONE", text);
        break;
    }
}

/* A client that a stale feed has disconnected may return to the same node. It resubscribes only
 * once per connection, so an error reply would leave it without subscriptions. */
static bool drop_if_stale(struct session *session, const struct feed_step *step) {
    if (step->is_watch || !subscriptions_are_stale(session)) {
        return false;
    }
    subscriptions_drop_stale(session);
    return true;
}

/* A node that has not joined yet must refuse, or its subscribers would silently miss events. */
static void begin(struct session *session, const struct feed_step *step, struct buffer *out) {
    subscriptions_end_reservation(session);
    if (!subscriptions_are_served(session)) {
        if (!drop_if_stale(session, step)) {
            resp_write_error(out, "STALE", ROUTER_NOT_READABLE);
        }
    } else if (step->is_watch && subscriptions_are_stale(session)) {
        resp_write_error(out, "STALE", STALE_FEED);
    } else if (step->is_watch) {
        watch(session, step, out);
    } else {
        subscribe(session, step, out);
    }
}

static bool has_token(const struct session *session) {
    return session->access.role == ROLE_TOKEN;
}

/* Without authentication, all projects with a name have the same owner. */
static bool needs_incarnation(const struct session *session) {
    return session->access.role != ROLE_OPEN &&
           (incarnation_is_supported(session) || incarnation_support_is_unknown(session));
}

/* A node that replays its log does not know yet that the cluster supports incarnations. */
static bool waits_for_level(struct session *session) {
    return session->access.role != ROLE_OPEN &&
           level_wait_begin(session, command_rules[COMMAND_INCARNATION].level);
}

/* The check fails for an invalid token, and can wait for a remote feed. */
static void prepare_check(const struct session *session, struct feed_step *step) {
    uint64_t token = has_token(session) || step->check.step.needs_feed
                         ? session_access_token(&session->access)
                         : COMMAND_TOKEN_OPEN;
    step->check.step.is_local = step->check.step.needs_feed;
    step->access.since = has_token(session) || needs_incarnation(session)
                             ? subscriptions_feed_index(session)
                             : SUBSCRIPTIONS_NOW;
    incarnation_check_prepare(&step->check, session, token);
    step->is_inconclusive =
        !step->check.step.needs_feed && !step->check.is_supported && needs_incarnation(session);
}

static bool on_checked(struct call_step *base, struct session *session, const struct result *result,
                       struct buffer *out) {
    struct feed_step *step = (struct feed_step *)base;
    bool is_error = result->kind == RESULT_ERROR;
    bool has_failed = is_error || step->is_inconclusive;
    bool is_required = base->needs_feed || has_token(session) ||
                       (step->is_watch && !step->from_now && needs_incarnation(session));
    /* A missing barrier is not an error, because clients that resubscribe by themselves after a
     * reconnect do not retry. */
    if (is_error && (is_required || result->code == ERROR_NOPERM)) {
        subscriptions_end_reservation(session);
        return result->code != ERROR_NOAUTH && drop_if_stale(session, step);
    }
    if (step->is_inconclusive && is_required) {
        subscriptions_end_reservation(session);
        resp_write_error(out, "NOLEADER", LEVEL_UNKNOWN);
        return true;
    }
    /* The read at the leader follows once the feed is available. A split or a move can remove the
     * feed in the meantime. */
    base->again = base->needs_feed
                      ? (has_token(session) || step->needs_barrier || needs_incarnation(session)) &&
                            subscriptions_are_served(session)
                      : subscriptions_feed_is_remote(session);
    if (base->again) {
        base->needs_feed = !base->needs_feed;
        prepare_check(session, step);
        return false;
    }
    step->access.since = has_failed ? SUBSCRIPTIONS_NOW : step->access.since;
    step->access.incarnation =
        needs_incarnation(session) ? incarnation_check_result(&step->check, result) : 0;
    step->access.barrier = has_failed ? SUBSCRIPTIONS_NO_BARRIER : base->seen_index;
    begin(session, step, &step->reply);
    base->again = prepare_mirror_wait(session, step);
    return !base->again && write_reply(base, session, result, out);
}

static void submit_check(struct call *call, struct feed_step *step) {
    step->check.step.done = on_checked;
    step->check.step.needs_feed = subscriptions_feed_is_remote(call->session);
    prepare_check(call->session, step);
    call_submit_step(call, &step->check.step);
}

static bool may_be_suspended(const struct session *session) {
    const struct session_host *host = session->host;
    return host->meters != NULL &&
           host->port.limits_version(host->port.data, session_shard(session)) != 0;
}

/* Subscribes to the `n` names that start at argv[1]. */
static void check_and_begin(struct call *call, const struct feed_step *wanted, unsigned n) {
    struct feed_step *step = new_step(wanted);
    step->needs_barrier = !step->is_watch && subscriptions_need_barrier(call->session);
    step->n = n;
    for (unsigned i = 0; i < n; i++) {
        buffer_put_bytes(&step->names, call->argv[1 + i]);
    }
    bool is_served = subscriptions_are_served(call->session);
    bool needs_check = has_token(call->session) || subscriptions_feed_is_remote(call->session) ||
                       (is_served && (step->needs_barrier || needs_incarnation(call->session)));
    if (needs_check || (is_served && may_be_suspended(call->session))) {
        step->check.step.is_eventual = !needs_check;
        submit_check(call, step);
        return;
    }
    step->access.since = SUBSCRIPTIONS_NOW;
    begin(call->session, step, &step->reply);
    finish_call(call, step);
}

static bool check_names(struct call *call, enum channel_kind kind) {
    size_t limit = kind == CHANNEL_PATTERN ? LIMIT_PATTERN_SIZE : LIMIT_KEY_SIZE + FEED_PREFIX_MAX;
    for (unsigned i = 1; i < call->argc; i++) {
        if (call->argv[i].size > limit) {
            call_error(call, ERROR_TOOBIG, "%s of %zu bytes exceeds the limit of %zu bytes",
                       kind == CHANNEL_PATTERN ? "pattern" : "channel", call->argv[i].size, limit);
            return false;
        }
    }
    if (!subscriptions_reserve(call->session, kind, call->argv + 1, call->argc - 1)) {
        call_error(call, ERROR_TOOBIG,
                   "a connection may have at most %d subscriptions with names of %d bytes in "
                   "total; it has %u, and %u more were requested",
                   SUBSCRIPTIONS_MAX, SUBSCRIPTIONS_BYTES,
                   reply_count(call->session, CHANNEL_PLAIN) +
                       reply_count(call->session, CHANNEL_SHARDED),
                   call->argc - 1);
        return false;
    }
    if (!session_limits_may_subscribe(call)) {
        subscriptions_end_reservation(call->session);
        return false;
    }
    return true;
}

static void subscribe_to(struct call *call, enum channel_kind kind) {
    if (!waits_for_level(call->session) && check_names(call, kind)) {
        check_and_begin(call, &(struct feed_step){.kind = kind}, call->argc - 1);
    }
}

void verb_subscribe(struct call *call) {
    subscribe_to(call, CHANNEL_PLAIN);
}

void verb_psubscribe(struct call *call) {
    subscribe_to(call, CHANNEL_PATTERN);
}

void verb_ssubscribe(struct call *call) {
    subscribe_to(call, CHANNEL_SHARDED);
}

static bool parse_watch(struct call *call, struct feed_step *step) {
    enum { FROM = 1, EVICTED = 2 };
    unsigned flags = 0;
    struct slice text = slice_of("0");
    bool is_valid = args_options(call, 2, &flags,
                                 OPTIONS({"FROM", .flag = FROM, .excludes = FROM, .text = &text},
                                         {"EVICTED", .flag = EVICTED}));
    step->from_now = (flags & FROM) == 0;
    step->names_evictions = (flags & EVICTED) != 0;
    return is_valid && (number_parse_range(text, 0, INT64_MAX, &step->index) ||
                        REJECT(call, "FROM must be a non-negative log index"));
}

void verb_watchkeys(struct call *call) {
    struct feed_step wanted = {.is_watch = true};
    size_t size = call->argv[1].size;
    if (!parse_watch(call, &wanted) || waits_for_level(call->session)) {
        return;
    }
    if (size > LIMIT_KEY_SIZE) {
        call_error(call, ERROR_TOOBIG, "prefix of %zu bytes exceeds the limit of %d bytes", size,
                   LIMIT_KEY_SIZE);
    } else if (subscriptions_is_watching(call->session)) {
        call_error(call, ERROR_GENERIC,
                   "WATCHKEYS is already active on this connection; send UNWATCHKEYS first");
    } else if (subscriptions_are_stale(call->session)) {
        call_error(call, ERROR_STALE, STALE_FEED);
    } else if (session_limits_may_subscribe(call)) {
        /* The prefix is charged like a channel while the leader checks the token. The limits of a
         * connection do not apply to its watch. */
        (void)subscriptions_reserve(call->session, CHANNEL_PLAIN, call->argv + 1, 1);
        check_and_begin(call, &wanted, 1);
    }
}

/* ---- unsubscribing ---- */

static void unsubscribe_all(struct session *session, enum channel_kind kind, struct buffer *out) {
    const char *what = unsubscribed[kind];
    struct slice name;
    if (!subscriptions_pick_name(session, kind, &name)) {
        write_confirmation(session, out, what, NULL, reply_count(session, kind));
        return;
    }
    do {
        struct buffer copy = {0};
        buffer_append_slice(&copy, name);
        name = buffer_slice(&copy);
        subscriptions_remove(session, kind, name);
        write_confirmation(session, out, what, &name, reply_count(session, kind));
        buffer_free(&copy);
    } while (subscriptions_pick_name(session, kind, &name));
}

static void unsubscribe(struct call *call, enum channel_kind kind) {
    struct session *session = call->session;
    if (drain_begin(session, kind, call->argv + 1, call->argc - 1)) {
        return;
    }
    struct feed_step *step = new_step(&(struct feed_step){.kind = kind});
    if (call->argc == 1) {
        unsubscribe_all(session, kind, &step->reply);
    }
    for (unsigned i = 1; i < call->argc; i++) {
        subscriptions_remove(session, kind, call->argv[i]);
        write_confirmation(session, &step->reply, unsubscribed[kind], &call->argv[i],
                           reply_count(session, kind));
    }
    finish_call(call, step);
}

void verb_unsubscribe(struct call *call) {
    unsubscribe(call, CHANNEL_PLAIN);
}

void verb_punsubscribe(struct call *call) {
    unsubscribe(call, CHANNEL_PATTERN);
}

void verb_sunsubscribe(struct call *call) {
    unsubscribe(call, CHANNEL_SHARDED);
}

void verb_unwatchkeys(struct call *call) {
    struct session *session = call->session;
    struct buffer *out = call_reply(call);
    if (!subscriptions_is_watching(session)) {
        write_confirmation(session, out, "unwatchkeys", NULL, 0);
        return;
    }
    struct buffer prefix = {0};
    buffer_append_slice(&prefix, subscriptions_watched_prefix(session));
    struct slice name = buffer_slice(&prefix);
    write_confirmation(session, out, "unwatchkeys", &name, subscriptions_unwatch(session));
    buffer_free(&prefix);
}
