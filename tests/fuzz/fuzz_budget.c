/* Sends the input to a project's connection, and executes its operations on an empty state machine.
 * An operation fails the test if it uses far more memory or work than its budget was charged. So
 * does a gateway whose work is out of proportion to the bytes that it receives and sends.
 *
 * A short input can describe large data: see repetition.h. */
#include <inttypes.h>
#include <sanitizer/allocator_interface.h>

#include "base/prng.h"
#include "node/machine/codec/admission.h"
#include "node/machine/persist/instance.h"
#include "node/sessions/auth/credentials.h"
#include "protocol/commands/table.h"
#include "tests/charges/repetition.h"
#include "tests/unit/node/machine/machine_fixture.h"
#include "tests/unit/node/sessions/session_fixture.h"

enum { INPUT_BYTES_MAX = 4 << 20, INPUT_CPU_MS = 300 };

/* The tolerances allow for buffers that double, and for the slowness of sanitizers. */
enum {
    MEMORY_FACTOR = 4,
    MEMORY_SLACK = 6 << 20, /* A handler may hold a few values of max_value, which is 1 MiB. */
    ALLOCATED_PER_UNIT = 16 * FOREST_BYTES_PER_COST,
    NS_PER_UNIT = 3000,
    GATEWAY_NS_PER_BYTE = 5000,
    CPU_SLACK_MS = 200
};

static struct fixture f;
static struct prng randomness;
static double machine_ms; /* for this input */

/* ---- measuring ---- */

static _Thread_local struct meter {
    const struct budget *budget; /* NULL between operations */
    int64_t live_bytes;
    int64_t peak_bytes;
    int64_t allocated_bytes;
    int64_t charged_bytes; /* the highest charge, because temporary memory is refunded */
} meter;

static void count_bytes(int64_t size) {
    int64_t charged = meter.budget->total.used_bytes;
    meter.live_bytes += size;
    meter.allocated_bytes += size > 0 ? size : 0;
    meter.peak_bytes = meter.live_bytes > meter.peak_bytes ? meter.live_bytes : meter.peak_bytes;
    meter.charged_bytes = charged > meter.charged_bytes ? charged : meter.charged_bytes;
}

static void on_malloc(const volatile void *block, size_t size) {
    (void)block;
    if (meter.budget != NULL) {
        count_bytes((int64_t)size);
    }
}

static void on_free(const volatile void *block) {
    if (meter.budget != NULL) {
        count_bytes(-(int64_t)__sanitizer_get_allocated_size(block));
    }
}

static void expect_at_most(const char *what, int64_t used, int64_t allowed) {
    if (used > allowed) {
        fprintf(stderr, "%s: %" PRId64 ", but the charges justify only %" PRId64 "\n", what, used,
                allowed);
        abort();
    }
}

/* A reply that was refused may have grown to its limit first. */
static size_t reply_bytes(const struct result *result) {
    bool is_refused = result->kind == RESULT_ERROR && result->code == ERROR_TOOBIG;
    if (result->kind == RESULT_RESULTS) {
        struct reader results = reader_make(buffer_slice(&result->data));
        for (uint32_t n = reader_u32(&results); n > 0 && !is_refused; n--) {
            const struct result_view each = result_next(&results);
            is_refused = each.kind == RESULT_ERROR && each.code == ERROR_TOOBIG;
        }
    }
    return result->data.size + (is_refused ? LIMIT_REPLY_SIZE : 0);
}

/* The arguments and the reply have their own limits, so a cost in proportion to them is bounded. */
static void check_charges(int64_t request_bytes, int64_t reply, double cpu_ms) {
    int64_t units = (int64_t)(meter.budget->max_work - meter.budget->total.work) + request_bytes +
                    reply / FOREST_BYTES_PER_COST;
    expect_at_most("peak bytes", meter.peak_bytes,
                   MEMORY_SLACK + MEMORY_FACTOR * (meter.charged_bytes + request_bytes + reply));
    expect_at_most("allocated bytes", meter.allocated_bytes,
                   MEMORY_SLACK + ALLOCATED_PER_UNIT * units);
    expect_at_most("CPU milliseconds", (int64_t)cpu_ms,
                   CPU_SLACK_MS + NS_PER_UNIT * units / 1000000);
}

