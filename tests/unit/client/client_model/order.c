/* Calls on a few shared keys, and the fake nodes' side of ONCE ... AFTER. Every execution gets the
 * next number of a counter and returns it, so the replies show in which order the calls ran. */
#include "client/src/client.h"
#include "tests/unit/client/client_model/model.h"

enum { ORDERED_CALLS_MAX = 1000, KEYS = 3, ALL_KEYS = (1 << KEYS) - 1 };

/* Later writes do not wait for an observer. */
enum access { ACCESS_READ, ACCESS_OBSERVE, ACCESS_WRITE };

struct ordered_call {
    unsigned handle;
    unsigned keys; /* a bit for each */
    enum access access;
    bool is_complete;
    uint64_t completed_ms;
    int error;
    int64_t reply;
    int64_t execution; /* the latest one, or 0 */
    /* the number under which a session has stored the result */
    const struct once_session *session;
    unsigned sequence;
    bool is_forgotten; /* The result was too large to keep. */
    const char *command;
    char label[16];
};

static struct ordered_call calls[ORDERED_CALLS_MAX];
static unsigned n_calls;
static unsigned n_checked;
static int64_t n_executions;

void order_model_start(void) {
    n_calls = n_checked = 0;
    n_executions = 0;
}

static void on_reply(void *data, ikv_reply *reply) {
    struct ordered_call *call = data;
    REQUIRE(!call->is_complete, call->label);
    call->is_complete = true;
    call->completed_ms = clock_now_ms();
    call->error = ikv_reply_error(reply);
    call->reply = call->error == IKV_OK ? ikv_reply_value(reply)->integer : 0;
    model.n_pending--;
}

void order_model_call(ikv_project *project, unsigned handle, uint32_t timeout_ms) {
    /* "K" stands for a key, "@" for the label of the call, and "L" for a large value. */
    static const struct {
        unsigned weight;
        enum access access;
        const char *words[6];
    } shapes[] = {
        {30, ACCESS_WRITE, {"APPEND", "K", "@"}},
        {2, ACCESS_WRITE, {"HSET", "K", "@", "L"}},
        {8, ACCESS_WRITE, {"SMOVE", "K", "K", "@"}},
        {8, ACCESS_WRITE, {"EVAL", "@", "1", "K"}},
        {2, ACCESS_WRITE, {"FLUSHDB", "@"}},
        {34, ACCESS_READ, {"HGET", "K", "@"}},
        {8, ACCESS_READ, {"MGET", "K", "K", "@"}},
        {4, ACCESS_OBSERVE, {"EVAL_RO", "@", "1", "K"}},
        {4, ACCESS_OBSERVE, {"BROWSE", "K", "FROM", "@"}},
    };
    static const char *const names[KEYS] = {"a", "b", "c"};
    static const char large[270000];
    unsigned shape = 0;
    for (unsigned left = draw(100); left >= shapes[shape].weight; shape++) {
        left -= shapes[shape].weight;
    }
    if (model.ordered_key != NULL && strcmp(shapes[shape].words[0], "FLUSHDB") == 0) {
        shape = 0;
    }
    REQUIRE(n_calls < ORDERED_CALLS_MAX, "calls");
    struct ordered_call *call = &calls[n_calls];
    *call = (struct ordered_call){.handle = handle, .access = shapes[shape].access};
    call->command = shapes[shape].words[0];
    snprintf(call->label, sizeof call->label, "@call%u", n_calls++);
    ikv_bytes argv[6];
    size_t argc = 0;
    for (const char *word; (word = shapes[shape].words[argc]) != NULL; argc++) {
        if (strcmp(word, "K") == 0) {
            unsigned key = draw(2) ? 0 : draw(KEYS);
            key = model.ordered_key != NULL ? (unsigned)(model.ordered_key[0] - 'a') : key;
            call->keys |= 1U << key;
            word = names[key];
        }
        word = strcmp(word, "@") == 0 ? call->label : word;
        argv[argc] = strcmp(word, "L") == 0 ? (ikv_bytes){large, sizeof large} : ikv_text(word);
    }
    call->keys = call->keys != 0 ? call->keys : ALL_KEYS;
    model.n_pending++;
    REQUIRE(ikv_command_async(project, argc, argv, timeout_ms, on_reply, call) == IKV_OK,
            call->label);
}

static const struct ordered_call *find_result(const struct once_session *session,
                                              unsigned sequence) {
    for (unsigned i = 0; i < n_calls; i++) {
        if (calls[i].session == session && calls[i].sequence == sequence) {
            return &calls[i];
        }
    }
    return NULL;
}

