/* Clients exchange large values in bursts, which fill links and log segments. A value's first byte
 * determines its size and content, so every reply can be checked by itself. */
#include <stdio.h>
#include <string.h>

#include "base/limits.h"
#include "tests/sim/faults/pressure.h"
#include "tests/sim/workloads/worker.h"

enum { SIZE_STEP = 2000, LETTERS = 26, BURST_MAX = 12, MEAN_GAP_MS = 400 };

struct bulk_client {
    struct worker worker;
    uint64_t next_burst_ns;
    bool owes_long_request;
};

static void bulk_init(struct worker *worker, unsigned number) {
    snprintf(worker->project, sizeof worker->project, "bulk-%u", number);
    ((struct bulk_client *)worker)->owes_long_request = number == 0;
}

/* The largest values exceed the smallest log segment. */
static size_t size_of(uint8_t letter) {
    return letter >= 'x' ? 140 * KIB : (size_t)(letter - 'a' + 1) * SIZE_STEP;
}

static void add_exchange(struct buffer *commands) {
    uint8_t letter = (uint8_t)('a' + kernel_random(LETTERS));
    uint8_t *value = memset(sim_alloc(size_of(letter)), letter, size_of(letter));
    line_add_command(commands, slice_make(value, size_of(letter)), "GETSET value");
    sim_free(value);
}

static void add_long_request(struct buffer *commands) {
    struct buffer text = {0};
    buffer_append_slice(&text, slice_of("SREM missing"));
    for (unsigned i = 0; i <= LIMIT_RESP_ARGS; i++) {
        buffer_append_slice(&text, slice_of(" m"));
    }
    buffer_put_u8(&text, 0);
    line_add_command(commands, (struct slice){0}, (const char *)text.data);
    buffer_free(&text);
}

static void bulk_act(struct worker *worker) {
    struct bulk_client *client = (struct bulk_client *)worker;
    struct buffer commands = {0};
    if (!pressure_is_on() || kernel_now() < client->next_burst_ns) {
        worker_send(worker, pressure_is_on() ? "PING" : "EXISTS value");
        return;
    }
    client->next_burst_ns = kernel_now() + kernel_delay(MEAN_GAP_MS * SIM_MS);
    if (client->owes_long_request && kernel_random(4) == 0) {
        client->owes_long_request = false;
        add_long_request(&commands);
        worker->n_asked++;
    }
    for (uint64_t n = 1 + kernel_random(BURST_MAX); n > 0; n--, worker->n_asked++) {
        if (kernel_random(2) == 0) {
            add_exchange(&commands);
        } else {
            line_add_command(&commands, (struct slice){0}, "GET value");
        }
    }
    line_write(worker->line, &commands);
    buffer_free(&commands);
}

static bool is_intact(struct slice value) {
    return value.size > 0 && value.size == size_of(value.data[0]) &&
           memcmp(value.data, value.data + 1, value.size - 1) == 0;
}

static void bulk_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    /* A gateway refuses the long request until it knows that the cluster has feature level 6. */
    bool is_too_long =
        at == 0 && reply_has_error(value, "TOOBIG 65539 arguments exceed the limit of 65536");
    if (value->kind == LINE_ERROR && !worker_is_refusal(value) && !is_too_long) {
        worker_fail(worker, "unexpected error", value);
    }
    if (value->kind == LINE_BULK && !is_intact(value->text)) {
        worker_fail(worker, "a value that no client wrote", value);
    }
    cover_add("large replies checked", value->kind == LINE_BULK);
}

const struct worker_kind worker_bulk = {.size = sizeof(struct bulk_client),
                                        .is_patient = true,
                                        .init = bulk_init,
                                        .act = bulk_act,
                                        .reply = bulk_reply};