/* ---- the node ---- */

static void begin_entry(void) {
    batch_begin(&f.batch, UINT64_C(1700000000000) + t.now_ms++, LIMIT_QUOTA_DEFAULT);
    command_batch_set_budget(f.batch.data, f.options.budget_bytes);
}

static struct result execute(const struct op *op) {
    struct slice bytes = buffer_slice(&op->command);
    struct result result = {0};
    struct command command;
    enum error_code code = admission_check_operation(bytes, op->is_write, &command, &f.error);
    if (code != ERROR_NONE) {
        result_set_error(&result, code, "%s", f.error.message);
        return result;
    }
    f.machine->keyspace.budget = budget_make(0, 0);
    meter = (struct meter){.budget = &f.machine->keyspace.budget};
    double began_ms = fixture_cpu_ms();
    if (op->is_write) {
        begin_entry();
        /* The grant keeps the write from being postponed. */
        batch_add(&f.batch,
                  &(struct command){.kind = COMMAND_GRANT_CREDIT, .project = slice_of("p")},
                  (struct slice[]){SLICE_U64(UINT64_MAX)}, 1);
        command_batch_add(&f.batch, (struct gateway_request_id){1, 2, 3}, bytes);
        fixture_apply_only(&f);
        result = f.results[1];
        f.results[1] = (struct result){0};
    } else {
        unsigned n_done;
        assert_int_equal(machine_read(f.machine, &command, 1, &result, &n_done, &f.error),
                         ERROR_NONE);
    }
    double cpu_ms = fixture_cpu_ms() - began_ms;
    check_charges((int64_t)bytes.size, (int64_t)reply_bytes(&result), cpu_ms);
    meter.budget = NULL;
    machine_ms += cpu_ms;
    return result;
}

static void execute_submitted(void) {
    for (unsigned i = 0; i < t.n_ops; i++) {
        complete(i, execute(t.ops[i]));
    }
    t.n_ops = 0;
    session_host_begin_iteration(&t.host);
}

static const char *converse(const char *command) {
    for (feed(command); t.n_ops > 0; resume()) {
        execute_submitted();
    }
    return sent();
}

static enum error_code fill_random(void *data, void *bytes, size_t size, struct error *error) {
    (void)data;
    (void)error;
    for (size_t i = 0; i < size; i++) {
        ((uint8_t *)bytes)[i] = (uint8_t)prng_next(&randomness);
    }
    return ERROR_NONE;
}

static void start_node(void) {
    static struct credentials credentials = {.required = true, .has_admin = true};
    struct session_limits limits = session_fixture_limits(1);
    f = (struct fixture){.options = {.path = "/fuzz",
                                     .cluster = "test",
                                     .is_in_memory = true,
                                     .rows_bytes = FIXTURE_ROWS_BYTES,
                                     .budget_bytes = COMMAND_BUDGET_UNIT}};
    limits.n_shards = 1;
    prng_seed(&randomness, 1);
    session_fixture_prepare(limits, (struct session_port){.random = fill_random});
    t.status.n_shards = 1;
    t.status.level = MACHINE_LEVEL_MAX;
    secret_digest(slice_of("admin-secret-0123456789"), credentials.admin);
    t.host.credentials = &credentials;
    fixture_open(&f);
    begin_entry();
    fixture_add_levels(&f.batch);
    fixture_apply_only(&f);
}

static void sign_in(void) {
    char login[256];
    t.session = open_session();
    assert_string_equal(converse("AUTH admin admin-secret-0123456789\n"), "+OK\r\n");
    const char *reply = converse("PROJECT CREATE p QUOTA 100000000 TOKEN READWRITE\n");
    snprintf(login, sizeof login, "AUTH p %.200s", reply + strcspn(reply, "\n") + 1);
    /* With the lowest limit, an operation that reaches the fuzzer's timeout has escaped it. */
    assert_int_not_equal(converse("PROJECT SET-LIMITS p work 1000000\n")[0], '-');
    session_free(t.session);
    t.session = open_session();
    assert_string_equal(converse(login), "+OK\r\n");
}

