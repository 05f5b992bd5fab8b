/* Settings under the names that Redis has: CONFIG. The real ones stand in the configuration file.
 */
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/glob.h"
#include "node/commands/commands.h"
#include "node/feed/feed.h"
#include "node/history/slow_log.h"
#include "node/sessions/call.h"
#include "protocol/resp.h"

#define DEFAULT_QUOTA "default-quota"
#define EVENTS "notify-keyspace-events"
#define HTTP_URL "http-url"
#define SLOWER_THAN "slowlog-log-slower-than"

/* The flags of the events that are told: of keys (K) and of kinds (E), of commands on any key (g)
 * and on strings ($), and of expired keys (x). */
static const char told_events[] = "g$xKE";
/* Of the others, those that ask for nothing that could happen here: lists, evicted keys ... */
static const char idle_events[] = "Alshzetd";
/* New keys and missed ones, which are not told. */
static const char silent_events[] = "nm";

static const struct {
    const char *name;
    const char *value; /* NULL: see value_of() */
} settings[] = {
    {"appendonly", "yes"}, {"databases", "1"},
    {"maxmemory", "0"},    {"maxmemory-policy", "noeviction"},
    {EVENTS, NULL},        {"save", ""},
    {SLOWER_THAN, NULL},   {"slowlog-max-len", "64"},
    {"timeout", "0"},      {HTTP_URL, NULL},
    {DEFAULT_QUOTA, NULL},
};
static_assert(SLOW_KEPT == 64, "as slowlog-max-len says");

static bool has_events(const struct call *call) {
    return feed_is_on(call->session->host->port.feed);
}

/* Redis has microseconds there, and -1 for none. */
static const char *slower_than(const struct call *call, char text[24]) {
    uint64_t least_us = call->session->host->limits.slowlog_us;
    snprintf(text, 24, "%lld", least_us > 0 ? (long long)least_us : -1);
    return text;
}

static const char *value_of(const struct call *call, unsigned setting, char text[24]) {
    const char *value = settings[setting].value;
    if (value != NULL) {
        return value;
    }
    if (strcmp(settings[setting].name, SLOWER_THAN) == 0) {
        return slower_than(call, text);
    }
    if (strcmp(settings[setting].name, HTTP_URL) == 0) {
        const char *url = call->session->host->limits.http_url;
        return url != NULL ? url : "";
    }
    if (strcmp(settings[setting].name, DEFAULT_QUOTA) == 0) {
        snprintf(text, 24, "%llu", (unsigned long long)call->session->host->limits.default_quota);
        return text;
    }
    return has_events(call) ? told_events : "";
}

static bool is_wanted(const struct call *call, const char *name) {
    for (unsigned i = 2; i < call->argc; i++) {
        if (glob_match(call->argv[i], slice_of(name), true)) {
            return true;
        }
    }
    return false;
}

void verb_config_get(struct call *call) {
    size_t found = 0;
    for (unsigned i = 0; i < COUNT(settings); i++) {
        found += is_wanted(call, settings[i].name);
    }
    struct buffer *out = call_reply(call);
    resp_write_map(out, found, call_version(call));
    for (unsigned i = 0; i < COUNT(settings); i++) {
        if (is_wanted(call, settings[i].name)) {
            char text[24];
            resp_write_text_field(out, settings[i].name, value_of(call, i, text));
        }
    }
}

static bool has_flag(const char *flags, uint8_t flag) {
    return flag != '\0' && strchr(flags, flag) != NULL;
}

static void refuse_events(struct call *call, const char *why) {
    call_error(call, "ERR", "CONFIG SET failed (possibly related to argument '" EVENTS "') - %s",
               why);
}

/* Who asks for events that are told anyway gets what they want. */
static bool check_events(struct call *call, struct slice flags) {
    for (size_t i = 0; i < flags.size; i++) {
        if (has_flag(silent_events, flags.data[i])) {
            refuse_events(call, "the event classes n (new key) and m (key miss) are not supported");
            return false;
        }
        if (!has_flag(told_events, flags.data[i]) && !has_flag(idle_events, flags.data[i])) {
            refuse_events(call, "Invalid event class character. Use 'Ag$lshzxeKEtd'.");
            return false;
        }
    }
    if (flags.size > 0 && !has_events(call)) {
        refuse_events(call, "the change feed of this node is off (feed_history = 0)");
        return false;
    }
    return true;
}

void verb_config_set(struct call *call) {
    if (call->argc % 2 != 0) {
        call_syntax_error(call);
        return;
    }
    for (unsigned i = 2; i < call->argc; i += 2) {
        if (!slice_equal_nocase(call->argv[i], EVENTS)) {
            call_error(call, "ERR",
                       "settings cannot be changed over a connection; change the configuration "
                       "file and restart the node");
            return;
        }
        if (!check_events(call, call->argv[i + 1])) {
            return;
        }
    }
    call_ok(call);
}

void verb_config_resetstat(struct call *call) {
    call->session->host->stats = (struct session_stats){0};
    call_ok(call);
}
