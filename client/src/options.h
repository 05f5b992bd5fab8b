/* The representation of ikv_options. invoke_kv.h documents each option. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "client/include/invoke_kv.h"

struct ikv_options {
    uint64_t timeout_ms;
    uint64_t connect_timeout_ms;
    uint64_t probe_ms;
    uint64_t stall_ms;
    uint64_t topology_ms;
    uint64_t max_requests;
    uint64_t max_bytes;
    uint64_t exactly_once;
    uint64_t max_reply;
    uint64_t thread;
    char *user;
    char *secret;
    char *ca_file;
    char *tls_name;
    char *cert_file;
    char *key_file;
    void (*burst)(void *data);
    void *burst_data;
    void (*log)(void *data, int level, const char *line);
    void *log_data;
    void (*notice)(void *data, const ikv_notice *notice);
    void *notice_data;
};

void options_init(struct ikv_options *options);
/* Returns false if out of memory. The caller must release *copy even after a failure. */
bool options_copy(struct ikv_options *copy, const struct ikv_options *options);
void options_release(struct ikv_options *options);
/* Replaces *text with a copy of `value`. Returns false if out of memory. */
bool options_set_text(char **text, const char *value);
