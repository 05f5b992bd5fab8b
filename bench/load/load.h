/* Generates load from one thread. Each connection sends a batch of requests, waits for all replies
 * and sends the next, either at once or at a given rate. */
#pragma once

#include "bench/load/dialect.h"
#include "bench/load/machine.h"
#include "client/cli/histogram.h"

enum keys {
    KEYS_ANY,  /* each request takes one of `n_keys` at random */
    KEYS_EACH, /* each key once, in random order, after which the load ends */
    KEYS_NEW   /* keys that do not exist yet */
};

enum { LOAD_PORTS_MAX = 16, LOAD_LOGINS_MAX = 1024, LOAD_COMMANDS_MAX = 8 };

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
    const char *commands[LOAD_COMMANDS_MAX]; /* templates that replace SET and GET */
    unsigned n_commands;
    uint64_t n_members;
    const char *token;
    bool has_own_keys;     /* Each connection has `n_keys` of its own. */
    unsigned read_percent; /* share of the batches that read */
    size_t value_size;
    int64_t ttl_s;
    struct slice behind; /* one more request after each batch of writes, encoded; may be empty */
    uint64_t duration_ns;
    uint64_t n_requests; /* The load ends at this count or after duration_ns, whichever is first. */
    /* Requests per second, or 0 for unlimited. With a rate, the time that a batch waits for a free
     * connection counts towards its latency. */
    double rate;
    bool has_random_arrivals; /* a Poisson process over random connections, at the same rate */
    uint64_t seed;
};

struct load_figures {
    uint64_t requests;
    uint64_t elapsed_ns;       /* from the first request to the last reply */
    uint64_t requests_in_time; /* those whose batch was answered within duration_ns */
    struct histogram batch_ns; /* latency of each batch, until its last reply */
    struct longest longest;    /* the slowest batch */
};

enum error_code load_run(const struct load_options *options, struct load_figures *figures,
                         struct error *error);
