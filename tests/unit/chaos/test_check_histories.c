/* The judge of histories, for chaos runs and the simulator: histories with their verdict in
 * check_histories/, and random ones that are linearizable by construction. A history there:
 *
 *     == title
 *     WORKLOAD VERDICT [steps=N] [late=MS] [stale=MS] [from=MS] [wrong=MS-MS] [walls=MS-MS]
 *                      [steady=MS] [elect=MS-MS] ['words']
 *     CLIENT START-END OPERATION FIELD=VALUE ... [-> FIELD=VALUE ...]
 *     CLIENT START- OPERATION ...               its outcome is unknown
 *     CLIENT START-END OPERATION ... ! err=WHY  it failed
 *     CLIENT AT EVENT ...                       told by a watch
 *     *N+MS CLIENT ...                          N times, each so much later
 *     {"t":...                                  a line as it stands in a file
 *
 * Times are ms, fields those of history.h. The report must have the words. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/json.h"
#include "base/mem.h"
#include "base/prng.h"
#include "chaos/check/report.h"
#include "tests/unit/test.h"

struct judged {
    char title[100];
    char workload[20];
    char verdict[20];
    char words[100];
    struct check_options options;
    struct doubt doubt;
    struct history history;
    struct error error;
    uint64_t n;
    bool is_refused;
};

/* --- histories as text ------------------------------------------------------------------------ */

