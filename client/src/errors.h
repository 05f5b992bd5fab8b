/* Classifies server errors, and stores each thread's last error message. */
#pragma once

#include <stdbool.h>

#include "client/include/invoke_kv.h"

/* Determines how the client handles an error reply. */
enum error_action {
    ERROR_FINAL,          /* fail the request */
    ERROR_AGAIN,          /* the attempt was not executed; retry after a delay */
    ERROR_MOVED,          /* the attempt was not executed; another node is the leader */
    ERROR_IN_DOUBT,       /* the attempt may have been executed */
    ERROR_STALE_REPLICA,  /* the replica is too stale; retry on another node */
    ERROR_SESSION_EXPIRED /* the attempt was not executed; the idempotency session has expired */
};

struct error_class {
    int error; /* enum ikv_error */
    enum error_action action;
    /* The error arose while the write was applied, so every attempt with the same sequence number
     * gets the same error. This proves that no attempt had an effect. */
    bool proves_no_effect;
};

/* Classifies an error reply. `text` excludes the leading '-'. */
struct error_class error_classify(const ikv_value *text);

/* Sets this thread's ikv_last_message() and returns `error`. If `text` is NULL or empty, the
 * message is ikv_strerror(error). */
int message_set(int error, const char *text);
