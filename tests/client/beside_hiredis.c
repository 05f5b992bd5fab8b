/* Usage: beside_hiredis HOST PORT SECONDS
 *
 * Prints the library's throughput relative to plain hiredis, with one call in flight. The two
 * alternate, so that both see the same machine load. */
#include "check.h"

#include <stdbool.h>
#include <time.h>

#include <hiredis/hiredis.h>

enum { TURN = 100 };

static double now_s(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static double turn_of_hiredis(redisContext *context, bool writes) {
    double before = now_s();
    for (int i = 0; i < TURN; i++) {
        redisReply *reply =
            writes ? redisCommand(context, "SET %b %b", "key", (size_t)3, "value", (size_t)5)
                   : redisCommand(context, "GET %b", "key", (size_t)3);
        CHECK(reply != NULL && reply->type != REDIS_REPLY_ERROR);
        freeReplyObject(reply);
    }
    return now_s() - before;
}

static double turn_of_library(ikv_project *project, bool writes) {
    double before = now_s();
    for (int i = 0; i < TURN; i++) {
        ikv_reply *reply = NULL;
        if (writes) {
            CHECK_OK(ikv_set(project, ikv_text("key"), ikv_text("value"), NULL, 0, NULL));
        } else {
            CHECK_OK(ikv_get(project, ikv_text("key"), 0, &reply));
            ikv_reply_free(reply);
        }
    }
    return now_s() - before;
}

static int by_number(const void *a, const void *b) {
    double x = *(const double *)a;
    double y = *(const double *)b;
    return (x > y) - (x < y);
}

/* Uses the median ratio, because other processes disturb only a few rounds. */
static void compare(redisContext *context, ikv_project *project, bool writes, double seconds) {
    static double ratios[100000];
    size_t n = 0;
    double of_hiredis = 0;
    double of_library = 0;
    double until = now_s() + seconds;
    while (n < 10 || (now_s() < until && n < sizeof ratios / sizeof ratios[0])) {
        double one = turn_of_hiredis(context, writes);
        double other = turn_of_library(project, writes);
        ratios[n++] = one / other;
        of_hiredis += one;
        of_library += other;
    }
    qsort(ratios, n, sizeof ratios[0], by_number);
    printf("%s: %.3f times as many (hiredis %.0f/s, library %.0f/s, %zu turns)\n",
           writes ? "SET" : "GET", ratios[n / 2], (double)n * TURN / of_hiredis,
           (double)n * TURN / of_library, n);
}

int main(int argc, char **argv) {
    CHECK(argc == 4);
    char seed[128];
    snprintf(seed, sizeof seed, "%s:%s", argv[1], argv[2]);
    ikv_client *client = check_open(seed, NULL);
    ikv_project *project = NULL;
    CHECK_OK(ikv_project_open(client, NULL, NULL, IKV_LINEARIZABLE, 0, &project));
    redisContext *context = redisConnect(argv[1], atoi(argv[2]));
    CHECK(context != NULL && context->err == 0);
    turn_of_hiredis(context, true);
    turn_of_library(project, true);
    compare(context, project, false, atof(argv[3]));
    compare(context, project, true, atof(argv[3]));
    redisFree(context);
    ikv_project_close(project);
    CHECK_OK(ikv_close(client));
    return 0;
}
