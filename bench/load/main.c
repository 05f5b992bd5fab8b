/* bench-load sends a workload to a server and prints the results as a line of JSON. bench/run uses
 * it for all comparisons. */
#include <getopt.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>

#include "base/number.h"
#include "bench/load/load.h"
#include "bench/load/machine.h"
#include "protocol/resp.h"

static const char usage[] =
    "Usage: bench-load --port N [OPTION]...\n"
    "Sends SETs or GETs to a server on 127.0.0.1 and prints rate and latencies as JSON.\n"
    "\n"
    "  --port N          may be repeated to spread the connections over several servers\n"
    "  --logins FILE     spreads the connections over its lines of PROJECT SECRET\n"
    "  --tls             uses TLS, without verifying the certificate\n"
    "  --etcd            speaks gRPC to etcd, not RESP\n"
    "  --rest            uses the Upstash REST protocol\n"
    "  --api             uses /api/v1/value\n"
    "  --token TOKEN     authenticates for the project `default`, or to etcd\n"
    "  --connections N   (50)\n"
    "  --pipeline N      requests that a connection sends at once (1)\n"
    "  --get             GETs; else SETs\n"
    "  --reads PERCENT   makes this share of the batches GETs\n"
    "  --keys N          how many there are (100000)\n"
    "  --command TEXT    sends this instead; if repeated, each connection cycles through them.\n"
    "                    Each cycle draws numbers for @ (below --keys), # (below --members)\n"
    "                    and ? (below a million). ^ is # plus 9, and ! grows with each use.\n"
    "  --members N       (1)\n"
    "  --own-keys        gives each connection that many keys of its own\n"
    "  --fill            each key once, in no order\n"
    "  --new             keys that nobody has used\n"
    "  --value BYTES     size of the values (100)\n"
    "  --ttl SECONDS     the TTL of SETs; only RESP sends it\n"
    "  --waitaof         WAITAOF 1 1 behind each batch: on disk here and on one replica\n"
    "  --milliseconds N  how long (1000); --fill ends with the last key\n"
    "  --requests N      so many, however long it takes\n"
    "  --rate N          requests a second; else as many as it can\n"
    "  --random          makes the arrivals of --rate random, on random connections\n"
    "  --disk DIRECTORY  tells how long a sync took there meanwhile\n";

static _Noreturn void complain(const char *what, const char *value) {
    fprintf(stderr, "bench-load: %s '%s'; see --help\n", what, value);
    exit(2);
}

static int64_t parse_number(const char *name, const char *text, int64_t most) {
    int64_t number;
    if (!number_parse_integer(slice_of(text), &number) || number < 1 || number > most) {
        complain(name, text);
    }
    return number;
}

static void put_waitaof(struct buffer *out) {
    static const char *const words[] = {"WAITAOF", "1", "1", "0"};
    resp_write_array(out, 4);
    for (size_t i = 0; i < 4; i++) {
        resp_write_bulk(out, slice_of(words[i]));
    }
}

static const char *disk; /* directory in which to measure syncs, or NULL */

static void read_logins(struct load_options *options, const char *path) {
    char *line = NULL;
    size_t capacity = 0;
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        complain("cannot open", path);
    }
    while (getline(&line, &capacity, file) >= 0) {
        static const char blanks[] = " \t\r\n";
        char *rest = NULL;
        const char *project = strtok_r(line, blanks, &rest);
        if (project == NULL) {
            continue;
        }
        const char *secret = strtok_r(NULL, blanks, &rest);
        if (secret == NULL || strtok_r(NULL, blanks, &rest) != NULL) {
            complain("each line must have the form PROJECT SECRET in", path);
        }
        if (options->n_logins == LOAD_LOGINS_MAX) {
            complain("there are more than 1024 logins in", path);
        }
        struct buffer *login = &options->logins[options->n_logins++];
        resp_write_array(login, 3);
        resp_write_bulk(login, slice_of("AUTH"));
        resp_write_bulk(login, slice_of(project));
        resp_write_bulk(login, slice_of(secret));
    }
    free(line);
    (void)fclose(file);
    if (options->n_logins == 0) {
        complain("there are no logins in", path);
    }
}

