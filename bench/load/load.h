/* Load on one server from one thread: connections that each send a batch of requests, wait for all
 * its answers and send the next, as fast as it goes or at a given rate. */
#pragma once

#include "bench/load/dialect.h"
#include "bench/load/machine.h"
#include "client/cli/histogram.h"

enum keys {
    KEYS_ANY,  /* each request takes one of `n_keys` at random */
    KEYS_EACH, /* each of them once, in no order; the load ends with the last */
    KEYS_NEW   /* keys that nobody has used */
};

enum { LOAD_PORTS_MAX = 16, LOAD_LOGINS_MAX = 1024 };

struct load_options {
    const struct dialect *dialect;
    /* Connections take the ports on 127.0.0.1, and the encoded AUTH commands, in turn. */
    uint16_t ports[LOAD_PORTS_MAX];
    unsigned n_ports;
    struct buffer logins[LOAD_LOGINS_MAX];
    unsigned n_logins;
    bool has_tls;
    uint32_t connections;
    uint32_t pipeline; /* requests in a batch */
    enum keys keys;
    uint64_t n_keys;
    const char *token;
    bool has_own_keys;     /* Each connection has `n_keys` of its own. */
    unsigned read_percent; /* of the batches */
    size_t value_size;
    int64_t ttl_s;
    struct slice behind; /* one more request after each batch of writes, encoded; may be empty */
    uint64_t duration_ns;
    uint64_t n_requests; /* the load ends with whichever is over first */
    /* Requests a second, 0: as many as it can. With a rate a batch is late when no connection is
     * free, and what it waits for one counts as part of its time. */
    double rate;
    uint64_t seed;
};

struct load_figures {
    uint64_t requests;
    uint64_t elapsed_ns;       /* from the first request to the last answer */
    struct histogram batch_ns; /* from request to last answer */
    struct longest longest;    /* of these */
};

enum error_code load_run(const struct load_options *options, struct load_figures *figures,
                         struct error *error);
