#include "node/metrics/requests.h"

#include <assert.h>
#include <ctype.h>
#include <inttypes.h>
#include <string.h>

enum { RESULT_IS_OK = 0, RESULT_IS_OTHER = 1 };

/* The error prefixes that have their own counter. */
static const char *const result_names[] = {
    [RESULT_IS_OK] = "OK",
    [RESULT_IS_OTHER] = "OTHER",
    "ERR",
    "BUSY",
    "NOLEADER",
    "UNCERTAIN",
    "STALE",
    "QUOTA",
    "NOSPACE",
    "TOOBIG",
    "NOAUTH",
    "NOPERM",
    "WRONGPASS",
    "NOPROJECT",
    "NOSESSION",
    "FORGOTTEN",
    "MOVED",
    "GONE",
    "EXECABORT",
    "NOPROTO",
    "BADTOKEN",
    "WRONGTYPE",
    "NOGROUP",
    "BUSYGROUP",
    "INVALIDOBJ",
};

enum { RESULT_NAMES = sizeof result_names / sizeof result_names[0] };
static_assert((int)RESULT_NAMES <= (int)REQUESTS_RESULTS, "every result has its counter");

const char *requests_verb_name(unsigned number) {
    return number == 0 ? "unknown" : verb_table()[number - 1].name;
}

unsigned requests_result_index(struct slice word) {
    for (unsigned i = 0; i < RESULT_NAMES; i++) {
        if (slice_equal(word, slice_of(result_names[i]))) {
            return i;
        }
    }
    return RESULT_IS_OTHER;
}

enum request_outcome requests_outcome(unsigned result) {
    static const struct {
        const char *name;
        enum request_outcome outcome;
    } outcomes[] = {
        {"BUSY", REQUEST_REFUSED},     {"QUOTA", REQUEST_REFUSED},    {"TOOBIG", REQUEST_REFUSED},
        {"NOPERM", REQUEST_REFUSED},   {"NOLEADER", REQUEST_FAILED},  {"UNCERTAIN", REQUEST_FAILED},
        {"STALE", REQUEST_FAILED},     {"NOSPACE", REQUEST_FAILED},   {"NOAUTH", REQUEST_FAILED},
        {"NOPROJECT", REQUEST_FAILED}, {"NOSESSION", REQUEST_FAILED}, {"FORGOTTEN", REQUEST_FAILED},
        {"MOVED", REQUEST_FAILED}};
    for (size_t i = 0; i < sizeof outcomes / sizeof outcomes[0]; i++) {
        if (strcmp(outcomes[i].name, result_names[result]) == 0) {
            return outcomes[i].outcome;
        }
    }
    return REQUEST_SERVED;
}

unsigned requests_result_of(struct slice reply) {
    if (reply.size == 0 || reply.data[0] != '-') {
        return RESULT_IS_OK;
    }
    size_t end = 1;
    while (end < reply.size && isupper(reply.data[end])) {
        end++;
    }
    return requests_result_index(slice_make(reply.data + 1, end - 1));
}

const char *requests_result_name(unsigned result) {
    return result < RESULT_NAMES ? result_names[result] : NULL;
}

uint64_t requests_unserved(const struct requests *requests, unsigned which, const char **name) {
    static const char *const results[REQUESTS_UNSERVED] = {"NOLEADER", "UNCERTAIN", "BUSY",
                                                           "NOSPACE"};
    unsigned result = requests_result_index(slice_of(results[which]));
    uint64_t count = 0;
    for (unsigned verb = 0; verb < REQUESTS_VERBS; verb++) {
        const char *command = requests_verb_name(verb);
        bool is_login = strcmp(command, "auth") == 0 || strcmp(command, "hello") == 0;
        count += is_login ? 0 : requests->verbs[verb].results[result];
    }
    *name = results[which];
    return count;
}

/* ---- recent rate and latency ---- */

