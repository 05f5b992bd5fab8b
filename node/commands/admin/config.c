/* CONFIG: settings under their Redis names. notify-keyspace-events and the rows of
 * protocol/project_settings.def with SETTING_IN_CONFIG belong to the project. The others are fixed
 * or come from the configuration file. */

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
#include "node/sessions/observe/meters.h"
#include "node/sessions/observe/statistics_report.h"
#include "node/sessions/shared/settings.h"
#include "node/sessions/standalone.h"
#include "protocol/resp.h"

#define DEFAULT_QUOTA "default-quota"
#define EVENTS "notify-keyspace-events"
#define HTTP_URL "http-url"
#define SLOWER_THAN "slowlog-log-slower-than"

static const struct {
    const char *name;
    const char *value; /* NULL: see value_of() */
} settings[] = {
    {"appendonly", "yes"}, {"databases", "16"},   {"maxmemory", "0"},        {EVENTS, NULL},
    {"save", ""},          {SLOWER_THAN, NULL},   {"slowlog-max-len", "64"}, {"timeout", "0"},
    {HTTP_URL, NULL},      {DEFAULT_QUOTA, NULL},
};
static_assert(SLOW_LOG_PER_PROJECT == 64, "as slowlog-max-len says");

struct config_step {
    struct call_step base;
    unsigned
        wanted; /* GET: a bit for each of `settings`, followed by one for each project setting */
    struct buffer changes; /* SET */
};
static_assert(COUNT(settings) + PROJECT_SETTING_COUNT <= 32, "each parameter has a bit");

static unsigned bit_of(const struct project_setting *setting) {
    return 1U << (COUNT(settings) + setting->id);
}

static void release_step(struct call_step *base) {
    buffer_free(&((struct config_step *)base)->changes);
}

static bool has_events(const struct session *session) {
    return feed_is_on(session->host->port.feed);
}

/* Both commands start by reading the project's settings, which counts toward its limits. */
static void read_flags(struct call *call, struct config_step request) {
    struct verb verb = *call->verb;
    verb.flags |= VERB_READONLY;
    if (!session_limits_admit(call, &verb)) {
        return;
    }
    const struct command read =
        call_with_project_and_token(call->session, &(struct command){.kind = COMMAND_SETTINGS});
    struct config_step *step = mem_alloc(sizeof *step);
    *step = request;
    step->changes = (struct buffer){0};
    buffer_append_slice(&step->changes, buffer_slice(&request.changes));
    step->base.release = release_step;
    step->base.blocks = true;
    call_step_prepare(&step->base, call->session, &read, NULL, 0);
    call_submit_query(call, &step->base);
}

static struct slice record_of(const struct result *result) {
    return result->kind == RESULT_INTEGERS ? buffer_slice(&result->data) : (struct slice){0};
}

static unsigned flags_of(const struct result *result) {
    int64_t flags =
        setting_get(&project_settings[PROJECT_SETTING_NOTIFICATIONS], record_of(result), 0);
    return flags != SETTING_UNSET ? (unsigned)flags : NOTIFY_DEFAULT;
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
    PROJECT_SETTINGS_EACH (setting) {
        if ((setting->flags & SETTING_IN_CONFIG) != 0 &&
            glob_match(pattern, slice_of(setting->option), true)) {
            found |= bit_of(setting);
        }
    }
    return found;
}

/* Returns the parameters whose values are in the project's shard. */
static unsigned stored_settings(const struct session *session) {
    return (has_events(session) ? settings_matching(slice_of(EVENTS)) : 0) | ~0U << COUNT(settings);
}

/* Returns the value that applies to this connection, whose library can change its mode. */
static int64_t effective_value(const struct session *session, enum project_setting_id id,
                               const struct result *current) {
    return id == PROJECT_SETTING_CLUSTER_ENABLED
               ? session_gets_slots(session, record_of(current))
               : session_setting(session->host, id, record_of(current), session->access.database);
}

