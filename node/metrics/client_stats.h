/* The counters that client sessions update and that the status reports. */
#pragma once

#include <stdint.h>

struct session_stats {
    uint64_t connections; /* sessions made so far */
    uint64_t rejected;    /* connections refused for max_connections; counted by the shell */
    uint64_t commands;
    uint64_t errors; /* error replies */
    uint64_t bytes_in;
    uint64_t bytes_out;
    uint64_t stalled;  /* closed in the middle of a command; counted by the shell */
    uint64_t foreign;  /* closed at the first sign of HTTP or another protocol */
    uint64_t insecure; /* closed over TLS: failed handshakes, plaintext; counted by the shell */
    uint64_t bad_certificates; /* of these, clients without a good certificate; by the shell too */
};

enum login_kind { LOGIN_PROJECT, LOGIN_SERVICE, LOGIN_ADMIN, LOGIN_CERTIFICATE, LOGIN_NAMED };
enum { LOGIN_KINDS = 5 };

enum login_outcome {
    LOGIN_GOOD,
    LOGIN_WRONG,
    LOGIN_THROTTLED, /* refused unseen */
    LOGIN_UNKNOWN    /* no answer: neither good nor wrong */
};
enum { LOGIN_RESULTS = 3 }; /* those that are counted: all but LOGIN_UNKNOWN */

/* Since the process started. */
struct logins_stats {
    uint64_t counts[LOGIN_KINDS][LOGIN_RESULTS];
};
