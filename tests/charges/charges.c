/* Measures the CPU time of the state machine per charged unit of work.
 *
 *     bench-charges FORMS                            checks that every command has a form
 *     bench-charges FORMS DIRECTORY ROUNDS [TEXT]    also runs the forms that contain the text
 *
 * The shard is reopened before each run, which undoes the previous one and empties the caches. */
#include <inttypes.h>

#include "node/machine/persist/instance.h"
#include "protocol/commands/table.h"
#include "tests/charges/repetition.h"
#include "tests/unit/node/machine/machine_fixture.h"
#include "tests/unit/node/sessions/session_fixture.h"

enum { NOMINAL_NS = 1000 / BUDGET_UNITS_PER_US, TOLERANCE = 5, LINE_SIZE = 512, ROUNDS_MAX = 99 };

static struct fixture f;
static uint64_t time_ms = UINT64_C(1700000000000);
static char line[LINE_SIZE];
static struct cost {
    double cpu_ms;
    uint64_t units;
    char error[80];
} cost;

static void require(bool holds, struct slice problem) {
    if (!holds) {
        fprintf(stderr, "%s: %.*s\n", line, (int)(problem.size < 200 ? problem.size : 200),
                (const char *)problem.data);
        exit(2);
    }
}

/* ---- the node ---- */

static void begin_entry(void) {
    batch_begin(&f.batch, time_ms, FIXTURE_QUOTA);
    command_batch_set_budget(f.batch.data, f.options.budget_bytes);
}

static struct result execute(const struct op *op) {
    const struct command command = command_view(buffer_slice(&op->command));
    const struct command grant = {.kind = COMMAND_GRANT_CREDIT, .project = command.project};
    struct result result = {0};
    unsigned n_done;
    begin_entry();
    batch_add(&f.batch, &grant, (struct slice[]){SLICE_U64(UINT64_MAX)}, 1);
    command_batch_add(&f.batch, (struct gateway_request_id){1, 2, 3}, buffer_slice(&op->command));
    double began_ms = fixture_cpu_ms();
    enum error_code code = op->is_write
                               ? fixture_try_apply_only(&f)
                               : machine_read(f.machine, &command, 1, &result, &n_done, &f.error);
    cost.cpu_ms += fixture_cpu_ms() - began_ms;
    cost.units += LIMIT_COMMAND_WORK - f.machine->keyspace.budget.total.work;
    require(code == ERROR_NONE, slice_of(f.error.message));
    if (op->is_write) {
        result = f.results[1];
        f.results[1] = (struct result){0};
    }
    return result;
}

/* Every claim of a job gets the receipt 1. */
static enum error_code fill_zeros(void *data, void *bytes, size_t size, struct error *error) {
    (void)data;
    (void)error;
    memset(bytes, 0, size);
    return ERROR_NONE;
}

static void start_node(void) {
    struct session_limits limits = session_fixture_limits(1);
    limits.n_shards = 1;
    limits.max_value = 16 * MIB;
    limits.max_input = limits.max_output = GIB;
    session_fixture_begin(limits, (struct session_port){.random = fill_zeros});
    t.status.n_shards = 1;
    t.status.level = MACHINE_LEVEL_MAX;
    fixture_begin(&f, ".");
    f.options.rows_bytes = f.options.filter_bytes = 16 * MIB;
    f.options.budget_bytes = 384 * MIB;
    fixture_open(&f);
    begin_entry();
    fixture_add_levels(&f.batch);
    fixture_apply(&f);
}

/* A form that fails would measure the wrong thing. No value of a form looks like an error. */
static void check_output(void) {
    for (struct slice part; output_peek(session_output(t.session), &part, 1) > 0;) {
        const uint8_t *end = part.data + part.size - 1;
        for (const uint8_t *at = part.data; (at = memchr(at, '-', (size_t)(end - at))); at++) {
            if (at[1] >= 'A' && at[1] <= 'Z' && cost.error[0] == '\0') {
                struct slice rest = slice_make(at, (size_t)(end - at));
                struct slice text = slice_cut(&rest, '\r');
                snprintf(cost.error, sizeof cost.error, "%.*s", (int)text.size, (const char *)at);
            }
        }
        output_consume(session_output(t.session), part.size);
        session_sent(t.session, part.size);
    }
}

static void run_command(struct slice text) {
    struct buffer words = {0};
    char header[16];
    unsigned n = 0;
    while (text.size > 0) {
        struct slice word = slice_cut(&text, ' ');
        if (word.size > 0) {
            buffer_put_u8(&words, '$');
            buffer_put_decimal(&words, word.size);
            buffer_put_text(&words, "\r\n");
            buffer_append_slice(&words, word);
            buffer_put_text(&words, "\r\n");
            n++;
        }
    }
    snprintf(header, sizeof header, "*%u\r\n", n);
    feed(header);
    feed_bytes(t.session, words.data, words.size);
    buffer_free(&words);
    do {
        for (unsigned i = 0; i < t.n_ops; i++) {
            complete(i, execute(t.ops[i]));
        }
        t.n_ops = 0;
        session_host_begin_iteration(&t.host);
        if (session_needs_resume(t.session)) {
            session_resume(t.session);
        }
        check_output();
    } while (t.n_ops > 0 || session_needs_resume(t.session));
}