/* `current` is the result of SETTINGS. It may be empty if no stored setting is wanted. */
static void write_settings(const struct session *session, unsigned wanted,
                           const struct result *current, struct buffer *out) {
    unsigned flags = has_events(session) ? flags_of(current) : 0;
    resp_write_map(out, (size_t)__builtin_popcount(wanted), session->version);
    for (unsigned i = 0; i < COUNT(settings); i++) {
        if ((wanted >> i & 1) != 0) {
            char text[24];
            resp_write_text_field(out, settings[i].name,
                                  value_of(&session->host->limits, i, flags, text));
        }
    }
    PROJECT_SETTINGS_EACH (setting) {
        if ((wanted & bit_of(setting)) != 0) {
            struct buffer text = {0};
            setting_format_value(setting, effective_value(session, setting->id, current), &text);
            resp_write_bulk(out, slice_of(setting->option));
            resp_write_bulk(out, buffer_slice(&text));
            buffer_free(&text);
        }
    }
}

/* The node's own settings remain available while the project's shard is not. */
static bool finish_get(struct call_step *base, struct session *session, const struct result *result,
                       struct buffer *out) {
    unsigned wanted = ((struct config_step *)base)->wanted;
    if (result->kind == RESULT_ERROR && result->code != ERROR_NOPROJECT) {
        wanted &= ~stored_settings(session);
    }
    if (wanted != 0) {
        write_settings(session, wanted, result, out);
    }
    return wanted != 0;
}

/* The event loop may read a pattern once for each byte of each setting's name. */
static bool check_patterns(struct call *call) {
    enum { PATTERNS_BYTES_MAX = 16 * LIMIT_PATTERN_SIZE };
    size_t size = 0;
    for (unsigned i = 2; i < call->argc; i++) {
        size += call->argv[i].size;
    }
    if (size > PATTERNS_BYTES_MAX) {
        call_error(call, ERROR_TOOBIG, "patterns of %zu bytes exceed the limit of %d bytes", size,
                   PATTERNS_BYTES_MAX);
    }
    return size <= PATTERNS_BYTES_MAX;
}

