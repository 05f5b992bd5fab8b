/* Two projects share a client's connections while one of them is at its connection limit.
 *
 *     sharing SEEDS service SECRET
 *     sharing SEEDS LIMITED-TOKEN NEIGHBOR-TOKEN
 *
 * The program uses both projects and prints a line. When its input ends, the project `limited` must
 * be at its limit. Its requests must then be refused, or succeed if MULTIPLEXED is set. */
#include "check.h"

#include <semaphore.h>
#include <stdint.h>

enum { ROUNDS = 200, TIMEOUT_MS = 60000 };

static sem_t answers;
static int64_t counted; /* Callbacks run in one thread. */

static void on_limited(void *data, ikv_reply *reply) {
    (void)data;
    if (getenv("MULTIPLEXED") != NULL) {
        CHECK_OK(ikv_reply_error(reply));
    } else {
        CHECK(ikv_reply_error(reply) == IKV_ERR_REFUSED);
        CHECK(strstr(ikv_reply_message(reply), "max number of clients") != NULL);
    }
    sem_post(&answers);
}

static void on_count(void *data, ikv_reply *reply) {
    (void)data;
    CHECK_OK(ikv_reply_error(reply));
    CHECK(ikv_reply_value(reply)->integer == ++counted);
    sem_post(&answers);
}

static void on_owner(void *data, ikv_reply *reply) {
    CHECK_OK(ikv_reply_error(reply));
    CHECK(check_is(ikv_reply_value(reply), data));
    sem_post(&answers);
}

static void submit(ikv_project *project, const char *verb, const char *key, ikv_callback callback) {
    ikv_bytes words[] = {ikv_text(verb), ikv_text(key != NULL ? key : "")};
    CHECK_OK(ikv_command_async(project, key != NULL ? 2 : 1, words, TIMEOUT_MS, callback,
                               (void *)(uintptr_t)ikv_project_name(project)));
}

static void await(unsigned count) {
    for (unsigned i = 0; i < count; i++) {
        CHECK(sem_wait(&answers) == 0);
    }
}

/* Leaves the client's read and write connections in the project. */
static ikv_project *use(ikv_client *client, const char *name, const char *token) {
    ikv_project *project = NULL;
    CHECK_OK(ikv_project_open(client, name, token, IKV_LINEARIZABLE, 0, &project));
    CHECK_OK(ikv_set(project, ikv_text("owner"), ikv_text(name), NULL, TIMEOUT_MS, NULL));
    submit(project, "GET", "owner", on_owner);
    await(1);
    return project;
}

int main(int argc, char **argv) {
    CHECK(argc == 4 && sem_init(&answers, 0, 0) == 0);
    int has_credential = strcmp(argv[2], "service") == 0;
    ikv_options *options = ikv_options_new();
    if (has_credential) {
        CHECK_OK(ikv_options_set_text(options, IKV_OPTION_USER, argv[2]));
        CHECK_OK(ikv_options_set_text(options, IKV_OPTION_SECRET, argv[3]));
    }
    ikv_client *client = check_open(argv[1], options);
    ikv_options_free(options);
    ikv_project *limited = use(client, "limited", has_credential ? NULL : argv[2]);
    ikv_project *neighbor = use(client, "neighbor", has_credential ? NULL : argv[3]);
    puts("ready");
    fflush(stdout);
    while (getchar() != EOF) {
    }
    for (int i = 0; i < ROUNDS; i++) {
        submit(limited, "INCR", "count", on_limited);
        submit(neighbor, "INCR", "count", on_count);
        submit(limited, "GET", "owner", on_limited);
        submit(limited, "FLUSHDB", NULL, on_limited);
        submit(neighbor, "GET", "owner", on_owner);
    }
    await(5 * ROUNDS);
    ikv_project_close(limited);
    ikv_project_close(neighbor);
    ikv_close(client);
    return 0;
}