/* Returns false if the option does not concern the connections. */
static bool set_connection_option(struct load_options *options, int option) {
    switch (option) {
    case 'p':
        if (options->n_ports == LOAD_PORTS_MAX) {
            complain("the limit of 16 ports is exceeded by", optarg);
        }
        options->ports[options->n_ports++] = (uint16_t)parse_number("--port", optarg, UINT16_MAX);
        break;
    case 'l':
        read_logins(options, optarg);
        break;
    case 's':
        options->has_tls = true;
        break;
    case 'e':
        options->dialect = &dialect_etcd;
        break;
    case 'R':
        options->dialect = &dialect_rest;
        break;
    case 'A':
        options->dialect = &dialect_api;
        break;
    case 'T':
        options->token = optarg;
        break;
    case 'c':
        options->connections = (uint32_t)parse_number("--connections", optarg, 10000);
        break;
    default:
        return false;
    }
    return true;
}

static void add_command(struct load_options *options, const char *text) {
    if (options->n_commands == LOAD_COMMANDS_MAX) {
        complain("the limit of 8 commands is exceeded by", text);
    }
    options->commands[options->n_commands++] = text;
}

static void set_option(struct load_options *options, struct buffer *behind, int option) {
    switch (option) {
    case 'P':
        options->pipeline = (uint32_t)parse_number("--pipeline", optarg, 1000);
        break;
    case 'g':
        options->read_percent = 100;
        break;
    case 'G':
        options->read_percent = (unsigned)parse_number("--reads", optarg, 100);
        break;
    case 'C':
        add_command(options, optarg);
        break;
    case 'M':
        options->n_members = (uint64_t)parse_number("--members", optarg, INT64_MAX);
        break;
    case 'o':
        options->has_own_keys = true;
        break;
    case 'k':
        options->n_keys = (uint64_t)parse_number("--keys", optarg, INT64_C(999999999999));
        break;
    case 'f':
        options->keys = KEYS_EACH;
        options->duration_ns = UINT64_MAX / 2;
        break;
    case 'n':
        options->keys = KEYS_NEW;
        break;
    case 'v':
        options->value_size = (size_t)parse_number("--value", optarg, 1000);
        break;
    case 't':
        options->ttl_s = parse_number("--ttl", optarg, INT32_MAX);
        break;
    case 'w':
        put_waitaof(behind);
        break;
    case 'm':
        options->duration_ns = (uint64_t)parse_number("--milliseconds", optarg, 86400000) * 1000000;
        break;
    case 'N':
        options->n_requests = (uint64_t)parse_number("--requests", optarg, INT64_MAX);
        options->duration_ns = UINT64_MAX / 2;
        break;
    case 'r':
        options->rate = (double)parse_number("--rate", optarg, 100000000);
        break;
    case 'a':
        options->has_random_arrivals = true;
        break;
    case 'd':
        disk = optarg;
        break;
    case 'h':
        fputs(usage, stdout);
        exit(0);
    default:
        exit(2);
    }
}

static const struct option options_known[] = {
    {"port", required_argument, NULL, 'p'},
    {"etcd", no_argument, NULL, 'e'},
    {"rest", no_argument, NULL, 'R'},
    {"api", no_argument, NULL, 'A'},
    {"token", required_argument, NULL, 'T'},
    {"connections", required_argument, NULL, 'c'},
    {"pipeline", required_argument, NULL, 'P'},
    {"get", no_argument, NULL, 'g'},
    {"logins", required_argument, NULL, 'l'},
    {"tls", no_argument, NULL, 's'},
    {"reads", required_argument, NULL, 'G'},
    {"own-keys", no_argument, NULL, 'o'},
    {"keys", required_argument, NULL, 'k'},
    {"command", required_argument, NULL, 'C'},
    {"members", required_argument, NULL, 'M'},
    {"fill", no_argument, NULL, 'f'},
    {"new", no_argument, NULL, 'n'},
    {"value", required_argument, NULL, 'v'},
    {"ttl", required_argument, NULL, 't'},
    {"waitaof", no_argument, NULL, 'w'},
    {"milliseconds", required_argument, NULL, 'm'},
    {"requests", required_argument, NULL, 'N'},
    {"rate", required_argument, NULL, 'r'},
    {"random", no_argument, NULL, 'a'},
    {"disk", required_argument, NULL, 'd'},
    {"help", no_argument, NULL, 'h'},
    {0},
};

