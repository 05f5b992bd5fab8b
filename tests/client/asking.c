/* Usage: asking SEEDS TIMEOUT_MS
 *
 * Runs a read and a write for each input line, with a new client if the line is "new". Prints "get
 * ERROR MS TEXT", the same for "set", and then "done". */
#include "check.h"

#include <time.h>

static long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void ask(ikv_client *client, uint32_t timeout_ms) {
    ikv_project *project = NULL;
    CHECK_OK(ikv_project_open(client, "asking", NULL, IKV_LINEARIZABLE, 0, &project));
    long before = now_ms();
    int error = ikv_get(project, ikv_text("key"), timeout_ms, NULL);
    printf("get %d %ld %s\n", error, now_ms() - before, ikv_last_message());
    before = now_ms();
    error = ikv_set(project, ikv_text("key"), ikv_text("value"), NULL, timeout_ms, NULL);
    printf("set %d %ld %s\ndone\n", error, now_ms() - before, ikv_last_message());
    fflush(stdout);
    ikv_project_close(project);
}

int main(int argc, char **argv) {
    char line[16];
    CHECK(argc == 3);
    ikv_client *old = check_open(argv[1], NULL);
    while (fgets(line, sizeof line, stdin) != NULL) {
        ikv_client *client = strcmp(line, "new\n") == 0 ? check_open(argv[1], NULL) : old;
        ask(client, (uint32_t)atoi(argv[2]));
        if (client != old) {
            CHECK_OK(ikv_close(client));
        }
    }
    CHECK_OK(ikv_close(old));
    return 0;
}