static void add_line(struct judged *judged, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void add_line(struct judged *judged, const char *format, ...) {
    char line[1000];
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    assert_true(size > 0 && (size_t)size < sizeof line);
    if (!judged->is_refused &&
        history_add_line(&judged->history, slice_of(line), &judged->error) != ERROR_NONE) {
        judged->is_refused = true;
    }
}

/* Appends FIELD=VALUE as a member of a JSON object; a value that is no JSON is a text. */
static void add_field(char *fields, size_t size, char *word) {
    size_t used = strlen(fields);
    char *value = strchr(word, '=');
    if (value == NULL) {
        fail_msg("'%s' is no field", word);
        return;
    }
    *value++ = '\0';
    for (char *at = value; (at = strchr(at, '~')) != NULL;) {
        *at = ' ';
    }
    const char *quote = json_is_value(slice_of(value)) ? "" : "\"";
    (void)snprintf(fields + used, size - used, ",\"%s\":%s%s%s", word, quote, value, quote);
}

static void add_operation(struct judged *judged, const char *text, double later) {
    char line[1000];
    char fields[2][500] = {"", ""};
    char *rest = NULL;
    (void)snprintf(line, sizeof line, "%s", text);
    unsigned client = (unsigned)atoi(strtok_r(line, " ", &rest));
    const char *times = strtok_r(NULL, " ", &rest);
    const char *op = strtok_r(NULL, " ", &rest);
    const char *outcome = "ok";
    unsigned part = 0;
    for (char *word = strtok_r(NULL, " ", &rest); word; word = strtok_r(NULL, " ", &rest)) {
        if (strcmp(word, "->") == 0 || strcmp(word, "!") == 0) {
            outcome = word[0] == '!' ? "fail" : outcome;
            part = 1;
            continue;
        }
        add_field(fields[part], sizeof fields[part], word);
    }
    double start = strtod(times, &rest) + later;
    const char *what = *rest == '-' ? "invoke" : "event";
    uint64_t n = *rest == '-' ? ++judged->n : 0;
    add_line(judged,
             "{\"t\":%.0f,\"w\":\"%s\",\"c\":%u,\"n\":%" PRIu64 ",\"e\":\"%s\",\"op\":\"%s\"%s}",
             start * 1e6, judged->workload, client, n, what, op, fields[0]);
    if (*rest == '-' && rest[1] != '\0') {
        double end = strtod(rest + 1, NULL) + later;
        add_line(judged, "{\"t\":%.0f,\"w\":\"%s\",\"c\":%u,\"n\":%" PRIu64 ",\"e\":\"%s\"%s}",
                 end * 1e6, judged->workload, client, n, outcome, fields[1]);
    }
}

static void add_text(struct judged *judged, const char *line) {
    unsigned times = 1;
    unsigned step = 0;
    if (line[0] == '{') {
        add_line(judged, "%s", line);
        return;
    }
    if (line[0] == '*') {
        assert_int_equal(sscanf(line, "*%u+%u", &times, &step), 2);
        line = strchr(line, ' ') + 1;
    }
    for (unsigned i = 0; i < times; i++) {
        add_operation(judged, line, (double)i * step);
    }
}

static void read_options(struct judged *judged, const char *text) {
    struct check_options *options = &judged->options;
    const char *at;
    unsigned from;
    unsigned to;
    *options = check_options_default();
    if ((at = strstr(text, "steps=")) != NULL) {
        options->limits.steps = strtoull(at + 6, NULL, 10);
    }
    if ((at = strstr(text, "late=")) != NULL) {
        options->late_ms = strtoull(at + 5, NULL, 10);
    }
    if ((at = strstr(text, "stale=")) != NULL) {
        options->stale_ms = strtoull(at + 6, NULL, 10);
    }
    if ((at = strstr(text, "from=")) != NULL) {
        options->late_from_ns = strtoull(at + 5, NULL, 10) * 1000000;
    }
    if ((at = strstr(text, "steady=")) != NULL) {
        options->steady_late_ms = strtoull(at + 7, NULL, 10);
    }
    static const char *const doubts[] = {[DOUBT_WRONG_CLOCKS] = "wrong=",
                                         [DOUBT_WALLS_COUNT] = "walls=",
                                         [DOUBT_NEW_LEADER] = "elect="};
    for (unsigned kind = 0; kind < sizeof doubts / sizeof doubts[0]; kind++) {
        if ((at = strstr(text, doubts[kind])) == NULL || sscanf(at + 6, "%u-%u", &from, &to) != 2) {
            continue;
        }
        judged->doubt.kind = (enum doubt_kind)kind;
        judged->doubt.from = from * UINT64_C(1000000);
        judged->doubt.to = to * UINT64_C(1000000);
        options->doubts = &judged->doubt;
        options->n_doubts = 1;
    }
}

static void read_head(struct judged *judged, const char *line) {
    assert_int_equal(sscanf(line, "%19s %19s", judged->workload, judged->verdict), 2);
    read_options(judged, line);
    const char *words = strchr(line, '\'');
    if (words != NULL) {
        (void)snprintf(judged->words, sizeof judged->words, "%.*s", (int)strlen(words) - 2,
                       words + 1);
    }
}

static void judge(struct judged *judged) {
    static const char *const verdicts[] = {"good", "violation", "undecided"};
    struct report report = {0};
    if (!judged->is_refused &&
        check_workload(&judged->history, workload_find(slice_of(judged->workload)),
                       &judged->options, &report, &judged->error) != ERROR_NONE) {
        judged->is_refused = true;
    }
    buffer_put_u8(&report.text, '\0');
    const char *verdict = judged->is_refused ? "refused" : verdicts[report.verdict];
    const char *said = judged->is_refused ? judged->error.message : (const char *)report.text.data;
    if (strcmp(verdict, judged->verdict) != 0 || strstr(said, judged->words) == NULL) {
        fail_msg("%s: %s, expected %s with '%s':\n%s", judged->title, verdict, judged->verdict,
                 judged->words, said);
    }
    report_free(&report);
    history_free(&judged->history);
}

static void judge_file(const char *name) {
    char path[500];
    char line[1000];
    unsigned n = 0;
    struct judged judged = {0};
    (void)snprintf(path, sizeof path, "%s/tests/unit/chaos/check_histories/%s.txt", SOURCE_DIR,
                   name);
    FILE *file = fopen(path, "re");
    assert_non_null(file);
    while (fgets(line, sizeof line, file) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        if (memcmp(line, "== ", 3) == 0) {
            judged = (struct judged){0};
            (void)snprintf(judged.title, sizeof judged.title, "%.99s", line + 3);
        } else if (line[0] == '\0' && judged.verdict[0] != '\0') {
            judge(&judged);
            n++;
        } else if (judged.title[0] != '\0' && judged.verdict[0] == '\0') {
            read_head(&judged, line);
        } else if (judged.title[0] != '\0') {
            add_text(&judged, line);
        }
    }
    judge(&judged);
    (void)fclose(file);
    print_message("%s: %u histories\n", name, n + 1);
}

TEST(keys) {
    judge_file("keys");
}

TEST(commands) {
    judge_file("commands");
}

TEST(collections) {
    judge_file("collections");
}

TEST(projects) {
    judge_file("projects");
}

TEST(reads) {
    judge_file("reads");
}

TEST(refused) {
    judge_file("refused");
}

/* --- histories that are linearizable by construction ------------------------------------------ */

enum { KEYS = 4, UNITS_MAX = 5000 };

/* An operation that takes effect at one moment, times in us. */
struct planned {
    uint64_t start;
    uint64_t point; /* UINT64_MAX: never */
    uint64_t end;   /* UINT64_MAX: unknown */
    unsigned client;
    unsigned kind;
    unsigned project;
    unsigned key;
    uint64_t number;
};

struct plan {
    size_t n;
    unsigned clients;
    unsigned unknown; /* per mille of the writes; half of them take effect, perhaps late */
    size_t n_per_project;
    bool is_broken; /* one read finds what was overwritten before it began */
};

/* Kinds: 0 to 2 set, 3 delete, 4 clear (or delete), from there on reads: 5 to 7 get, 8 count (or
 * get). */
enum { DELETE = 3, CLEAR, READS, COUNT = 8, KINDS };

static int by_point(const void *left, const void *right) {
    const struct planned *a = left;
    const struct planned *b = right;
    if (a->point != b->point) {
        return a->point < b->point ? -1 : 1;
    }
    return a->number < b->number ? -1 : 1;
}

/* In the order in which they take effect; those that never do come last. */
static struct planned *draw(const struct plan *plan, uint64_t seed) {
    struct planned *ops = mem_zalloc(plan->n, sizeof *ops);
    uint64_t *free_at = mem_zalloc(plan->clients, sizeof *free_at);
    struct prng prng;
    prng_seed(&prng, seed);
    for (size_t i = 0; i < plan->n; i++) {
        struct planned *op = &ops[i];
        size_t client = i % plan->clients;
        op->start = free_at[client] + prng_below(&prng, 2000);
        op->point = op->start + prng_below(&prng, 1000);
        op->end = op->point + 1 + prng_below(&prng, 1000);
        free_at[client] = op->end;
        op->client = (unsigned)client;
        op->kind = (unsigned)prng_below(&prng, KINDS);
        op->project = (unsigned)(i / plan->n_per_project);
        op->key = (unsigned)prng_below(&prng, KEYS);
        op->number = i + 1;
        if (op->kind < READS && prng_below(&prng, 1000) < plan->unknown) {
            bool happens = prng_below(&prng, 2) == 0;
            op->end = UINT64_MAX;
            op->point = happens ? op->point + prng_below(&prng, 20000) : UINT64_MAX;
        }
    }
    mem_free(free_at);
    qsort(ops, plan->n, sizeof *ops, by_point);
    return ops;
}

static void write_op(struct judged *judged, const struct planned *op, const char *name,
                     const char *fields, const char *answer) {
    static const char head[] = "{\"t\":%" PRIu64 ",\"w\":\"%s\",\"c\":%u,\"n\":%" PRIu64;
    char text[100];
    (void)snprintf(text, sizeof text, head, op->start * 1000, judged->workload, op->client,
                   op->number);
    add_line(judged, "%s,\"e\":\"invoke\",\"op\":\"%s\",\"p\":%u%s}", text, name, op->project,
             fields);
    if (op->end != UINT64_MAX) {
        (void)snprintf(text, sizeof text, head, op->end * 1000, judged->workload, op->client,
                       op->number);
        add_line(judged, "%s,\"e\":\"ok\"%s}", text, answer);
    }
}

/* What a key has, since when, and what it surely had before. No operation takes longer than 2 ms.
 */
struct kept {
    uint64_t value;
    uint64_t older;
    uint64_t since;
};

static void change(struct kept *kept, const struct planned *op, uint64_t value) {
    if (op->point != UINT64_MAX) {
        uint64_t older = op->start > kept->since + 2000 ? kept->value : 0;
        *kept = (struct kept){.value = value, .older = older, .since = op->point};
    }
}

static void write_random(struct judged *judged, const struct plan *plan, uint64_t seed) {
    static struct kept projects[UNITS_MAX][KEYS];
    bool is_project = strcmp(judged->workload, "clear") == 0;
    bool is_broken = plan->is_broken;
    struct planned *ops = draw(plan, seed);
    memset(projects, 0, sizeof projects);
    for (size_t i = 0; i < plan->n; i++) {
        const struct planned *op = &ops[i];
        struct kept *keys = projects[op->project];
        struct kept *kept = &keys[op->key];
        char key[40];
        char set[80];
        char answer[60];
        (void)snprintf(key, sizeof key, ",\"k\":\"k%u\"", op->key);
        (void)snprintf(set, sizeof set, "%s,\"v\":\"v%" PRIu64 "\"", key, op->number);
        if (op->kind < DELETE) {
            change(kept, op, op->number);
            write_op(judged, op, "set", set, "");
        } else if (op->kind == CLEAR && is_project) {
            for (unsigned k = 0; k < KEYS; k++) {
                change(&keys[k], op, 0);
            }
            write_op(judged, op, "clear", "", "");
        } else if (op->kind < READS) {
            (void)snprintf(answer, sizeof answer, ",\"v\":%d", kept->value != 0);
            change(kept, op, 0);
            write_op(judged, op, "delete", key, answer);
        } else if (op->kind == COUNT && is_project) {
            int n = 0;
            for (unsigned k = 0; k < KEYS; k++) {
                n += keys[k].value != 0 ? 1 : 0;
            }
            (void)snprintf(answer, sizeof answer, ",\"v\":%d", n);
            write_op(judged, op, "count", "", answer);
        } else {
            bool is_stale =
                is_broken && i > plan->n / 2 && kept->older != 0 && op->start > kept->since + 2000;
            uint64_t found = is_stale ? kept->older : kept->value;
            is_broken = is_broken && !is_stale;
            (void)snprintf(answer, sizeof answer,
                           found != 0 ? ",\"v\":\"v%" PRIu64 "\"" : ",\"v\":null", found);
            write_op(judged, op, "get", key, answer);
        }
    }
    assert_false(is_broken);
    mem_free(ops);
}

static void judge_random(const char *workload, const struct plan *plan, uint64_t seed) {
    struct judged judged = {.options = check_options_default()};
    (void)snprintf(judged.title, sizeof judged.title, "%s, seed %" PRIu64, workload, seed);
    (void)snprintf(judged.workload, sizeof judged.workload, "%s", workload);
    (void)snprintf(judged.verdict, sizeof judged.verdict, plan->is_broken ? "violation" : "good");
    write_random(&judged, plan, seed);
    judge(&judged);
}

TEST(random_histories) {
    for (uint64_t seed = 1; seed <= 20; seed++) {
        unsigned unknown = seed % 3 == 0 ? 0 : 40;
        const struct plan keys = {3000, 20, unknown, 1000, false};
        const struct plan projects = {3000, 10, unknown / 2, 600, false};
        judge_random("register", &keys, seed);
        judge_random("clear", &projects, seed);
    }
}

TEST(random_stale_reads) {
    const struct plan plan = {.n = 4000, .clients = 4, .n_per_project = 4000, .is_broken = true};
    for (uint64_t seed = 1; seed <= 10; seed++) {
        judge_random("register", &plan, seed);
        judge_random("clear", &plan, seed);
    }
}

/* A million operations of 64 clients on hot keys: reading and judging takes less than a minute of
 * processor time. */
TEST(million) {
#ifdef IKV_SANITIZED
    const struct plan plan = {.n = 50000, .clients = 64, .unknown = 4, .n_per_project = 2000};
#else
    const struct plan plan = {.n = 1000000, .clients = 64, .unknown = 4, .n_per_project = 2000};
#endif
    clock_t begin = clock();
    judge_random("register", &plan, 7);
    print_message("%zu operations in %.1f s\n", plan.n, (double)(clock() - begin) / CLOCKS_PER_SEC);
    if (getenv("IKV_TEST_SEED") != NULL) { /* Only the soak may depend on the machine's speed. */
        assert_true(clock() - begin < 60 * CLOCKS_PER_SEC);
    }
}

/* --- files ------------------------------------------------------------------------------------ */

#define BEGIN "{\"t\":5,\"w\":\"register\",\"c\":1,\"n\":1,\"e\":\"invoke\",\"op\":\"set\"}\n"
#define END "{\"t\":5,\"w\":\"register\",\"c\":1,\"n\":1,\"e\":\"ok\"}\n"

static void read_file(const char *text, size_t size, const char *reason) {
    char path[] = "/tmp/check-history-XXXXXX";
    struct history history = {0};
    struct error error = {0};
    int file = mkstemp(path);
    assert_true(file >= 0 && write(file, text, size) == (ssize_t)size && close(file) == 0);
    enum error_code code = history_read(&history, path, WORKLOADS, &error);
    if ((code == ERROR_NONE) != (reason == NULL) ||
        (reason != NULL && strstr(error.message, reason) == NULL)) {
        fail_msg("code %d: %s", (int)code, error.message);
    }
    history_free(&history);
    (void)unlink(path);
}

TEST(files) {
    static const char text[] = BEGIN END;
    static char large[70000];
    read_file("", 0, NULL);
    read_file(text, sizeof text - 1, NULL);
    read_file(text, sizeof text - 2, ": line 2: the line is cut off");
    read_file(BEGIN "{\n", sizeof BEGIN + 1, ": line 2: unexpected end of input");
    memset(large, ' ', sizeof large);
    memcpy(large, BEGIN, sizeof BEGIN - 1);
    read_file(large, sizeof large, ": line 2: longer than 65536 bytes");
}

TEST(memory_bound) {
    struct history history = {.memory_max = 1};
    struct error error = {0};
    struct slice line = slice_make((const uint8_t *)BEGIN, sizeof BEGIN - 2);
    assert_int_equal(history_add_line(&history, line, &error), ERROR_TOOBIG);
    history_free(&history);
}
