/* The `bench` command keeps a fixed number of requests in flight. Each reply starts the next
 * request on the client's thread, which therefore owns the statistics during the run. */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/random.h>

#include "base/json.h"
#include "base/mem.h"
#include "base/prng.h"
#include "client/cli/commands.h"
#include "client/cli/histogram.h"
#include "client/cli/progress.h"
#include "client/cli/units.h"
#include "os/clock.h"

enum {
    KEY_SIZE = 48,
    LOAD_KEYS = 500,
    LOAD_BYTES = 1024 * 1024,
    DELETE_KEYS = 1000,
    CLEANUP_TIMEOUT_MS = 30000
};

struct options {
    int64_t duration_ms;
    int64_t parallel;
    int64_t reads;
    int64_t keys;
    uint64_t size;
};

struct bench {
    struct cli *cli;
    struct options options;
    char run[24]; /* makes this run's keys unique */
    uint8_t *value;
    struct prng prng;
    pthread_mutex_t mutex;
    pthread_cond_t idle;
    /* Guarded by the mutex. */
    bool stopping;
    int64_t n_in_flight;
    uint64_t n_failed;
    int first_error;
    char first_message[256];
    struct histogram reads;
    struct histogram writes;
};

/* A sender has one request in flight at a time. */
struct sender {
    struct bench *bench;
    bool is_read;
    uint64_t started_ns;
};

static ikv_bytes key_of(const struct bench *bench, uint64_t number, char *key) {
    int size = snprintf(key, KEY_SIZE, "invoke-kv bench %s %" PRIu64, bench->run, number);
    return ikv_bytes_of(key, (size_t)size);
}

static void on_reply(void *data, ikv_reply *reply);

/* The caller holds the mutex. */
static int send_next(struct sender *sender) {
    struct bench *bench = sender->bench;
    char text[KEY_SIZE];
    ikv_bytes key = key_of(bench, prng_below(&bench->prng, (uint64_t)bench->options.keys), text);
    sender->is_read = prng_below(&bench->prng, 100) < (uint64_t)bench->options.reads;
    sender->started_ns = clock_monotonic_ns();
    ikv_project *project = bench->cli->project;
    return sender->is_read
               ? ikv_get_async(project, key, 0, on_reply, sender)
               : ikv_set_async(project, key, ikv_bytes_of(bench->value, bench->options.size), NULL,
                               0, on_reply, sender);
}

static void note_failure(struct bench *bench, int error, const char *message) {
    if (bench->n_failed++ == 0) {
        bench->first_error = error;
        snprintf(bench->first_message, sizeof bench->first_message, "%s",
                 *message != '\0' ? message : ikv_strerror(error));
    }
}

static void on_reply(void *data, ikv_reply *reply) {
    struct sender *sender = data;
    struct bench *bench = sender->bench;
    uint64_t took_ns = clock_monotonic_ns() - sender->started_ns;
    int error = ikv_reply_error(reply);
    pthread_mutex_lock(&bench->mutex);
    if (error == IKV_OK) {
        histogram_add(sender->is_read ? &bench->reads : &bench->writes, took_ns);
    } else {
        note_failure(bench, error, ikv_reply_message(reply));
    }
    /* A sender stops after an error, because requests that fail immediately would make it spin. */
    bool continues = !bench->stopping && error == IKV_OK;
    if (continues) {
        error = send_next(sender);
        continues = error == IKV_OK;
        if (!continues) {
            note_failure(bench, error, "");
        }
    }
    if (!continues && --bench->n_in_flight == 0) {
        pthread_cond_signal(&bench->idle);
    }
    pthread_mutex_unlock(&bench->mutex);
}

static void report_progress(struct bench *bench, struct progress *progress, uint64_t elapsed_ms) {
    uint64_t total_ms = (uint64_t)bench->options.duration_ms;
    struct progress_state state = {.done = elapsed_ms < total_ms ? elapsed_ms : total_ms,
                                   .total = total_ms};
    pthread_mutex_lock(&bench->mutex);
    state.count = bench->reads.count + bench->writes.count;
    pthread_mutex_unlock(&bench->mutex);
    state.bytes = state.count * bench->options.size;
    progress_update(progress, &state);
}