static bool has_missing_predecessor(const struct once_prefix *once, unsigned done) {
    for (size_t at = 0; at < once->after.size; at++) {
        if (at == 0 || once->after.data[at - 1] == ',') {
            unsigned number = number_in(slice_make(once->after.data + at, once->after.size - at));
            REQUIRE(number < once->sequence, "AFTER names lower numbers");
            if (number != 0 && number >= done && find_result(once->session, number) == NULL) {
                return true;
            }
        }
    }
    return false;
}

static void execute(struct ordered_call *call, const struct once_prefix *once) {
    if (call->access == ACCESS_WRITE) {
        REQUIRE(call->execution == 0, call->label);
        REQUIRE(!call->is_complete || ikv_outcome(call->error) != IKV_OUTCOME_NOT_DONE,
                call->label);
    }
    call->execution = ++n_executions;
    if (once->session != NULL) {
        call->session = once->session;
        call->sequence = once->sequence;
        call->is_forgotten = call->access == ACCESS_READ && draw(4) == 0;
    }
}

void order_model_execute(struct stream *stream, const struct once_prefix *once, unsigned done) {
    struct slice request = buffer_slice(&stream->request);
    const uint8_t *label = memchr(request.data, '@', request.size);
    struct ordered_call *call =
        &calls[number_in(slice_make(label, request.size - (size_t)(label - request.data)))];
    const struct ordered_call *stored =
        once->session != NULL ? find_result(once->session, once->sequence) : NULL;
    REQUIRE(stored == NULL || stored == call, call->label);
    if (once->sequence < done || (stored != NULL && stored->is_forgotten)) {
        REQUIRE(once->sequence >= done || call->is_complete, call->label);
        buffer_printf(&stream->out, "-FORGOTTEN no result\r\n");
        return;
    }
    if (stored == NULL && has_missing_predecessor(once, done)) {
        buffer_printf(&stream->out, "-BUSY a predecessor has not taken effect\r\n");
        return;
    }
    if (model.is_key_a_stuck && (call->keys & 1) != 0) {
        buffer_printf(&stream->out, "-TRYAGAIN later\r\n");
        return;
    }
    if (stored == NULL) {
        execute(call, once);
    }
    if (model.ordered_call_ms > 0) {
        stream->silent_until_ms = clock_now_ms() + model.ordered_call_ms;
    }
    if (draw_fault()) {
        buffer_printf(&stream->out, "-UNCERTAIN executed\r\n");
    } else {
        resp_write_integer(&stream->out, call->execution);
    }
}

static bool must_precede(const struct ordered_call *earlier, const struct ordered_call *later) {
    return earlier->handle == later->handle && (earlier->keys & later->keys) != 0 &&
           (earlier->access == ACCESS_WRITE ||
            (earlier->access == ACCESS_READ && later->access == ACCESS_WRITE));
}

static void require_order(const struct ordered_call *earlier, const struct ordered_call *later) {
    char both[64];
    if (earlier->reply >= later->reply) {
        snprintf(both, sizeof both, "%s %s, then %s %s", earlier->command, earlier->label,
                 later->command, later->label);
        model_fail(__FILE__, __LINE__, "the order of calls", both);
    }
}

/* The latest progress of the calls that a call waits for restarts its timeout. It can still spend
 * that timeout in a lane behind other calls, and then the later calls on its keys may fail too. */
static void require_due_timeout(const struct ordered_call *later) {
    uint64_t progress_ms = 0;
    for (const struct ordered_call *earlier = calls; earlier < later; earlier++) {
        if (earlier->error != IKV_OK && earlier->access != ACCESS_OBSERVE &&
            (earlier->keys & later->keys) != 0 && earlier->completed_ms <= later->completed_ms) {
            return;
        }
        if (must_precede(earlier, later) && earlier->completed_ms > progress_ms) {
            progress_ms = earlier->completed_ms;
        }
    }
    REQUIRE(later->completed_ms >= progress_ms + DEFAULT_TIMEOUT_MS, later->label);
}

void order_model_require_due_timeouts(void) {
    for (unsigned i = 0; i < n_calls; i++) {
        if (calls[i].error != IKV_OK) {
            require_due_timeout(&calls[i]);
        }
    }
}

unsigned order_model_check(void) {
    unsigned n_failed = 0;
    for (; n_checked < n_calls; n_checked++) {
        const struct ordered_call *later = &calls[n_checked];
        REQUIRE(later->is_complete, later->label);
        n_failed += later->error != IKV_OK;
        if (later->access == ACCESS_WRITE && later->execution != 0) {
            REQUIRE(ikv_outcome(later->error) != IKV_OUTCOME_NOT_DONE, later->label);
        }
        for (unsigned i = 0; i < n_checked && later->error == IKV_OK; i++) {
            if (calls[i].error == IKV_OK && must_precede(&calls[i], later)) {
                require_order(&calls[i], later);
            }
        }
    }
    return n_failed;
}
