/* CONFIG: settings under their Redis names. notify-keyspace-events belongs to the project. The
 * others are fixed or come from the configuration file. */

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/glob.h"
#include "base/mem.h"
#include "node/commands/handlers.h"
#include "node/feed/feed.h"
#include "node/history/slow_log.h"
#include "node/machine/catalog/notifications.h"
#include "node/metrics/requests.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/limits.h"
#include "protocol/resp.h"

#define DEFAULT_QUOTA "default-quota"
#define EVENTS "notify-keyspace-events"
#define HTTP_URL "http-url"
#define SLOWER_THAN "slowlog-log-slower-than"

static const struct {
    const char *name;
    const char *value; /* NULL: see value_of() */
} settings[] = {
    {"appendonly", "yes"}, {"databases", "16"},
    {"maxmemory", "0"},    {"maxmemory-policy", "noeviction"},
    {EVENTS, NULL},        {"save", ""},
    {SLOWER_THAN, NULL},   {"slowlog-max-len", "64"},
    {"timeout", "0"},      {HTTP_URL, NULL},
    {DEFAULT_QUOTA, NULL},
};
static_assert(SLOW_LOG_PER_PROJECT == 64, "as slowlog-max-len says");

struct config_step {
    struct call_step base;
    unsigned wanted; /* GET: a bit for each of `settings`; SET: enum notification_flag */
};

static bool has_events(const struct session *session) {
    return feed_is_on(session->host->port.feed);
}

/* Returns ERROR_NONE if the cluster can store the flags, and ERROR_NOLEADER if that is unknown. */
static enum error_code check_level(struct session_host *host, struct error *error) {
    return session_host_require_level(host, command_rules[COMMAND_SET_NOTIFICATIONS].level,
                                      "config", error);
}

/* Both commands start by reading the project's flags, which counts toward its limits. */
static void read_flags(struct call *call, struct config_step request) {
    struct verb verb = *call->verb;
    verb.flags |= VERB_READONLY;
    if (!session_limits_admit(call, &verb)) {
        return;
    }
    const struct command read = call_with_project_and_token(
        call->session, &(struct command){.kind = COMMAND_NOTIFICATIONS});
    struct config_step *step = mem_alloc(sizeof *step);
    *step = request;
    step->base.blocks = true;
    call_step_prepare(&step->base, call->session, &read, NULL, 0);
    call_submit_query(call, &step->base);
}

static unsigned flags_of(const struct result *result) {
    return result->kind == RESULT_INTEGER ? (unsigned)result->integer : NOTIFY_DEFAULT;
}

static const char *format_flags(unsigned flags, char text[24]) {
    char *end = text;
    if ((flags & NOTIFY_CLASSES) == NOTIFY_CLASSES) {
        *end++ = 'A';
        flags -= NOTIFY_CLASSES;
    }
    for (unsigned i = 0; i < sizeof NOTIFY_LETTERS - 1; i++) {
        if ((flags >> i & 1) != 0) {
            *end++ = NOTIFY_LETTERS[i];
        }
    }
    *end = '\0';
    return text;
}

static const char *value_of(const struct session_limits *limits, unsigned setting, unsigned flags,
                            char text[24]) {
    const char *value = settings[setting].value;
    if (value != NULL) {
        return value;
    }
    if (strcmp(settings[setting].name, SLOWER_THAN) == 0) {
        /* Redis reports microseconds, and -1 if the slow log is off. */
        snprintf(text, 24, "%lld", limits->slowlog_us > 0 ? (long long)limits->slowlog_us : -1);
        return text;
    }
    if (strcmp(settings[setting].name, HTTP_URL) == 0) {
        return limits->http_url != NULL ? limits->http_url : "";
    }
    if (strcmp(settings[setting].name, DEFAULT_QUOTA) == 0) {
        snprintf(text, 24, "%llu", (unsigned long long)limits->default_quota);
        return text;
    }
    return format_flags(flags, text);
}

static unsigned settings_matching(struct slice pattern) {
    unsigned found = 0;
    for (unsigned i = 0; i < COUNT(settings); i++) {
        found |= (unsigned)glob_match(pattern, slice_of(settings[i].name), true) << i;
    }
    return found;
}

static void write_settings(const struct session *session, unsigned wanted, unsigned flags,
                           struct buffer *out) {
    resp_write_map(out, (size_t)__builtin_popcount(wanted), session->version);
    for (unsigned i = 0; i < COUNT(settings); i++) {
        if ((wanted >> i & 1) != 0) {
            char text[24];
            resp_write_text_field(out, settings[i].name,
                                  value_of(&session->host->limits, i, flags, text));
        }
    }
}

/* The node's own settings remain available while the project's shard is not. */
static bool finish_get(struct call_step *base, struct session *session, const struct result *result,
                       struct buffer *out) {
    unsigned wanted = ((struct config_step *)base)->wanted;
    if (result->kind == RESULT_ERROR && result->code != ERROR_NOPROJECT) {
        wanted &= ~settings_matching(slice_of(EVENTS));
    }
    if (wanted != 0) {
        write_settings(session, wanted, flags_of(result), out);
    }
    return wanted != 0;
}

