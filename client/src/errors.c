#include "client/src/errors.h"

#include <stdio.h>

#include "client/src/value.h"
#include "protocol/health/reason.h"

struct prefix_class {
    const char *prefix;
    struct error_class classified;
};

static const struct prefix_class prefixes[] = {
    {"MOVED", {IKV_ERR_NO_LEADER, ERROR_MOVED, false}},
    {"NOLEADER", {IKV_ERR_NO_LEADER, ERROR_AGAIN, false}},
    {"TRYAGAIN", {IKV_ERR_NO_LEADER, ERROR_AGAIN, false}},
    {"CLUSTERDOWN", {IKV_ERR_NO_LEADER, ERROR_AGAIN, false}},
    {"LOADING", {IKV_ERR_NO_LEADER, ERROR_AGAIN, false}},
    {"BUSY", {IKV_ERR_BUSY, ERROR_AGAIN, false}},
    {"UNCERTAIN", {IKV_ERR_UNKNOWN_OUTCOME, ERROR_IN_DOUBT, false}},
    {"FORGOTTEN", {IKV_ERR_UNKNOWN_OUTCOME, ERROR_IN_DOUBT, false}},
    {"NOSESSION", {IKV_ERR_UNKNOWN_OUTCOME, ERROR_SESSION_EXPIRED, false}},
    {"STALE", {IKV_ERR_STALE, ERROR_STALE_REPLICA, false}},
    {"NOAUTH", {IKV_ERR_AUTH, ERROR_FINAL, false}},
    {"WRONGPASS", {IKV_ERR_AUTH, ERROR_FINAL, false}},
    {"NOPROJECT", {IKV_ERR_AUTH, ERROR_FINAL, false}},
    {"NOPERM", {IKV_ERR_PERMISSION, ERROR_FINAL, false}},
    {"QUOTA", {IKV_ERR_QUOTA, ERROR_FINAL, true}},
    {"TOOBIG", {IKV_ERR_TOO_BIG, ERROR_FINAL, false}},
    {"NOSPACE", {IKV_ERR_NO_SPACE, ERROR_FINAL, false}},
    {"ERR", {IKV_ERR_REFUSED, ERROR_FINAL, true}},
    {"NOGROUP", {IKV_ERR_REFUSED, ERROR_FINAL, true}},
    {"BUSYGROUP", {IKV_ERR_REFUSED, ERROR_FINAL, true}},
    {"INVALIDOBJ", {IKV_ERR_REFUSED, ERROR_FINAL, true}},
    {"WRONGTYPE", {IKV_ERR_REFUSED, ERROR_FINAL, true}},
};

struct error_class error_classify(const ikv_value *text) {
    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        if (value_has_prefix(text, prefixes[i].prefix)) {
            return prefixes[i].classified;
        }
    }
    return (struct error_class){IKV_ERR_REFUSED, ERROR_FINAL, false};
}

const char *ikv_strerror(int error) {
    switch (error) {
    case IKV_OK:
        return "success";
    case IKV_ERR_INVALID:
        return "invalid argument";
    case IKV_ERR_NOMEM:
        return "out of memory";
    case IKV_ERR_BUSY:
        return "too many requests are in flight; try again later";
    case IKV_ERR_CLOSED:
        return "the client is closed";
    case IKV_ERR_DEADLOCK:
        return "a blocking function was called from a callback";
    case IKV_ERR_FORKED:
        return "the client cannot be used after fork(); open a new client in the child process";
    case IKV_ERR_TIMEOUT:
        return "the request timed out and had no effect";
    case IKV_ERR_UNREACHABLE:
        return "no node could be reached";
    case IKV_ERR_TLS:
        return "TLS failed";
    case IKV_ERR_PROTOCOL:
        return "the server sent an invalid RESP reply";
    case IKV_ERR_NO_LEADER:
        return "timed out waiting for a shard leader; the request was not executed";
    case IKV_ERR_AUTH:
        return "not authenticated for this project";
    case IKV_ERR_PERMISSION:
        return "not permitted";
    case IKV_ERR_QUOTA:
        return "the project's quota is exceeded";
    case IKV_ERR_TOO_BIG:
        return "size limit exceeded";
    case IKV_ERR_NO_SPACE:
        return "the servers' disks are nearly full";
    case IKV_ERR_STALE:
        return "no replica meets the staleness limit of the read";
    case IKV_ERR_REFUSED:
        return "refused by the server";
    case IKV_ERR_UNKNOWN_OUTCOME:
        return "the write may or may not have been applied";
    default:
        return "unknown error";
    }
}

const char *ikv_reason(const char *text) {
    return text != NULL ? reason_table[reason_of(text)].code : "";
}

enum ikv_outcome ikv_outcome(int error) {
    if (error == IKV_OK) {
        return IKV_OUTCOME_DONE;
    }
    return error == IKV_ERR_UNKNOWN_OUTCOME ? IKV_OUTCOME_UNKNOWN : IKV_OUTCOME_NOT_DONE;
}

/* --- per-thread error message ----------------------------------------------------------------- */

enum { MESSAGE_SIZE = 1152 };

static _Thread_local char message[MESSAGE_SIZE];

int message_set(int error, const char *text) {
    if (error == IKV_OK) {
        message[0] = '\0';
    } else {
        snprintf(message, sizeof message, "%s",
                 text != NULL && text[0] != '\0' ? text : ikv_strerror(error));
    }
    return error;
}

const char *ikv_last_message(void) {
    return message;
}