/* ---- forms ---- */

static void run_line(void) {
    char *commands, transaction[2 * LINE_SIZE];
    unsigned long count = strtoul(line, &commands, 10);
    snprintf(transaction, sizeof transaction, "MULTI;<%lu*%s;>EXEC", count, commands);
    struct buffer text = repetition_expand(slice_of(count > 0 ? transaction : line), GIB);
    for (struct slice rest = buffer_slice(&text); rest.size > 0;) {
        run_command(slice_cut(&rest, ';'));
    }
    buffer_free(&text);
}

/* Returns false at the end of the section. */
static bool next_line(FILE *file) {
    while (fgets(line, sizeof line, file) != NULL && line[0] != '=') {
        line[strcspn(line, "\n")] = '\0';
        if (line[0] != '\0' && line[0] != '#') {
            return true;
        }
    }
    return false;
}

/* The other commands never reach a project's keys. Scripts are limited by their measured time. */
static bool needs_form(const struct verb *verb) {
    bool uses_shard = (verb->flags & (VERB_READONLY | VERB_WRITE)) != 0 &&
                      (verb->flags & (VERB_QUEUED | VERB_GUEST)) != 0;
    return (verb_has_keys(verb) || uses_shard) &&
           (verb->flags & (VERB_CONTAINER | VERB_SCRIPT)) == 0;
}

static const struct verb *verb_at(const char *text) {
    struct slice rest = slice_make(text, strcspn(text, ";")), argv[2];
    argv[0] = slice_cut(&rest, ' ');
    argv[1] = slice_cut(&rest, ' ');
    const struct verb *verb = verb_resolve_subcommand(verb_find(argv[0]), 2, argv);
    require(verb != NULL, slice_of("unknown command"));
    return verb;
}

static bool covers_all_commands(FILE *file) {
    bool has_form[VERB_COUNT] = {0}, covers = true;
    while (next_line(file)) {
    }
    while (next_line(file)) {
        for (const char *at = line; at != NULL; at = strchr(at + 1, ';')) {
            has_form[verb_at(at + strspn(at, "0123456789 ;<*>"))->index] = true;
        }
    }
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        if (needs_form(&verb_table()[i]) && !has_form[i]) {
            fprintf(stderr, "%s has no costly form\n", verb_table()[i].name);
            covers = false;
        }
    }
    rewind(file);
    return covers;
}

static int compare_times(const void *a, const void *b) {
    const struct cost *x = a, *y = b;
    return (x->cpu_ms > y->cpu_ms) - (x->cpu_ms < y->cpu_ms);
}

/* Reports the median of the rounds, and returns whether it is within the tolerance. */
static bool measure_line(size_t rounds) {
    struct cost costs[ROUNDS_MAX] = {0};
    for (size_t i = 0; i < rounds; i++) {
        fixture_crash(&f);
        run_command(slice_of("SELECT 0"));
        cost = (struct cost){0};
        run_line();
        costs[i] = cost;
    }
    qsort(costs, rounds, sizeof costs[0], compare_times);
    const struct cost median = costs[rounds / 2];
    double ns = median.cpu_ms * 1e6 / (double)(median.units > 0 ? median.units : 1);
    const char *verdict = median.error[0] != '\0'       ? median.error
                          : ns > NOMINAL_NS * TOLERANCE ? "undercharged"
                          : ns * TOLERANCE < NOMINAL_NS ? "overcharged"
                                                        : "";
    printf("%9.1f %8.1f %9" PRIu64 " %-12s %.70s\n", ns, median.cpu_ms, median.units, verdict,
           line);
    fflush(stdout);
    return verdict[0] == '\0';
}

static bool measure_forms(FILE *file, size_t rounds, const char *filter) {
    unsigned n = 0, n_within = 0;
    start_node();
    while (next_line(file)) {
        run_line();
        require(cost.error[0] == '\0', slice_of(cost.error));
    }
    time_ms += 1000;
    begin_entry();
    fixture_apply(&f);
    printf("  ns/unit   CPU ms     units\n");
    while (next_line(file)) {
        if (strstr(line, filter) != NULL) {
            n_within += measure_line(rounds);
            n++;
        }
    }
    printf("%u of %u forms are within %d times the nominal %d ns per unit\n", n_within, n,
           TOLERANCE, NOMINAL_NS);
    fixture_crash(&f);
    fixture_end(&f);
    return n > 0 && n_within == n;
}

int main(int argc, char **argv) {
    size_t rounds = argc > 3 ? strtoul(argv[3], NULL, 10) : 0;
    bool is_valid = argc == 2 || (rounds > 0 && rounds <= ROUNDS_MAX);
    FILE *file = is_valid ? fopen(argv[1], "re") : NULL;
    if (file == NULL) {
        fputs("usage: bench-charges FORMS [DIRECTORY ROUNDS [TEXT]]\n", stderr);
        return 2;
    }
    require(argc == 2 || chdir(argv[2]) == 0, slice_of("cannot enter the directory"));
    bool passes = covers_all_commands(file) &&
                  (argc == 2 || measure_forms(file, rounds, argc > 4 ? argv[4] : ""));
    fclose(file);
    return passes ? 0 : 1;
}
