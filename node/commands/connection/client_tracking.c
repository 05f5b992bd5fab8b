/* CLIENT TRACKING and the commands that go with it. See docs/client-caching.md. */
#include "base/mem.h"
#include "node/commands/handlers.h"
#include "node/commands/node_query.h"
#include "node/feed/feed.h"
#include "node/sessions/incarnation.h"
#include "node/sessions/limits.h"
#include "node/sessions/tracking/redirect.h"
#include "node/sessions/tracking/tracking.h"
#include "protocol/resp.h"

/* Every prefix is compared with all others. */
enum { PREFIXES_MAX = 128, PREFIX_BYTES_MAX = 64 * 1024 };
enum { OPT_FLAGS = TRACKING_OPTIN | TRACKING_OPTOUT };

#define NO_SUCH_TARGET "The client ID you want redirect to does not exist"

struct tracking_options {
    unsigned flags;
    int64_t target;                      /* of REDIRECT, or 0 */
    struct slice prefixes[PREFIXES_MAX]; /* including those that the connection already has */
    unsigned n_prefixes;
    size_t prefix_bytes;
};

static bool add_prefix(struct call *call, struct tracking_options *options, struct slice prefix) {
    for (unsigned i = 0; i < options->n_prefixes; i++) {
        struct slice other = options->prefixes[i];
        size_t size = other.size < prefix.size ? other.size : prefix.size;
        if (slice_equal(slice_make(other.data, size), slice_make(prefix.data, size))) {
            return other.size == prefix.size ||
                   REJECT(call, "Prefix '%.*s' overlaps with the prefix '%.*s'",
                          EXCERPT(prefix, 64), EXCERPT(other, 64));
        }
    }
    options->prefix_bytes += prefix.size;
    if (options->n_prefixes == PREFIXES_MAX || options->prefix_bytes > PREFIX_BYTES_MAX) {
        call_error(call, ERROR_TOOBIG,
                   "a connection can track at most %d prefixes with a total size of %d bytes",
                   PREFIXES_MAX, PREFIX_BYTES_MAX);
        return false;
    }
    options->prefixes[options->n_prefixes++] = prefix;
    return true;
}

static const struct trie_node *first_prefix(const struct session *session) {
    return session->tracking != NULL ? trie_first(tracking_prefixes(session)) : NULL;
}

static bool parse_target(struct call *call, struct slice word, int64_t *target) {
    if (*target != 0) {
        return REJECT(call, "REDIRECT can be given only once");
    }
    return args_integer(call, word, INT64_MIN, target) &&
           (*target > 0 || REJECT(call, NO_SUCH_TARGET));
}

static bool parse_options(struct call *call, struct tracking_options *options) {
    static const unsigned flags[] = {TRACKING_BCAST, TRACKING_OPTIN, TRACKING_OPTOUT,
                                     TRACKING_NOLOOP};
    for (unsigned i = 3; i < call->argc; i++) {
        int found = ARGS_KEYWORD(call->argv[i], "BCAST", "OPTIN", "OPTOUT", "NOLOOP");
        if (found >= 0) {
            options->flags |= flags[found];
        } else if (slice_equal_nocase(call->argv[i], "REDIRECT") && i + 1 < call->argc) {
            if (!parse_target(call, call->argv[++i], &options->target)) {
                return false;
            }
        } else if (!args_require(call, slice_equal_nocase(call->argv[i], "PREFIX") &&
                                           i + 1 < call->argc) ||
                   !add_prefix(call, options, call->argv[++i])) {
            return false;
        }
    }
    return true;
}

static bool check_mode(struct call *call, const struct tracking_options *options) {
    unsigned flags = options->flags, current = tracking_flags(call->session);
    if ((flags & TRACKING_BCAST) == 0 && options->n_prefixes > 0) {
        return REJECT(call, "PREFIX requires BCAST");
    }
    if (__builtin_popcount(flags & (TRACKING_BCAST | OPT_FLAGS)) > 1) {
        return REJECT(call, "BCAST, OPTIN and OPTOUT exclude each other");
    }
    if (current != 0 && (((flags ^ current) & TRACKING_BCAST) != 0 ||
                         ((flags | current) & OPT_FLAGS) == OPT_FLAGS)) {
        return REJECT(call, "send CLIENT TRACKING OFF before you change the tracking mode");
    }
    return true;
}

