/* Generates load on counters and checks their values.
 *
 *     client_load [-c CA_FILE -s SECRET_FILE] [-p PAUSE_US] SEEDS NAME PROJECTS THREADS SECONDS
 *
 * Each thread increments and reads a counter in each of the projects NAME-0, NAME-1 and so on,
 * which must start empty. A counter must include all acknowledged increments, and may include those
 * with an unknown outcome. Calls block if there is a pause, and are otherwise mostly asynchronous.
 *
 * With SECONDS 0, the program runs until SIGTERM. It prints a JSON object, and exits with status 1
 * if a counter was wrong. -s names the secret of `admin`. */
#include "check.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <time.h>
#include <unistd.h>

enum { PROJECTS_MAX = 512, THREADS_MAX = 64, WINDOW = 64, DEADLINE_MS = 20000 };

struct counter {
    ikv_project *project;
    atomic_llong begun;
    atomic_llong acknowledged;
    atomic_llong unknown;
};

struct worker {
    pthread_t thread;
    int number;
    atomic_int in_flight;
};

struct one {
    struct worker *worker;
    struct counter *counter;
};

static struct counter counters[PROJECTS_MAX];
static int n_projects;
static useconds_t pause_us;
static atomic_llong done, failed, unknown, wrong, longest_ms;
static atomic_bool stopping;

static void on_signal(int number) {
    (void)number;
    atomic_store(&stopping, true);
}