void verb_config_get(struct call *call) {
    const struct session *session = call->session;
    unsigned events = settings_matching(slice_of(EVENTS));
    unsigned wanted = 0;
    struct error error;
    for (unsigned i = 2; i < call->argc; i++) {
        wanted |= settings_matching(call->argv[i]);
    }
    if ((wanted & events) == 0 || !has_events(session)) {
        write_settings(session, wanted, 0, call_reply(call));
    } else if (check_level(session->host, &error) == ERROR_NONE) {
        read_flags(call, (struct config_step){.base.done = finish_get, .wanted = wanted});
    } else if (error.code != ERROR_NOLEADER) {
        write_settings(session, wanted, NOTIFY_DEFAULT & ~NOTIFY_COLLECTIONS, call_reply(call));
    } else if (level_wait_begin(call->session, MACHINE_LEVEL_5)) {
        return;
    } else if (wanted != events) {
        write_settings(session, wanted & ~events, 0, call_reply(call));
    } else {
        (void)call_check_level(call, MACHINE_LEVEL_5);
    }
}

static bool refuse_flags(struct call *call, const char *why) {
    return REJECT(call, "CONFIG SET failed (possibly related to argument '" EVENTS "') - %s", why);
}

static bool parse_flags(struct call *call, struct slice text, unsigned *flags) {
    static const char letters[] = NOTIFY_LETTERS;
    *flags = 0;
    for (size_t i = 0; i < text.size; i++) {
        const char *letter = memchr(letters, text.data[i], sizeof letters - 1);
        if (text.data[i] == 'n' || text.data[i] == 'm') {
            return refuse_flags(call,
                                "the event classes n (new key) and m (key miss) are not supported");
        }
        if (letter == NULL && text.data[i] != 'A') {
            return refuse_flags(call, "Invalid event class character. Use 'Ag$lshzxeKEtd'.");
        }
        *flags |= letter != NULL ? 1U << (letter - letters) : NOTIFY_CLASSES;
    }
    return *flags == 0 || has_events(call->session) ||
           refuse_flags(call, "the change feed of this node is off (feed_history = 0)");
}

/* Libraries set the flags whenever they start, so a request that is already satisfied needs no
 * write. A read-only subscriber is satisfied by any setting that includes its events. */
static bool continue_set(struct call_step *base, struct session *session,
                         const struct result *result, struct buffer *out) {
    unsigned wanted = ((struct config_step *)base)->wanted;
    if (result->kind == RESULT_ERROR) {
        return false;
    }
    bool may_write = session_access_may_write(&session->access);
    if (may_write ? wanted == flags_of(result)
                  : (wanted & NOTIFY_DEFAULT & ~flags_of(result)) == 0) {
        resp_write_simple(out, "OK");
        return true;
    }
    if (!may_write) {
        resp_write_error(out, "NOPERM", "a read-only token cannot change " EVENTS);
        return true;
    }
    const struct command write =
        call_with_project_and_token(session, &(struct command){.kind = COMMAND_SET_NOTIFICATIONS});
    const struct slice arg = SLICE_U64(wanted);
    call_step_prepare(base, session, &write, &arg, 1);
    base->done = NULL;
    base->again = true;
    return false;
}

/* Applications set what they require when they start, which succeeds if nothing has to change. */
static bool has_value(const struct session *session, struct slice name, struct slice value) {
    for (unsigned i = 0; i < COUNT(settings); i++) {
        if (slice_equal_nocase(name, settings[i].name)) {
            char text[24];
            return slice_equal_nocase(value, value_of(&session->host->limits, i, 0, text));
        }
    }
    return false;
}

void verb_config_set(struct call *call) {
    bool sets_flags = false;
    unsigned flags = 0;
    struct error error;
    if (call->argc % 2 != 0) {
        call_syntax_error(call);
        return;
    }
    for (unsigned i = 2; i < call->argc; i += 2) {
        if (!slice_equal_nocase(call->argv[i], EVENTS)) {
            if (has_value(call->session, call->argv[i], call->argv[i + 1])) {
                continue;
            }
            call_error(call, "ERR",
                       "settings cannot be changed over a connection; change the configuration "
                       "file and restart the node");
            return;
        }
        if (!parse_flags(call, call->argv[i + 1], &flags)) {
            return;
        }
        sets_flags = true;
    }
    if (!sets_flags) {
        call_ok(call);
        return;
    }
    if (check_level(call->session->host, &error) == ERROR_NONE) {
        read_flags(call, (struct config_step){.base.done = continue_set, .wanted = flags});
    } else if (error.code == ERROR_NOLEADER) {
        (void)call_check_level(call, MACHINE_LEVEL_5);
    } else {
        call_ok(call); /* During an upgrade, all events are delivered, as by the older nodes. */
    }
}

void verb_config_resetstat(struct call *call) {
    struct session_host *host = call->session->host;
    host->stats = (struct session_stats){0};
    /* Health reports and the history need request counters that never decrease. */
    if (host->requests != NULL) {
        host->requests_at_reset = mem_realloc(host->requests_at_reset, sizeof *host->requests);
        *host->requests_at_reset = *host->requests;
    }
    call_ok(call);
}