static bool complete_prefixes(struct call *call, struct tracking_options *options) {
    for (const struct trie_node *node = first_prefix(call->session); node != NULL;
         node = trie_next(node)) {
        if (!add_prefix(call, options, node->name)) {
            return false;
        }
    }
    return options->n_prefixes > 0 || add_prefix(call, options, slice_of(""));
}

static bool check_support(struct call *call, const struct tracking_options *options) {
    if (call->session->is_http) {
        return REJECT(call, "CLIENT TRACKING is not available over HTTP");
    }
    if (call_resp_version(call) < 3 && options->target == 0) {
        return REJECT(call, "CLIENT TRACKING requires RESP3 or REDIRECT; send HELLO 3 first");
    }
    if (!feed_is_on(call->session->host->port.feed)) {
        return REJECT(call, "CLIENT TRACKING requires the change feed, which is off on this node "
                            "(feed_history = 0)");
    }
    return call_check_level(call, options->target != 0 ? channel_query_level(CHANNEL_QUERY_REDIRECT)
                                                       : command_rules[COMMAND_PURGE_DELAY].level);
}

struct start_step {
    struct incarnation_check check;
    unsigned flags;
    struct buffer prefixes;
    uint64_t target;
    struct redirect *redirect; /* while it is being opened */
    bool has_index;
    uint64_t index; /* at which the connection had access */
};

static void release_start(struct call_step *base) {
    struct start_step *step = (struct start_step *)base;
    buffer_free(&step->prefixes);
    redirect_free(step->redirect);
}

static void start(struct session *session, struct start_step *step, struct buffer *out) {
    bool is_new = session->tracking == NULL;
    tracking_set_flags(session, step->flags);
    tracking_set_redirect(session, step->redirect);
    step->redirect = NULL;
    tracking_add_prefixes(session, buffer_slice(&step->prefixes));
    if (is_new && step->has_index) {
        tracking_follow(session, step->index);
    }
    resp_write_simple(out, "OK");
}

static bool on_redirect_opened(struct call_step *base, struct session *session,
                               const struct result *result, struct buffer *out) {
    enum redirect_status status = redirect_status_of(result);
    if (status == REDIRECT_OK) {
        start(session, (struct start_step *)base, out);
    } else if (result->kind != RESULT_ERROR) {
        resp_write_error(out, "ERR",
                         status == REDIRECT_GONE ? NO_SUCH_TARGET
                                                 : NO_SUCH_TARGET ", or its node is unreachable");
    }
    return result->kind != RESULT_ERROR;
}

static void open_redirect(struct session *session, struct start_step *step, uint64_t incarnation) {
    struct buffer query = {0};
    step->redirect = redirect_new(session, step->target, &query);
    channel_query_set_incarnation(&query, incarnation);
    node_query_prepare(&step->check.step, session, buffer_slice(&query));
    step->check.step.done = on_redirect_opened;
    step->check.step.again = true;
    buffer_free(&query);
}

/* Libraries send this command while they connect, so an unreachable leader fails it only if the
 * target could belong to an earlier project with the same name. */
static bool on_access_checked(struct call_step *base, struct session *session,
                              const struct result *result, struct buffer *out) {
    struct start_step *step = (struct start_step *)base;
    bool needs_incarnation = step->target != 0 && session->access.role == ROLE_TOKEN;
    step->has_index = result->kind != RESULT_ERROR;
    step->index = base->seen_index;
    if (!step->has_index &&
        (needs_incarnation || result->code == ERROR_NOAUTH || result->code == ERROR_NOPERM)) {
        return false;
    }
    if (step->target != 0) {
        open_redirect(session, step,
                      needs_incarnation ? incarnation_check_result(&step->check, result) : 0);
        return false;
    }
    start(session, step, out);
    return true;
}