void verb_config_get(struct call *call) {
    if (!check_patterns(call)) {
        return;
    }
    const struct session *session = call->session;
    unsigned stored = stored_settings(session);
    unsigned wanted = 0;
    for (unsigned i = 2; i < call->argc; i++) {
        wanted |= settings_matching(call->argv[i]);
    }
    if ((wanted & stored) == 0) {
        write_settings(session, wanted, &(struct result){0}, call_reply(call));
    } else if (session_has_level(session, MACHINE_LEVEL_6)) {
        read_flags(call, (struct config_step){.base.done = finish_get, .wanted = wanted});
    } else if (level_wait_begin(call->session, MACHINE_LEVEL_6)) {
        return;
    } else if ((wanted & ~stored) != 0) {
        write_settings(session, wanted & ~stored, &(struct result){0}, call_reply(call));
    } else {
        (void)call_check_level(call, MACHINE_LEVEL_6);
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

/* A read-only subscriber is satisfied by any flags that include its events. A client that can store
 * a value is not satisfied by this node's configuration, which may change. */
static bool is_satisfied(const struct session *session, struct setting_entry change,
                         const struct result *current) {
    bool may_write = session_access_may_write(&session->access);
    if (change.setting->id == PROJECT_SETTING_NOTIFICATIONS) {
        bool evicts = setting_changed_databases(&project_settings[PROJECT_SETTING_EVICTION],
                                                record_of(current)) != 0;
        unsigned possible = evicts ? NOTIFY_DEFAULT : NOTIFY_DEFAULT & ~NOTIFY_EVICTED;
        return may_write ? change.value == flags_of(current)
                         : (change.value & possible & ~flags_of(current)) == 0;
    }
    int64_t own = setting_get(change.setting, record_of(current), change.database);
    int64_t fallback = may_write ? change.setting->fixed_default
                                 : effective_value(session, change.setting->id, current);
    return change.value == own || (own == SETTING_UNSET && change.value == fallback);
}

static bool finish_set(struct call_step *base, struct session *session, const struct result *result,
                       struct buffer *out) {
    (void)base;
    (void)out;
    if (result->kind != RESULT_ERROR) {
        meters_note_change(session->host->meters, session_project(session));
    }
    return false;
}

static void prepare_write(struct config_step *step, const struct session *session) {
    struct slice changes = buffer_slice(&step->changes);
    const struct command write =
        call_with_project_and_token(session, &(struct command){.kind = COMMAND_CONFIGURE});
    call_step_prepare(&step->base, session, &write, &changes, 1);
    step->base.done = finish_set;
    step->base.again = true;
}

/* Libraries set parameters whenever they start, so a request that is satisfied needs no write. */
static bool continue_set(struct call_step *base, struct session *session,
                         const struct result *result, struct buffer *out) {
    struct config_step *step = (struct config_step *)base;
    if (result->kind == RESULT_ERROR) {
        return false;
    }
    struct reader changes = reader_make(buffer_slice(&step->changes));
    for (struct setting_entry change; setting_entry_read(&changes, &change);) {
        if (is_satisfied(session, change, result)) {
            continue;
        }
        if (session_access_may_write(&session->access)) {
            prepare_write(step, session);
            return false;
        }
        char text[ERROR_MESSAGE_SIZE];
        snprintf(text, sizeof text, "a read-only token cannot change %s",
                 change.setting->option != NULL ? change.setting->option : EVENTS);
        resp_write_error(out, "NOPERM", text);
        return true;
    }
    resp_write_simple(out, "OK");
    return true;
}

/* Until an upgrade is finalized, a new setting can only be set to its default. */
static bool parse_setting(struct call *call, const struct project_setting *setting,
                          struct slice text, struct buffer *changes) {
    struct session_host *host = call->session->host;
    struct error error;
    int64_t value;
    if (setting_parse_value(setting, text, &value, &error) != ERROR_NONE) {
        return REJECT(call, "CONFIG SET failed (possibly related to argument '%s') - %s",
                      setting->option, error.message);
    }
    enum error_code code = session_host_require_level(host, setting->level, "config", &error);
    if (code != ERROR_NONE && code != ERROR_NOLEADER &&
        value == session_setting_default(host, setting->id)) {
        return true;
    }
    setting_add_change(setting, changes, call->session->access.database, value);
    return call_check_level(call, setting->level);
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

static bool reject_fixed_setting(struct call *call) {
    struct buffer names = {0};
    PROJECT_SETTINGS_EACH (setting) {
        if ((setting->flags & SETTING_IN_CONFIG) != 0) {
            buffer_printf(&names, "%s, ", setting->option);
        }
    }
    call_error(call, ERROR_GENERIC,
               "settings cannot be changed over a connection, except for %.*s" EVENTS
               "; change the configuration file and restart the node",
               (int)names.size, (const char *)names.data);
    buffer_free(&names);
    return false;
}

static bool parse_changes(struct call *call, struct buffer *changes) {
    bool sets_flags = false;
    unsigned flags = 0;
    bool is_valid = args_require(call, call->argc % 2 == 0);
    for (unsigned i = 2; i < call->argc && is_valid; i += 2) {
        const struct project_setting *setting =
            project_setting_find(call->argv[i], SETTING_IN_CONFIG);
        if (setting != NULL) {
            is_valid = parse_setting(call, setting, call->argv[i + 1], changes);
        } else if (slice_equal_nocase(call->argv[i], EVENTS)) {
            is_valid = parse_flags(call, call->argv[i + 1], &flags);
            sets_flags = true;
        } else if (!has_value(call->session, call->argv[i], call->argv[i + 1])) {
            is_valid = reject_fixed_setting(call);
        }
    }
    if (sets_flags) {
        setting_add_change(&project_settings[PROJECT_SETTING_NOTIFICATIONS], changes, 0, flags);
    }
    return is_valid;
}

void verb_config_set(struct call *call) {
    struct config_step request = {.base.done = continue_set};
    if (parse_changes(call, &request.changes)) {
        if (request.changes.size == 0) {
            call_ok(call);
        } else if (call_check_level(call, MACHINE_LEVEL_6)) {
            read_flags(call, request);
        }
    }
    buffer_free(&request.changes);
}

void verb_config_resetstat(struct call *call) {
    struct session_host *host = call->session->host;
    host->stats = (struct session_stats){0};
    statistics_reset(host);
    /* Health reports and the history need request counters that never decrease. */
    if (host->requests != NULL) {
        host->requests_at_reset = mem_realloc(host->requests_at_reset, sizeof *host->requests);
        *host->requests_at_reset = *host->requests;
    }
    call_ok(call);
}