/* Runs the load, and returns the elapsed time in milliseconds. */
static uint64_t run_load(struct bench *bench, struct progress *progress) {
    size_t n = (size_t)bench->options.parallel;
    struct sender *senders = mem_zalloc(n, sizeof *senders);
    uint64_t started = clock_monotonic_ns();
    uint64_t elapsed_ms = 0;
    pthread_mutex_lock(&bench->mutex);
    for (size_t i = 0; i < n; i++) {
        senders[i].bench = bench;
        int error = send_next(&senders[i]);
        if (error == IKV_OK) {
            bench->n_in_flight++;
        } else {
            note_failure(bench, error, "");
        }
    }
    bool is_idle = bench->n_in_flight == 0;
    pthread_mutex_unlock(&bench->mutex);
    while (!is_idle && !cli_interrupted && elapsed_ms < (uint64_t)bench->options.duration_ms) {
        clock_sleep_ms(10);
        elapsed_ms = (clock_monotonic_ns() - started) / 1000000;
        report_progress(bench, progress, elapsed_ms);
        pthread_mutex_lock(&bench->mutex);
        is_idle = bench->n_in_flight == 0;
        pthread_mutex_unlock(&bench->mutex);
    }
    pthread_mutex_lock(&bench->mutex);
    bench->stopping = true;
    elapsed_ms = (clock_monotonic_ns() - started) / 1000000;
    while (bench->n_in_flight > 0) {
        pthread_cond_wait(&bench->idle, &bench->mutex);
    }
    pthread_mutex_unlock(&bench->mutex);
    mem_free(senders);
    return elapsed_ms > 0 ? elapsed_ms : 1;
}

/* Sets all keys once, so that reads find them. */
static int load_keys(struct bench *bench) {
    ikv_bytes keys[LOAD_KEYS];
    ikv_bytes values[LOAD_KEYS];
    char texts[LOAD_KEYS][KEY_SIZE];
    uint64_t batch_size = LOAD_BYTES / (bench->options.size + KEY_SIZE) + 1;
    batch_size = batch_size < LOAD_KEYS ? batch_size : LOAD_KEYS;
    uint64_t total = (uint64_t)bench->options.keys;
    for (uint64_t done = 0; done < total && !cli_interrupted;) {
        uint64_t n = total - done < batch_size ? total - done : batch_size;
        for (uint64_t i = 0; i < n; i++) {
            keys[i] = key_of(bench, done + i, texts[i]);
            values[i] = ikv_bytes_of(bench->value, bench->options.size);
        }
        int error = ikv_set_many(bench->cli->project, n, keys, values, CLEANUP_TIMEOUT_MS);
        if (error != IKV_OK) {
            return cli_fail_reply(bench->cli, error, NULL, "cannot create the benchmark's keys");
        }
        done += n;
    }
    return EXIT_OK;
}

static int delete_keys(struct bench *bench) {
    ikv_bytes keys[DELETE_KEYS];
    char texts[DELETE_KEYS][KEY_SIZE];
    uint64_t total = (uint64_t)bench->options.keys;
    for (uint64_t done = 0; done < total;) {
        uint64_t n = total - done < DELETE_KEYS ? total - done : DELETE_KEYS;
        for (uint64_t i = 0; i < n; i++) {
            keys[i] = key_of(bench, done + i, texts[i]);
        }
        int error = ikv_delete_many(bench->cli->project, n, keys, CLEANUP_TIMEOUT_MS, NULL);
        if (error != IKV_OK) {
            return cli_fail_reply(bench->cli, error, NULL,
                                  "cannot delete the benchmark's keys \"invoke-kv bench ...\"");
        }
        done += n;
    }
    return EXIT_OK;
}

/* --- results ---------------------------------------------------------------------------------- */

static const struct {
    const char *name;
    double share;
} percentiles[] = {{"p50", 0.50}, {"p90", 0.90}, {"p99", 0.99}, {"p99.9", 0.999}, {"max", 1.0}};

enum { PERCENTILES = sizeof percentiles / sizeof percentiles[0] };

static void print_row(struct cli *cli, const char *name, const struct histogram *histogram,
                      uint64_t elapsed_ms) {
    char text[UNITS_TEXT_SIZE];
    if (histogram->count == 0) {
        return;
    }
    cli_print(cli, "%-7s %12s", name,
              units_format_count(histogram->count * 1000 / elapsed_ms, text));
    cli_print(cli, " %9s", units_format_latency(histogram_mean(histogram), text));
    for (size_t i = 0; i < PERCENTILES; i++) {
        uint64_t value = histogram_percentile(histogram, percentiles[i].share);
        cli_print(cli, " %9s", units_format_latency(value, text));
    }
    cli_print(cli, "\n");
}

static void print_text(struct bench *bench, uint64_t elapsed_ms) {
    struct cli *cli = bench->cli;
    cli_print(cli, "%-7s %12s %9s", "", "per second", "mean");
    for (size_t i = 0; i < PERCENTILES; i++) {
        cli_print(cli, " %9s", percentiles[i].name);
    }
    cli_print(cli, "\n");
    print_row(cli, "reads", &bench->reads, elapsed_ms);
    print_row(cli, "writes", &bench->writes, elapsed_ms);
    if (bench->n_failed > 0) {
        cli_print(cli, "%" PRIu64 " failed; first error: %s\n", bench->n_failed,
                  bench->first_message);
    }
}

static void print_histogram(struct buffer *out, const char *name, const struct histogram *histogram,
                            uint64_t elapsed_ms) {
    json_open(out, name, '{');
    json_put_unsigned(out, "count", histogram->count);
    json_put_unsigned(out, "per_second", histogram->count * 1000 / elapsed_ms);
    json_put_unsigned(out, "mean_us", histogram_mean(histogram) / 1000);
    for (size_t i = 0; i < PERCENTILES; i++) {
        char member[16];
        snprintf(member, sizeof member, "%s_us", percentiles[i].name);
        json_put_unsigned(out, member,
                          histogram_percentile(histogram, percentiles[i].share) / 1000);
    }
    json_close(out, '}');
}

