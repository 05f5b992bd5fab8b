/* Treats the input as the frames of a multiplexed connection, after a byte that sets the size of
 * the reads. The server must answer with valid frames, and release everything at the end. */
#include "base/assert.h"
#include "node/connections/dispatch.h"
#include "node/connections/multiplexer.h"
#include "node/metrics/status.h"
#include "node/sessions/auth/credentials.h"
#include "protocol/frame.h"

static struct buffer submitted; /* pointers to operations */
static uint64_t clock_ms;

static void submit(void *data, struct op *op) {
    (void)data;
    buffer_append(&submitted, &op, sizeof(void *));
}

static uint64_t now_ms(void *data) {
    (void)data;
    return clock_ms;
}

static enum error_code draw(void *data, void *bytes, size_t size, struct error *error) {
    (void)data;
    (void)error;
    memset(bytes, 7, size);
    return ERROR_NONE;
}

static const struct status *status(void *data) {
    static const struct status empty;
    (void)data;
    return &empty;
}

static void wake(void *data) {
    (void)data;
}

/* Every login fails, because other commands would need the rest of a node. */
static void refuse_logins(void) {
    while (submitted.size > 0) {
        struct op *op;
        struct result result = {0};
        submitted.size -= sizeof(void *);
        memcpy(&op, submitted.data + submitted.size, sizeof(void *));
        result_set_error(&result, ERROR_WRONGPASS, "%0200d", 0); /* Long replies fill windows. */
        op->done(op, &result);
        result_free(&result);
    }
}

static void check_output(struct session *parent, struct frame_decoder *decoder) {
    struct slice next;
    struct frame frame;
    while (output_peek(session_output(parent), &next, 1) > 0) {
        size_t size = next.size;
        while (decoder != NULL && next.size > 0) {
            enum frame_status decoded = frame_decode(decoder, &next, &frame);
            ASSERT(decoded != FRAME_INVALID);
        }
        session_consume_output(parent, session_output(parent), size);
    }
}

static struct session *open_parent(struct session_host *host) {
    static const char handshake[] = "CLIENT MULTIPLEX 32768\r\n";
    static const struct credentials credentials = {.required = true};
    const struct session_limits limits = {.cluster = "fuzz",
                                          .n_shards = 2,
                                          .max_value = MIB,
                                          .max_pipeline = 4,
                                          .max_output = 64 * KIB,
                                          .max_input = MIB};
    const struct session_port port = {
        .submit = submit, .now_ms = now_ms, .random = draw, .status = status};
    uint8_t *space;
    size_t size;
    session_host_init(host, &limits, &port);
    host->credentials = &credentials;
    struct session *parent = session_new(host, "peer", "local", wake, NULL);
    session_input_space(parent, &space, &size);
    memcpy(space, handshake, sizeof handshake);
    session_input_filled(parent, sizeof handshake - 1);
    check_output(parent, NULL);
    return parent;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static struct session_host host;
    struct frame_decoder decoder = {0};
    clock_ms = 1;
    struct session *parent = open_parent(&host);
    struct multiplexer *multiplexer = multiplexer_new(parent);
    for (size_t at = 1, step; at < size && !session_is_finished(parent); at += step) {
        step = size - at > data[0] ? data[0] + 1U : size - at;
        multiplexer_input(multiplexer, slice_make(data + at, step));
        if (++clock_ms % 3 == 0) {
            refuse_logins();
            multiplexer_check_timeouts(multiplexer, 50, 50);
        }
        do {
            session_host_begin_iteration(&host);
            multiplexer_resume(multiplexer);
            multiplexer_flush(multiplexer);
            check_output(parent, &decoder);
        } while (multiplexer_has_work(multiplexer));
    }
    multiplexer_free(multiplexer);
    session_free(parent);
    refuse_logins();
    ASSERT(host.n_sessions + host.n_lanes + host.n_operations == 0);
    ASSERT(host.memory.client_bytes == 0 && decoder.missing == 0);
    return 0;
}
