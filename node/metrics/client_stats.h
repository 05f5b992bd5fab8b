/* The counters that client sessions update and that the status reports. */
#pragma once

#include <stdint.h>

#include "protocol/wait_reason.h"

struct session_stats {
    uint64_t connections; /* sessions created */
    uint64_t rejected;    /* connections refused because of max_connections */
    uint64_t commands;
    uint64_t errors; /* error replies */
    uint64_t hits;   /* see node/sessions/observe/lookups.h */
    uint64_t misses;
    uint64_t bytes_in;
    uint64_t bytes_out;
    uint64_t waited_ms[WAIT_REASONS]; /* outside the router */
    uint64_t stalled;                 /* connections closed by a receive or send timeout */
    uint64_t foreign;                 /* connections closed for using HTTP or another protocol */
    uint64_t insecure;         /* connections closed for a TLS error or forbidden plaintext */
    uint64_t bad_certificates; /* those among them without a valid client certificate */
};

enum login_kind { LOGIN_PROJECT, LOGIN_SERVICE, LOGIN_ADMIN, LOGIN_CERTIFICATE, LOGIN_NAMED };
enum { LOGIN_KINDS = 5 };

enum login_outcome {
    LOGIN_GOOD,
    LOGIN_WRONG,
    LOGIN_THROTTLED, /* refused without checking the secret */
    LOGIN_UNKNOWN    /* the secret could not be checked */
};
enum { LOGIN_RESULTS = 3 }; /* LOGIN_UNKNOWN is not counted. */

/* Counters since the start of the process. */
struct logins_stats {
    uint64_t counts[LOGIN_KINDS][LOGIN_RESULTS];
};