static void turn_on(struct call *call, const struct tracking_options *options) {
    struct session *session = call->session;
    struct buffer prefixes = {0};
    for (unsigned i = 0; i < options->n_prefixes; i++) {
        buffer_put_bytes(&prefixes, options->prefixes[i]);
    }
    if (session->tracking != NULL && options->target == 0) {
        tracking_set_flags(session, options->flags);
        tracking_set_redirect(session, NULL);
        tracking_add_prefixes(session, buffer_slice(&prefixes));
        buffer_free(&prefixes);
        call_ok(call);
        return;
    }
    struct start_step *step = mem_zalloc(1, sizeof *step);
    step->check.step = (struct call_step){
        .done = on_access_checked, .release = release_start, .blocks = true, .needs_feed = true};
    step->flags = options->flags;
    step->prefixes = prefixes;
    step->target = (uint64_t)options->target;
    incarnation_check_prepare(&step->check, session, tracking_token(session));
    call_submit_step(call, &step->check.step);
}

void verb_client_tracking(struct call *call) {
    struct tracking_options options = {.flags = TRACKING_ON};
    int state = ARGS_KEYWORD(call->argv[2], "OFF", "ON");
    if (!args_require(call, state >= 0) || !parse_options(call, &options)) {
        return;
    }
    if (state == 0) {
        tracking_end(call->session);
        call_ok(call);
    } else if (check_mode(call, &options) && check_support(call, &options) &&
               ((options.flags & TRACKING_BCAST) == 0 ||
                (complete_prefixes(call, &options) && session_limits_may_subscribe(call)))) {
        turn_on(call, &options);
    }
}

void verb_client_caching(struct call *call) {
    unsigned flags = tracking_flags(call->session);
    int answer = ARGS_KEYWORD(call->argv[2], "NO", "YES");
    if (!args_require(call, answer >= 0)) {
        return;
    }
    if ((flags & (answer == 1 ? TRACKING_OPTIN : TRACKING_OPTOUT)) == 0) {
        call_error(call, ERROR_GENERIC, "CLIENT CACHING %s requires CLIENT TRACKING ON %s",
                   answer == 1 ? "YES" : "NO", answer == 1 ? "OPTIN" : "OPTOUT");
        return;
    }
    tracking_set_flags(call->session, flags | TRACKING_CACHING);
    call_ok(call);
}

void verb_client_getredir(struct call *call) {
    resp_write_integer(call_reply(call), tracking_target(call->session));
}

static void write_flags(struct buffer *out, const struct session *session) {
    unsigned flags = tracking_flags(session);
    const char *caching = (flags & TRACKING_OPTIN) != 0 ? "caching-yes" : "caching-no";
    const char *const names[] = {
        flags != 0 ? "on" : "off", "bcast", "optin", "optout", caching, "noloop",
        "broken_redirect"};
    flags |= TRACKING_ON | (tracking_has_broken_redirect(session) ? TRACKING_NOLOOP << 1 : 0);
    resp_write_set(out, (size_t)__builtin_popcount(flags), session->version);
    for (unsigned bit = 0; bit < COUNT(names); bit++) {
        if ((flags >> bit & 1) != 0) {
            resp_write_bulk(out, slice_of(names[bit]));
        }
    }
}

void verb_client_trackinginfo(struct call *call) {
    const struct session *session = call->session;
    bool is_on = session->tracking != NULL;
    struct buffer *out = call_reply(call);
    resp_write_map(out, 3, call_resp_version(call));
    resp_write_bulk(out, slice_of("flags"));
    write_flags(out, session);
    resp_write_bulk(out, slice_of("redirect"));
    resp_write_integer(out, tracking_target(session));
    resp_write_array_field(out, "prefixes", is_on ? tracking_prefixes(session)->n_names : 0);
    for (const struct trie_node *node = first_prefix(session); node != NULL;
         node = trie_next(node)) {
        resp_write_bulk(out, node->name);
    }
}
