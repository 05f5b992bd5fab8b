#include "client/src/options.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/src/errors.h"

struct number_spec {
    const char *name;
    size_t offset;
    uint64_t minimum;
    uint64_t maximum;
    uint64_t default_value;
};

#define NUMBER(option, field, ...)                                                                 \
    [option] = {#option, offsetof(struct ikv_options, field), __VA_ARGS__}
static const struct number_spec number_specs[] = {
    NUMBER(IKV_OPTION_TIMEOUT_MS, timeout_ms, 1, 86400000, 5000),
    NUMBER(IKV_OPTION_CONNECT_TIMEOUT_MS, connect_timeout_ms, 10, 600000, 2000),
    NUMBER(IKV_OPTION_PROBE_MS, probe_ms, 50, 600000, 1000),
    NUMBER(IKV_OPTION_STALL_MS, stall_ms, 100, 3600000, 15000),
    NUMBER(IKV_OPTION_TOPOLOGY_MS, topology_ms, 100, 3600000, 30000),
    NUMBER(IKV_OPTION_MAX_REQUESTS, max_requests, 1, 10000000, 100000),
    NUMBER(IKV_OPTION_MAX_BYTES, max_bytes, 64 << 10, (uint64_t)1 << 40, 256 << 20),
    NUMBER(IKV_OPTION_EXACTLY_ONCE, exactly_once, 0, 1, 1),
    NUMBER(IKV_OPTION_MAX_REPLY, max_reply, 64 << 10, 1 << 30, 160 << 20),
    NUMBER(IKV_OPTION_THREAD, thread, 0, 1, 1),
};
enum { NUMBER_SPECS = sizeof number_specs / sizeof number_specs[0] };

static const size_t text_offsets[] = {
    offsetof(struct ikv_options, user),      offsetof(struct ikv_options, secret),
    offsetof(struct ikv_options, ca_file),   offsetof(struct ikv_options, tls_name),
    offsetof(struct ikv_options, cert_file), offsetof(struct ikv_options, key_file),
};
enum { TEXTS = sizeof text_offsets / sizeof text_offsets[0] };

static uint64_t *number_at(struct ikv_options *options, size_t offset) {
    return (uint64_t *)(void *)((char *)options + offset);
}

static char **text_at(struct ikv_options *options, size_t i) {
    return (char **)(void *)((char *)options + text_offsets[i]);
}

void options_init(struct ikv_options *options) {
    memset(options, 0, sizeof *options);
    for (unsigned i = 1; i < NUMBER_SPECS; i++) {
        *number_at(options, number_specs[i].offset) = number_specs[i].default_value;
    }
}

bool options_set_text(char **text, const char *value) {
    char *copy = value != NULL ? strdup(value) : NULL;
    if (value != NULL && copy == NULL) {
        return false;
    }
    free(*text);
    *text = copy;
    return true;
}

bool options_copy(struct ikv_options *copy, const struct ikv_options *options) {
    *copy = *options;
    for (size_t i = 0; i < TEXTS; i++) {
        *text_at(copy, i) = NULL;
    }
    for (size_t i = 0; i < TEXTS; i++) {
        const char *value = *(char *const *)(const void *)((const char *)options + text_offsets[i]);
        if (!options_set_text(text_at(copy, i), value)) {
            return false;
        }
    }
    return true;
}

void options_release(struct ikv_options *options) {
    for (size_t i = 0; i < TEXTS; i++) {
        free(*text_at(options, i));
        *text_at(options, i) = NULL;
    }
}

ikv_options *ikv_options_new(void) {
    ikv_options *options = malloc(sizeof *options);
    if (options != NULL) {
        options_init(options);
    }
    return options;
}

void ikv_options_free(ikv_options *options) {
    if (options != NULL) {
        options_release(options);
        free(options);
    }
}

int ikv_options_set_number(ikv_options *options, enum ikv_option option, int64_t value) {
    if (options == NULL || (int)option < 1 || (int)option >= NUMBER_SPECS) {
        return message_set(IKV_ERR_INVALID, "options is NULL, or the option is not numeric");
    }
    const struct number_spec *spec = &number_specs[option];
    if (value < 0 || (uint64_t)value < spec->minimum || (uint64_t)value > spec->maximum) {
        char text[96];
        snprintf(text, sizeof text, "%s must be from %" PRIu64 " to %" PRIu64, spec->name,
                 spec->minimum, spec->maximum);
        return message_set(IKV_ERR_INVALID, text);
    }
    *number_at(options, spec->offset) = (uint64_t)value;
    return message_set(IKV_OK, NULL);
}

int ikv_options_set_text(ikv_options *options, enum ikv_option option, const char *value) {
    size_t i = (size_t)option - IKV_OPTION_USER;
    if (options == NULL || (int)option < IKV_OPTION_USER || i >= TEXTS) {
        return message_set(IKV_ERR_INVALID, "options is NULL, or the option is not a string");
    }
    return message_set(options_set_text(text_at(options, i), value) ? IKV_OK : IKV_ERR_NOMEM, NULL);
}

void ikv_options_set_burst(ikv_options *options, void (*burst)(void *data), void *data) {
    options->burst = burst;
    options->burst_data = data;
}

void ikv_options_set_log(ikv_options *options, void (*log)(void *data, int level, const char *line),
                         void *data) {
    options->log = log;
    options->log_data = data;
}

void ikv_options_set_notice(ikv_options *options,
                            void (*notice)(void *data, const ikv_notice *notice), void *data) {
    options->notice = notice;
    options->notice_data = data;
}