static long long now_ms(void) {
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (long long)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void note(const struct counter *counter, int error, const char *message) {
    atomic_llong *count = ikv_outcome(error) == IKV_OUTCOME_DONE      ? &done
                          : ikv_outcome(error) == IKV_OUTCOME_UNKNOWN ? &unknown
                                                                      : &failed;
    atomic_fetch_add(count, 1);
    if (error != IKV_OK) {
        fprintf(stderr, "%s: %s: %s\n", ikv_project_name(counter->project), ikv_strerror(error),
                message);
    }
}

static void note_addition(struct counter *counter, int error, const char *message) {
    note(counter, error, message);
    if (ikv_outcome(error) == IKV_OUTCOME_DONE) {
        atomic_fetch_add(&counter->acknowledged, 1);
    } else if (ikv_outcome(error) == IKV_OUTCOME_UNKNOWN) {
        atomic_fetch_add(&counter->unknown, 1);
    }
}

static void added(void *data, ikv_reply *reply) {
    struct one *one = data;
    note_addition(one->counter, ikv_reply_error(reply), ikv_reply_message(reply));
    atomic_fetch_sub(&one->worker->in_flight, 1);
    free(one);
}

static void add_async(struct worker *worker, struct counter *counter) {
    struct one *one = malloc(sizeof *one);
    CHECK(one != NULL);
    *one = (struct one){worker, counter};
    atomic_fetch_add(&counter->begun, 1);
    atomic_fetch_add(&worker->in_flight, 1);
    int error =
        ikv_increment_async(counter->project, ikv_text("counter"), 1, DEADLINE_MS, added, one);
    if (error != IKV_OK) {
        note_addition(counter, error, "not sent");
        atomic_fetch_sub(&worker->in_flight, 1);
        free(one);
    }
}

static void add(struct counter *counter) {
    atomic_fetch_add(&counter->begun, 1);
    int error = ikv_increment(counter->project, ikv_text("counter"), 1, DEADLINE_MS, NULL);
    note_addition(counter, error, ikv_last_message());
}

/* `most` is a pointer because it may grow while the read is in flight. */
static void check(const struct counter *counter, const atomic_llong *most, long long more) {
    long long least = atomic_load(&counter->acknowledged);
    ikv_reply *reply = NULL;
    int error = ikv_get(counter->project, ikv_text("counter"), DEADLINE_MS, &reply);
    note(counter, error, ikv_reply_message(reply));
    if (error == IKV_OK) {
        const ikv_value *value = ikv_reply_value(reply);
        long long found = value->type == IKV_STRING ? atoll(value->data) : 0;
        if (found < least || found > atomic_load(most) + more) {
            atomic_fetch_add(&wrong, 1);
            fprintf(stderr, "%s: the counter is %lld, not %lld to %lld\n",
                    ikv_project_name(counter->project), found, least, atomic_load(most) + more);
        }
    }
    ikv_reply_free(reply);
}

/* Every third project uses eventual reads, which may miss acknowledged writes. */
static void call(int i, struct counter *counter) {
    long long started_ms = now_ms();
    if (i / n_projects % 2 == 0 || (counter - counters) % 3 == IKV_EVENTUAL) {
        add(counter);
    } else {
        check(counter, &counter->begun, 0);
    }
    long long took_ms = now_ms() - started_ms;
    long long longest = atomic_load(&longest_ms);
    while (took_ms > longest && !atomic_compare_exchange_weak(&longest_ms, &longest, took_ms)) {
    }
}

static void *run(void *data) {
    struct worker *worker = data;
    for (int i = worker->number; !atomic_load(&stopping); i++) {
        struct counter *counter = &counters[i % n_projects];
        if (pause_us > 0 || i % 16 == 0) {
            call(i, counter);
            usleep(pause_us);
        } else if (atomic_load(&worker->in_flight) < WINDOW) {
            add_async(worker, counter);
        } else {
            usleep(200);
            i--;
        }
    }
    while (atomic_load(&worker->in_flight) > 0) {
        usleep(1000);
    }
    return NULL;
}

static void open_counters(ikv_client *client, const char *name, bool is_judge) {
    for (int i = 0; i < n_projects; i++) {
        char project[64];
        enum ikv_level level = is_judge ? IKV_LINEARIZABLE : (enum ikv_level)(i % 3);
        snprintf(project, sizeof project, "%s-%d", name, i);
        ikv_project_close(counters[i].project);
        CHECK_OK(ikv_project_open(client, project, NULL, level, 0, &counters[i].project));
    }
}

static void set_secret(ikv_options *options, const char *path) {
    char secret[300] = "";
    FILE *file = fopen(path, "r");
    CHECK(file != NULL && fgets(secret, sizeof secret, file) != NULL);
    (void)fclose(file);
    secret[strcspn(secret, "\n")] = '\0';
    CHECK_OK(ikv_options_set_text(options, IKV_OPTION_USER, "admin"));
    CHECK_OK(ikv_options_set_text(options, IKV_OPTION_SECRET, secret));
}

int main(int argc, char **argv) {
    ikv_options *options = ikv_options_new();
    for (int c; (c = getopt(argc, argv, "c:s:p:")) != -1;) {
        CHECK(c != '?');
        if (c == 'c') {
            CHECK_OK(ikv_options_set_text(options, IKV_OPTION_CA_FILE, optarg));
        } else if (c == 's') {
            set_secret(options, optarg);
        } else {
            pause_us = (useconds_t)atoi(optarg);
        }
    }
    CHECK(argc - optind == 5);
    const char *seeds = argv[optind], *name = argv[optind + 1];
    n_projects = atoi(argv[optind + 2]);
    int n_threads = atoi(argv[optind + 3]), seconds = atoi(argv[optind + 4]);
    CHECK(n_projects >= 1 && n_projects <= PROJECTS_MAX);
    CHECK(n_threads >= 1 && n_threads <= THREADS_MAX);
    (void)signal(SIGTERM, on_signal);
    ikv_client *client = check_open(seeds, options);
    open_counters(client, name, false);

    struct worker workers[THREADS_MAX] = {0};
    for (int i = 0; i < n_threads; i++) {
        workers[i].number = i * 7919;
        CHECK(pthread_create(&workers[i].thread, NULL, run, &workers[i]) == 0);
    }
    for (long long end_ms = now_ms() + seconds * 1000LL;
         !atomic_load(&stopping) && (seconds == 0 || now_ms() < end_ms);) {
        usleep(20000);
    }
    atomic_store(&stopping, true);
    for (int i = 0; i < n_threads; i++) {
        pthread_join(workers[i].thread, NULL);
    }

    ikv_client *judge = check_open(seeds, options);
    open_counters(judge, name, true);
    for (int i = 0; i < n_projects; i++) {
        check(&counters[i], &counters[i].acknowledged, atomic_load(&counters[i].unknown));
        ikv_project_close(counters[i].project);
    }
    CHECK_OK(ikv_close(judge));
    CHECK_OK(ikv_close(client));
    ikv_options_free(options);
    printf("{\"done\": %lld, \"failed\": %lld, \"unknown\": %lld, \"wrong\": %lld, "
           "\"longest_ms\": %lld}\n",
           atomic_load(&done), atomic_load(&failed), atomic_load(&unknown), atomic_load(&wrong),
           atomic_load(&longest_ms));
    return atomic_load(&wrong) == 0 ? 0 : 1;
}