static void take_sample(const struct requests *requests, struct rate_sample *sample) {
    struct histogram *all = &sample->all;
    const char *name;
    *sample = (struct rate_sample){.at_ms = sample->at_ms};
    for (unsigned i = 0; i < REQUESTS_VERBS; i++) {
        const struct histogram *one = &requests->verbs[i].duration;
        for (unsigned k = 0; k <= HISTOGRAM_BOUNDS; k++) {
            all->counts[k] += one->counts[k];
        }
        for (unsigned k = RESULT_IS_OK + 1; k < RESULT_NAMES; k++) {
            sample->errors += requests->verbs[i].results[k];
        }
    }
    for (unsigned i = 0; i < REQUESTS_UNSERVED; i++) {
        sample->unserved += requests_unserved(requests, i, &name);
    }
}

void rate_window_sample(struct rate_window *rate_window, const struct requests *requests,
                        uint64_t now_ms) {
    struct rate_sample *newest = &rate_window->samples[rate_window->next % RATE_WINDOW_SAMPLES];
    newest->at_ms = now_ms;
    take_sample(requests, newest);
    rate_window->next++;
}

static void write_rate(struct buffer *out, const char *name, uint64_t count, uint64_t span_ms) {
    buffer_printf(out, "%s_per_1000s:%" PRIu64 "\r\n", name,
                  span_ms > 0 ? count * 1000000 / span_ms : 0);
}

void rate_window_write(const struct rate_window *rate_window, struct buffer *out) {
    unsigned newest = rate_window->next - 1;
    unsigned oldest =
        rate_window->next > RATE_WINDOW_SAMPLES ? rate_window->next - RATE_WINDOW_SAMPLES : 0;
    if (rate_window->next == 0) {
        return;
    }
    const struct rate_sample *to = &rate_window->samples[newest % RATE_WINDOW_SAMPLES];
    const struct rate_sample *from = &rate_window->samples[oldest % RATE_WINDOW_SAMPLES];
    uint64_t served = histogram_count(&to->all) - histogram_count(&from->all);
    uint64_t span_ms = to->at_ms - from->at_ms;
    buffer_printf(out, "requests:%" PRIu64 "\r\n", histogram_count(&to->all));
    write_rate(out, "requests", served, span_ms);
    write_rate(out, "errors", to->errors - from->errors, span_ms);
    write_rate(out, "unserved", to->unserved - from->unserved, span_ms);
    buffer_printf(out, "latency_p50_us:%" PRIu64 "\r\nlatency_p99_us:%" PRIu64 "\r\n",
                  histogram_quantile(&from->all, &to->all, 500),
                  histogram_quantile(&from->all, &to->all, 990));
}

void requests_write_command(struct buffer *out, const char *name, uint64_t calls, uint64_t us,
                            uint64_t failed) {
    buffer_printf(out,
                  "cmdstat_%s:calls=%" PRIu64 ",usec=%" PRIu64
                  ",usec_per_call=%.2f,rejected_calls=0,failed_calls=%" PRIu64 "\r\n",
                  name, calls, us, (double)us / (double)calls, failed);
}

void requests_write_error(struct buffer *out, unsigned result, uint64_t count) {
    if (count > 0) {
        buffer_printf(out, "errorstat_%s:count=%" PRIu64 "\r\n", result_names[result], count);
    }
}

static uint64_t count_since(const struct requests *requests, const struct requests *since,
                            unsigned verb, unsigned result) {
    return requests->verbs[verb].results[result] -
           (since != NULL ? since->verbs[verb].results[result] : 0);
}

void requests_write_commands(const struct requests *requests, const struct requests *since,
                             struct buffer *out) {
    for (unsigned verb = 1; verb < REQUESTS_VERBS; verb++) {
        uint64_t calls = 0;
        for (unsigned result = 0; result < RESULT_NAMES; result++) {
            calls += count_since(requests, since, verb, result);
        }
        if (calls == 0) {
            continue;
        }
        uint64_t us = requests->verbs[verb].duration.sum_us -
                      (since != NULL ? since->verbs[verb].duration.sum_us : 0);
        requests_write_command(out, requests_verb_name(verb), calls, us,
                               calls - count_since(requests, since, verb, RESULT_IS_OK));
    }
}

void requests_write_errors(const struct requests *requests, const struct requests *since,
                           struct buffer *out) {
    for (unsigned result = RESULT_IS_OK + 1; result < RESULT_NAMES; result++) {
        uint64_t count = 0;
        for (unsigned verb = 0; verb < REQUESTS_VERBS; verb++) {
            count += count_since(requests, since, verb, result);
        }
        requests_write_error(out, result, count);
    }
}