/* Passes on some input, and discards the output. Returns the size of both. */
static size_t transfer(struct reader *input) {
    size_t size = 0;
    if (input->rest.size > 0 && session_wants_read(t.session)) {
        uint8_t *data;
        session_input_space(t.session, &data, &size);
        size = size < input->rest.size ? size : input->rest.size;
        memcpy(data, reader_take(input, size).data, size);
        session_input_filled(t.session, size);
    }
    for (struct slice part; output_peek(session_output(t.session), &part, 1) > 0;) {
        output_consume(session_output(t.session), part.size);
        session_sent(t.session, part.size);
        size += part.size;
    }
    return size;
}

/* Nothing limits the total cost of a pipeline, so a long one is cut off. */
static void serve(struct reader input) {
    double began_ms = fixture_cpu_ms();
    int64_t bytes = 0;
    size_t size;
    machine_ms = 0;
    do {
        execute_submitted();
        if (session_needs_resume(t.session)) {
            session_resume(t.session);
        }
        size = transfer(&input);
        bytes += (int64_t)size;
    } while (fixture_cpu_ms() - began_ms < INPUT_CPU_MS &&
             (size > 0 || t.n_ops > 0 || session_needs_resume(t.session)));
    expect_at_most("CPU milliseconds of the gateway",
                   (int64_t)(fixture_cpu_ms() - began_ms - machine_ms),
                   CPU_SLACK_MS + GATEWAY_NS_PER_BYTE * bytes / 1000000);
}

/* ---- the input ---- */

size_t LLVMFuzzerMutate(uint8_t *data, size_t size, size_t max_size);
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size, unsigned seed);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void put_random_command(struct buffer *out, struct prng *prng) {
    static const char *const words[] = {"k",  "d", "d#", "g", "0",       "1",       "#",
                                        "-1", "-", "+",  "*", "1000000", "-100000", "<300*k >"};
    const struct verb *verb = &verb_table()[prng_below(prng, VERB_COUNT)];
    uint64_t argc = (uint64_t)abs(verb->arity) + (verb->arity < 0 ? prng_below(prng, 3) : 0);
    for (const char *at = verb->name; *at != '\0'; at++) {
        buffer_put_u8(out, (uint8_t)(*at == '|' ? ' ' : *at));
    }
    for (uint64_t i = strchr(verb->name, '|') != NULL ? 2 : 1; i < argc; i++) {
        uint64_t choices = i == (uint64_t)verb->keys.first ? 1 : sizeof words / sizeof words[0];
        buffer_printf(out, " %s", words[prng_below(prng, choices)]);
    }
    buffer_put_u8(out, '\n');
}

/* Half of the mutations append a transaction of commands from the table. */
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size, unsigned seed) {
    struct buffer added = {0};
    struct prng prng;
    prng_seed(&prng, seed);
    buffer_printf(&added, "\nMULTI\n<%d*", 1 << prng_below(&prng, 9));
    for (uint64_t n = 1 + prng_below(&prng, 2); n > 0; n--) {
        put_random_command(&added, &prng);
    }
    buffer_put_text(&added, ">EXEC\n");
    if (seed % 2 == 0 && size + added.size <= max_size) {
        memcpy(data + size, added.data, added.size);
        size += added.size;
    } else {
        size = LLVMFuzzerMutate(data, size, max_size);
    }
    buffer_free(&added);
    return size;
}

__attribute__((constructor)) static void install_hooks(void) {
    assert_true(__sanitizer_install_malloc_and_free_hooks(on_malloc, on_free));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct buffer expanded = repetition_expand(slice_make(data, size), INPUT_BYTES_MAX);
    start_node();
    sign_in();
    serve(reader_make(buffer_slice(&expanded)));
    session_free(t.session);
    t.session = NULL;
    for (unsigned i = 0; i < t.n_ops; i++) {
        complete_error(i, ERROR_BUSY, "the input was cut off");
    }
    assert_int_equal(session_fixture_end(NULL), 0);
    fixture_end(&f);
    buffer_free(&expanded);
    return 0;
}