static double ms(const struct histogram *histogram, double share) {
    return (double)histogram_percentile(histogram, share) / 1e6;
}

/* The wait for the last replies does not count. It can take Valkey a second, because a replica
 * reports its last sync only with the next write or periodic acknowledgment. */
static double rate_per_s(const struct load_options *options, const struct load_figures *figures) {
    uint64_t ns =
        figures->elapsed_ns < options->duration_ns ? figures->elapsed_ns : options->duration_ns;
    return ns > 0 ? (double)figures->requests_in_time * 1e9 / (double)ns : 0;
}

static double began_s(struct longest longest, uint64_t since_ns) {
    return longest.ns > 0 ? (double)(longest.began_ns - since_ns) / 1e9 : 0;
}

/* The timestamps show whether the slowest request coincided with the slowest sync. */
static void print_syncs(const struct syncs *syncs, const struct load_figures *figures,
                        uint64_t began_ns) {
    printf(", \"longest_sync_ms\": %.4f, \"longest_sync_at_s\": %.2f, \"max_at_s\": %.2f",
           (double)syncs->longest.ns / 1e6, began_s(syncs->longest, began_ns),
           began_s(figures->longest, began_ns));
}

int main(int argc, char **argv) {
    static struct load_figures figures;
    static struct stops stops;
    static struct syncs syncs;
    struct buffer behind = {0};
    struct error error = {0};
    static struct load_options options = {.dialect = &dialect_redis,
                                          .token = "",
                                          .connections = 50,
                                          .pipeline = 1,
                                          .n_keys = 100000,
                                          .n_members = 1,
                                          .value_size = 100,
                                          .n_requests = UINT64_MAX,
                                          .duration_ns = 1000000000};
    for (int c; (c = getopt_long(argc, argv, "h", options_known, NULL)) != -1;) {
        if (!set_connection_option(&options, c)) {
            set_option(&options, &behind, c);
        }
    }
    if (optind < argc || options.n_ports == 0) {
        complain("without --port, or with more than options:", optind < argc ? argv[optind] : "");
    }
    if (options.n_logins + options.n_commands > 0 && options.dialect != &dialect_redis) {
        complain("only the Redis protocol supports",
                 options.n_logins > 0 ? "--logins" : "--command");
    }
    if (options.has_random_arrivals && options.rate <= 0) {
        complain("--rate is required by", "--random");
    }
    if (getrandom(&options.seed, sizeof options.seed, 0) != (ssize_t)sizeof options.seed) {
        complain("there are no random numbers for", "keys");
    }
    options.behind = buffer_slice(&behind);
    uint64_t began_ns = now_ns();
    if (disk != NULL && syncs_begin(&syncs, disk, &error) != ERROR_NONE) {
        complain("cannot watch the disk:", error.message);
    }
    bool knows_stops = stops_begin(&stops);
    enum error_code code = load_run(&options, &figures, &error);
    if (knows_stops) {
        stops_end(&stops);
    }
    if (disk != NULL) {
        syncs_end(&syncs);
    }
    if (code != ERROR_NONE) {
        fprintf(stderr, "bench-load: %s\n", error.message);
        return 1;
    }
    printf("{\"requests\": %" PRIu64 ", \"seconds\": %.6f, \"p50_ms\": %.4f, \"p99_ms\": %.4f, "
           "\"max_ms\": %.4f",
           figures.requests, (double)figures.elapsed_ns / 1e9, ms(&figures.batch_ns, 0.5),
           ms(&figures.batch_ns, 0.99), ms(&figures.batch_ns, 1));
    printf(", \"rate\": %.3f", rate_per_s(&options, &figures));
    if (knows_stops) {
        printf(", \"stopped_ms\": %.4f, \"longest_stop_ms\": %.4f", (double)stops.total_ns / 1e6,
               (double)stops.longest_ns / 1e6);
    }
    if (disk != NULL) {
        print_syncs(&syncs, &figures, began_ns);
    }
    printf("}\n");
    buffer_free(&behind);
    return 0;
}