static void print_json(struct bench *bench, uint64_t elapsed_ms) {
    struct buffer *out = &bench->cli->out;
    json_open(&bench->cli->out, NULL, '{');
    json_put_unsigned(out, "elapsed_ms", elapsed_ms);
    json_put_integer(out, "parallel", bench->options.parallel);
    json_put_unsigned(out, "value_bytes", bench->options.size);
    json_put_unsigned(out, "failed", bench->n_failed);
    print_histogram(out, "reads", &bench->reads, elapsed_ms);
    print_histogram(out, "writes", &bench->writes, elapsed_ms);
    cli_json_close(bench->cli);
}

static int measure(struct bench *bench, struct progress *progress) {
    struct cli *cli = bench->cli;
    int code = load_keys(bench);
    if (code == EXIT_OK && !cli_interrupted) {
        progress->started_ns = clock_monotonic_ns();
        uint64_t elapsed_ms = run_load(bench, progress);
        struct progress_state state = {.done = 1, .total = 1};
        state.count = bench->reads.count + bench->writes.count;
        state.bytes = state.count * bench->options.size;
        progress_end(progress, &state, false);
        if (cli->json) {
            print_json(bench, elapsed_ms);
        } else {
            print_text(bench, elapsed_ms);
        }
        if (bench->n_failed > 0) {
            code = cli_exit_code(bench->first_error);
        }
    }
    int cleaned = delete_keys(bench);
    code = code != EXIT_OK ? code : cleaned;
    return cli_interrupted && code == EXIT_OK ? EXIT_INTERRUPTED : code;
}

/* --- the command ------------------------------------------------------------------------------ */

static int read_number(const struct cli *cli, const struct arguments *arguments, const char *name,
                       int64_t min, int64_t max, int64_t *number) {
    const char *text = argument_option(arguments, name);
    if (text != NULL && !units_parse_number(text, min, max, number)) {
        return cli_fail(cli, EXIT_USAGE,
                        "--%s must be a number from %" PRId64 " to %" PRId64 ", not '%s'", name,
                        min, max, text);
    }
    return EXIT_OK;
}

static int read_options(const struct cli *cli, const struct arguments *arguments,
                        struct options *options) {
    const char *duration = argument_option(arguments, "duration");
    const char *size = argument_option(arguments, "size");
    *options = (struct options){
        .duration_ms = 10000, .parallel = 64, .reads = 50, .keys = 1000, .size = 256};
    if (duration != NULL && !units_parse_duration(duration, &options->duration_ms)) {
        return cli_fail(cli, EXIT_USAGE, "--duration: '%s' is not a duration, such as 10s",
                        duration);
    }
    if (size != NULL && (!units_parse_size(size, &options->size) || options->size > 1024 * 1024)) {
        return cli_fail(cli, EXIT_USAGE, "--size: '%s' is not a size of up to 1MiB", size);
    }
    int code = read_number(cli, arguments, "parallel", 1, 10000, &options->parallel);
    code = code == EXIT_OK ? read_number(cli, arguments, "reads", 0, 100, &options->reads) : code;
    return code == EXIT_OK ? read_number(cli, arguments, "keys", 1, 1000000, &options->keys) : code;
}

int run_bench(struct cli *cli, const struct arguments *arguments) {
    struct bench *bench = mem_zalloc(1, sizeof *bench);
    struct progress progress;
    uint64_t seed = 0;
    bench->cli = cli;
    int code = read_options(cli, arguments, &bench->options);
    if (code == EXIT_OK) {
        code = progress_start(&progress, cli, argument_option(arguments, "progress"), "done",
                              "operation");
    }
    if (code == EXIT_OK && getrandom(&seed, sizeof seed, 0) != (ssize_t)sizeof seed) {
        code = cli_fail(cli, EXIT_LOCAL_ERROR, "cannot get random bytes");
    }
    if (code == EXIT_OK) {
        cli_catch_signals();
        prng_seed(&bench->prng, seed);
        snprintf(bench->run, sizeof bench->run, "%016" PRIx64, seed);
        /* Values are random, so that compression in the network or disk cannot inflate the
         * results. */
        bench->value = mem_alloc((size_t)bench->options.size + 1);
        for (uint64_t i = 0; i < bench->options.size; i++) {
            bench->value[i] = (uint8_t)prng_next(&bench->prng);
        }
        pthread_mutex_init(&bench->mutex, NULL);
        pthread_cond_init(&bench->idle, NULL);
        code = measure(bench, &progress);
        pthread_cond_destroy(&bench->idle);
        pthread_mutex_destroy(&bench->mutex);
        mem_free(bench->value);
    }
    mem_free(bench);
    return code;
}
