/* Usage: atomic SEEDS THREADS SECONDS
 *
 * Each thread transfers amounts between accounts, and counts the transfer in the same atomic
 * operation. The total and the count must be exact despite any node failures. */
#include "check.h"

#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

enum { ACCOUNTS = 4, TIMEOUT_MS = 60000 };

static ikv_project *project;
static atomic_int conflicts;
static atomic_long moves;
static time_t ends_at;

static size_t run_parts(const ikv_part *parts, size_t n, ikv_reply **reply) {
    size_t unmet = 99;
    CHECK_OK(ikv_atomic(project, parts, n, TIMEOUT_MS, &unmet, reply));
    return unmet;
}

static void check_parts(void) {
    ikv_reply *reply = NULL;
    const ikv_bytes a = ikv_text("a");
    const ikv_bytes b = ikv_bytes_of("b\0\r\n", 4);
    int64_t ttl_ms = 0;
    const ikv_part writes[] = {
        {.type = IKV_PART_SET, .key = a, .value = ikv_text("5"), .ttl_ms = 100000},
        {.type = IKV_PART_SUM, .key = a, .number = -7},
        {.type = IKV_PART_SET, .key = b, .value = b},
        {.type = IKV_PART_GET, .key = a},
        {.type = IKV_PART_DELETE, .key = ikv_text("missing")},
        {.type = IKV_PART_GET, .key = ikv_text("missing")},
    };
    CHECK(run_parts(writes, 6, &reply) == 0);
    const ikv_value *value = ikv_reply_value(reply);
    CHECK(value->type == IKV_ARRAY && value->size == 6);
    uint64_t version = (uint64_t)value->elements[0].integer;
    CHECK(version > 0 && value->elements[1].integer == value->elements[2].integer);
    CHECK(check_is(&value->elements[3].elements[0], "-2"));
    CHECK(value->elements[4].integer == 0 && value->elements[5].type == IKV_NIL);
    ikv_reply_free(reply);
    CHECK_OK(ikv_ttl(project, a, 0, &ttl_ms));
    CHECK(ttl_ms > 50000);

    const ikv_part checked[] = {
        {.type = IKV_PART_CHECK, .key = a, .version = version},
        {.type = IKV_PART_EQUAL, .key = b, .value = b},
        {.type = IKV_PART_EXPIRE, .key = a},
        {.type = IKV_PART_EXPIRE, .key = b, .ttl_ms = 100000},
        {.type = IKV_PART_SET, .key = b, .value = a, .ttl_ms = IKV_KEEP_TTL},
    };
    CHECK(run_parts(checked, 5, NULL) == 0);
    CHECK_OK(ikv_ttl(project, a, 0, &ttl_ms));
    CHECK(ttl_ms == -1);
    CHECK_OK(ikv_ttl(project, b, 0, &ttl_ms));
    CHECK(ttl_ms > 50000);
    CHECK(run_parts(checked, 5, NULL) == 1);
    CHECK(run_parts(checked + 1, 4, NULL) == 1);
}

static void refused(const ikv_part *parts, size_t n, int error, const char *message) {
    ikv_reply *reply = NULL;
    CHECK(ikv_atomic(project, parts, n, 0, NULL, &reply) == error);
    CHECK(strstr(ikv_last_message(), message) != NULL);
    CHECK(strstr(ikv_reply_message(reply), message) != NULL);
    ikv_reply_free(reply);
}

static void check_refusals(void) {
    const ikv_bytes a = ikv_text("a");
    ikv_part parts[] = {
        {.type = IKV_PART_DELETE, .key = a},
        {.type = IKV_PART_SUM, .key = ikv_bytes_of("b\0\r\n", 4)},
    };
    int exists = 0;
    refused(parts, 2, IKV_ERR_REFUSED, "part 2: value is not an integer");
    refused(parts, 0, IKV_ERR_INVALID, "no parts");
    refused(parts, 1001, IKV_ERR_TOO_BIG, "1000 parts");
    parts[1].key = (ikv_bytes){0};
    refused(parts, 2, IKV_ERR_INVALID, "part 2: the key is empty");
    parts[1] = (ikv_part){.type = IKV_PART_EXPIRE, .key = a, .ttl_ms = IKV_KEEP_TTL};
    refused(parts, 2, IKV_ERR_INVALID, "part 2: invalid time");
    parts[1].type = 0;
    refused(parts, 2, IKV_ERR_INVALID,
            "part 2: invalid part type: expected an IKV_PART_* constant");
    CHECK_OK(ikv_has(project, a, 0, &exists));
    CHECK(exists);
}

static long long read_number(const char *key, uint64_t *version) {
    ikv_reply *reply = NULL;
    CHECK_OK(ikv_get_version(project, ikv_text(key), TIMEOUT_MS, version, &reply));
    long long number = *version > 0 ? atoll(ikv_reply_value(reply)->elements[0].data) : 0;
    ikv_reply_free(reply);
    return number;
}

/* Every other move depends on what was read before. */
static void move_once(const char *from, const char *to, int is_checked) {
    uint64_t version = 0;
    if (is_checked) {
        read_number(from, &version);
    }
    const ikv_part parts[] = {
        {.type = IKV_PART_CHECK, .key = ikv_text(from), .version = version},
        {.type = IKV_PART_SUM, .key = ikv_text(from), .number = -1},
        {.type = IKV_PART_SUM, .key = ikv_text(to), .number = 1},
        {.type = IKV_PART_SUM, .key = ikv_text("moves"), .number = 1},
    };
    if (run_parts(parts + !is_checked, 4 - (size_t)!is_checked, NULL) == 0) {
        atomic_fetch_add(&moves, 1);
    } else {
        atomic_fetch_add(&conflicts, 1);
    }
}

static void *run(void *data) {
    unsigned seed = *(unsigned *)data;
    while (time(NULL) < ends_at) {
        char from[32];
        char to[32];
        seed = seed * 1103515245u + 12345u;
        unsigned first = (seed >> 16) % ACCOUNTS;
        snprintf(from, sizeof from, "account-%u", first);
        snprintf(to, sizeof to, "account-%u", (first + 1) % ACCOUNTS);
        move_once(from, to, (seed >> 20) % 2);
    }
    return NULL;
}

int main(int argc, char **argv) {
    CHECK(argc == 4);
    int n = atoi(argv[2]);
    pthread_t threads[16];
    unsigned seeds[16];
    uint64_t version;
    CHECK(n >= 1 && n <= 16);
    ikv_client *client = check_open(argv[1], NULL);
    CHECK_OK(ikv_project_open(client, "atomic", NULL, IKV_LINEARIZABLE, 0, &project));
    check_parts();
    check_refusals();
    ends_at = time(NULL) + atoi(argv[3]);
    for (int i = 0; i < n; i++) {
        seeds[i] = (unsigned)i + 1;
        CHECK(pthread_create(&threads[i], NULL, run, &seeds[i]) == 0);
    }
    for (int i = 0; i < n; i++) {
        pthread_join(threads[i], NULL);
    }
    long long sum = 0;
    for (int i = 0; i < ACCOUNTS; i++) {
        char name[32];
        snprintf(name, sizeof name, "account-%d", i);
        sum += read_number(name, &version);
    }
    CHECK(sum == 0);
    CHECK(read_number("moves", &version) == atomic_load(&moves));
    printf("atomic: ok, %ld moves, %d conflicts\n", atomic_load(&moves), atomic_load(&conflicts));
    ikv_project_close(project);
    CHECK_OK(ikv_close(client));
    return 0;
}
