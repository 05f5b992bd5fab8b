/* bench-spread: SETs at a fixed rate to many projects through libinvokekv, which sends each to its
 * shard's leader and follows it when it moves. bench/run placement uses it. */
#include <inttypes.h>
#include <invoke_kv.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/number.h"
#include "base/prng.h"
#include "bench/load/machine.h"
#include "client/cli/histogram.h"

static const char usage[] =
    "Usage: bench-spread SEEDS RATE PROJECT...\n"
    "Prints \"ready\" when each project has taken a write. Then sends RATE SETs a second, each to\n"
    "one of the projects at random, until standard input ends, and prints what came of them as\n"
    "JSON.\n";

enum { KEYS = 100 /* per project */, VALUE_SIZE = 100, NS_S = 1000000000 };

/* The client runs without its own thread, so this state needs no lock. */
struct spread {
    ikv_client *client;
    ikv_project **projects;
    size_t n_projects;
    uint64_t rate;
    struct prng prng;
    uint64_t n_sent;
    uint64_t n_failed;
    struct histogram took_ns; /* latency of successful writes */
};

struct write {
    struct spread *spread;
    uint64_t due_ns; /* scheduled send time, so that latency includes queueing */
};

static _Noreturn void complain(const char *what, const char *why) {
    fprintf(stderr, "bench-spread: %s: %s\n", what, why);
    exit(2);
}

static ikv_bytes value(void) {
    static const char zeros[VALUE_SIZE];
    return ikv_bytes_of(zeros, sizeof zeros);
}

static void note_failure(struct spread *spread, int error, const char *message) {
    if (spread->n_failed++ == 0) {
        fprintf(stderr, "bench-spread: a write failed: %s; %s\n", ikv_strerror(error), message);
    }
}

static void take_answer(void *data, ikv_reply *reply) {
    struct write *write = data;
    if (ikv_reply_error(reply) == IKV_OK) {
        histogram_add(&write->spread->took_ns, now_ns() - write->due_ns);
    } else {
        note_failure(write->spread, ikv_reply_error(reply), ikv_reply_message(reply));
    }
    mem_free(write);
}

static void send_write(struct spread *spread, uint64_t due_ns) {
    char key[32];
    (void)snprintf(key, sizeof key, "spread:%" PRIu64, prng_below(&spread->prng, KEYS));
    ikv_project *project = spread->projects[prng_below(&spread->prng, spread->n_projects)];
    struct write *write = mem_alloc(sizeof *write);
    *write = (struct write){.spread = spread, .due_ns = due_ns};
    spread->n_sent++;
    int error = ikv_set_async(project, ikv_text(key), value(), NULL, 0, take_answer, write);
    if (error != IKV_OK) {
        note_failure(spread, error, "it was not sent");
        mem_free(write);
    }
}

/* Runs the client for at most `wait_ns`. Returns false once `input` has ended. */
static bool dispatch(struct spread *spread, int input, uint64_t wait_ns) {
    struct pollfd watched[] = {{.fd = ikv_descriptor(spread->client), .events = POLLIN},
                               {.fd = input, .events = POLLIN}};
    const struct timespec wait = {.tv_sec = (time_t)(wait_ns / NS_S),
                                  .tv_nsec = (long)(wait_ns % NS_S)};
    char ignored;
    if (ppoll(watched, 2, &wait, NULL) > 0 && watched[0].revents != 0) {
        (void)ikv_dispatch(spread->client);
    }
    return watched[1].revents == 0 || read(input, &ignored, 1) > 0;
}

static void run(struct spread *spread) {
    uint64_t started_ns = now_ns();
    uint64_t wait_ns = 0;
    while (dispatch(spread, STDIN_FILENO, wait_ns)) {
        uint64_t now = now_ns();
        uint64_t due_ns;
        while ((due_ns = started_ns + spread->n_sent * NS_S / spread->rate) <= now) {
            send_write(spread, due_ns);
        }
        wait_ns = due_ns - now;
    }
    while (spread->took_ns.count + spread->n_failed < spread->n_sent) {
        (void)dispatch(spread, -1, NS_S);
    }
}

static void open_client(struct spread *spread, const char *seeds) {
    char message[200];
    ikv_options *options = ikv_options_new();
    if (options == NULL || ikv_options_set_number(options, IKV_OPTION_THREAD, 0) != IKV_OK) {
        complain("options", ikv_last_message());
    }
    if (ikv_open(seeds, options, &spread->client, message, sizeof message) != IKV_OK) {
        complain(seeds, message);
    }
    ikv_options_free(options);
}

/* The first write opens the connection and the idempotency session. */
static void open_project(struct spread *spread, const char *name) {
    ikv_project **project = &spread->projects[spread->n_projects++];
    int stored;
    if (ikv_project_open(spread->client, name, NULL, IKV_LINEARIZABLE, 0, project) != IKV_OK ||
        ikv_set(*project, ikv_text("spread:0"), value(), NULL, 0, &stored) != IKV_OK) {
        complain(name, ikv_last_message());
    }
}

static double ms(const struct histogram *histogram, double share) {
    return (double)histogram_percentile(histogram, share) / 1e6;
}

int main(int argc, char **argv) {
    static struct spread spread;
    int64_t rate;
    if (argc < 4 || !number_parse_integer(slice_of(argv[2]), &rate) || rate < 1 || rate > 1000000) {
        fputs(usage, stderr);
        return 2;
    }
    spread.rate = (uint64_t)rate;
    spread.projects = mem_zalloc((size_t)argc, sizeof(ikv_project *));
    prng_seed(&spread.prng, now_ns());
    open_client(&spread, argv[1]);
    for (int i = 3; i < argc; i++) {
        open_project(&spread, argv[i]);
    }
    printf("ready\n");
    (void)fflush(stdout);
    run(&spread);
    printf("{\"writes\": %" PRIu64 ", \"failed\": %" PRIu64
           ", \"p50_ms\": %.4f, \"p99_ms\": %.4f, \"max_ms\": %.4f}\n",
           spread.took_ns.count, spread.n_failed, ms(&spread.took_ns, 0.5),
           ms(&spread.took_ns, 0.99), ms(&spread.took_ns, 1));
    for (size_t i = 0; i < spread.n_projects; i++) {
        ikv_project_close(spread.projects[i]);
    }
    (void)ikv_close(spread.client);
    mem_free(spread.projects);
    return 0;
}
