/* Who runs the client's loop: its thread, a caller that waits, or an event loop of the program's.
 */
#include <poll.h>
#include <uv.h>

#include "client/adapters/invoke_kv_uv.h"
#include "tests/unit/client/client_fixture.h"

enum { ROUNDS = 300, PATIENCE_MS = 20000 };

static atomic_bool has_stalled;

static enum fake_action answer(struct fake_server *server, struct fake_command *command) {
    (void)server;
    if (fake_is(command, "GET")) {
        char reply[64];
        snprintf(reply, sizeof reply, "$%zu\r\n%s\r\n", strlen(command->argv[1]), command->argv[1]);
        return fake_say(command, reply);
    }
    if (fake_is(command, "STALL")) {
        atomic_store(&has_stalled, true);
        return FAKE_STALL;
    }
    return FAKE_DEFAULT;
}

/* Until the server has a command that it does not answer. */
static void wait_for_stall(void) {
    for (unsigned i = 0; i < PATIENCE_MS && !atomic_load(&has_stalled); i++) {
        usleep(1000);
    }
}

static bool answers_with(const ikv_reply *reply, const char *text) {
    const ikv_value *value = ikv_reply_value(reply);
    return value->type == IKV_STRING && strcmp(value->data, text) == 0;
}

static void check_get(ikv_project *project, const char *key) {
    ikv_reply *reply = NULL;
    assert_int_equal(ikv_get(project, ikv_text(key), PATIENCE_MS, &reply), IKV_OK);
    assert_true(answers_with(reply, key));
    ikv_reply_free(reply);
}

/* --- a client with a thread ------------------------------------------------------------------- */

struct callers {
    ikv_project *project;
    atomic_int others_thread; /* callbacks on a thread that made calls */
    atomic_int answered;
};

static _Thread_local bool is_caller;

static void note_thread(void *data, ikv_reply *reply) {
    struct callers *callers = data;
    assert_int_equal(ikv_reply_error(reply), IKV_OK);
    assert_int_equal(ikv_get(callers->project, ikv_text("key"), 0, NULL), IKV_ERR_DEADLOCK);
    atomic_fetch_add(&callers->others_thread, is_caller ? 1 : 0);
    atomic_fetch_add(&callers->answered, 1);
}

static void *call_and_wait(void *data) {
    struct callers *callers = data;
    char key[32];
    is_caller = true;
    for (int i = 0; i < ROUNDS; i++) {
        snprintf(key, sizeof key, "%lx-%d", (unsigned long)pthread_self(), i);
        check_get(callers->project, key);
    }
    return NULL;
}

static void *call_back(void *data) {
    struct callers *callers = data;
    for (int i = 0; i < ROUNDS; i++) {
        assert_int_equal(
            ikv_get_async(callers->project, ikv_text("key"), PATIENCE_MS, note_thread, callers),
            IKV_OK);
        usleep((useconds_t)(i % 10) * 100);
    }
    return NULL;
}

/* One caller after another gets the loop and loses it, while callbacks stay on the client's thread.
 */
TEST(callers_and_callbacks) {
    struct fixture fixture = {0};
    start(&fixture, answer, NULL);
    struct callers callers = {.project = fixture.project};
    call_and_wait(&callers); /* alone */
    is_caller = false;
    pthread_t threads[4];
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(
            pthread_create(&threads[i], NULL, i == 0 ? call_back : call_and_wait, &callers), 0);
    }
    for (unsigned i = 0; i < 4; i++) {
        pthread_join(threads[i], NULL);
    }
    /* To close the client would end the last ones without an answer. */
    for (int i = 0; i < PATIENCE_MS && atomic_load(&callers.answered) < ROUNDS; i++) {
        usleep(1000);
    }
    stop(&fixture);
    assert_int_equal(atomic_load(&callers.answered), ROUNDS);
    assert_int_equal(atomic_load(&callers.others_thread), 0);
}

static void *close_soon(void *data) {
    wait_for_stall();
    assert_int_equal(ikv_close(data), IKV_OK);
    return NULL;
}

/* The caller that runs the loop hears of what others want: here, to end. */
TEST(close_while_a_caller_waits) {
    struct fixture fixture = {0};
    ikv_bytes stall[] = {ikv_text("STALL")};
    pthread_t thread;
    start(&fixture, answer, NULL);
    for (int i = 0; i < 20; i++) {
        check_get(fixture.project, "key");
    }
    atomic_store(&has_stalled, false);
    assert_int_equal(pthread_create(&thread, NULL, close_soon, fixture.client), 0);
    int error = ikv_command(fixture.project, 1, stall, PATIENCE_MS, NULL);
    assert_int_equal(error, IKV_ERR_UNKNOWN_OUTCOME);
    pthread_join(thread, NULL);
    ikv_project_close(fixture.project);
    fake_stop(&fixture.servers[0]);
}

/* The loop goes back to the client's thread, which finds out what became of the connections. */
TEST(what_happens_between_calls) {
    struct fixture fixture = {0};
    start(&fixture, answer, NULL);
    for (int i = 0; i < 50; i++) {
        check_get(fixture.project, "key");
        if (i % 10 == 9) {
            atomic_store(&fixture.servers[0].closes_all, true);
            usleep(i == 29 ? 200000 : 1000);
        }
    }
    ikv_cork(fixture.client); /* concerns only those who do not wait */
    check_get(fixture.project, "key");
    ikv_uncork(fixture.client);
    stop(&fixture);
}

/* --- a client without --------------------------------------------------------------------------
 */

static void open_without_thread(struct fixture *fixture) {
    ikv_options *options = quick_options();
    fixture->n = 1;
    fake_start(&fixture->servers[0], answer, NULL);
    assert_int_equal(ikv_options_set_number(options, IKV_OPTION_THREAD, 0), IKV_OK);
    open_client(fixture, options);
}

struct waiting {
    pthread_t thread;
    int left;
    int error;
    uv_loop_t *loop;
    ikv_uv *adapter;
};

static void count_down(void *data, ikv_reply *reply) {
    struct waiting *waiting = data;
    assert_true(pthread_equal(waiting->thread, pthread_self()));
    waiting->error = ikv_reply_error(reply);
    if (--waiting->left == 0 && waiting->adapter != NULL) {
        ikv_uv_stop(waiting->adapter, NULL);
    }
}

static void poll_until_done(ikv_client *client, const struct waiting *waiting) {
    struct pollfd descriptor = {.fd = ikv_descriptor(client), .events = POLLIN};
    while (waiting->left > 0) {
        assert_int_equal(poll(&descriptor, 1, PATIENCE_MS), 1);
        assert_int_equal(ikv_dispatch(client), IKV_OK);
    }
}

TEST(a_descriptor_to_poll) {
    struct fixture fixture = {0};
    struct waiting waiting = {.thread = pthread_self()};
    ikv_bytes stall[] = {ikv_text("STALL")};
    open_without_thread(&fixture);
    for (int i = 0; i < 50; i++) {
        waiting.left = 20;
        for (int j = 0; j < 20; j++) {
            assert_int_equal(
                ikv_get_async(fixture.project, ikv_text("key"), PATIENCE_MS, count_down, &waiting),
                IKV_OK);
        }
        poll_until_done(fixture.client, &waiting);
        assert_int_equal(waiting.error, IKV_OK);
        check_get(fixture.project, "in between");
    }
    /* The descriptor tells of time limits as well. */
    waiting.left = 1;
    assert_int_equal(ikv_command_async(fixture.project, 1, stall, 100, count_down, &waiting),
                     IKV_OK);
    poll_until_done(fixture.client, &waiting);
    assert_int_equal(waiting.error, IKV_ERR_UNKNOWN_OUTCOME);
    /* What is under way is answered when the client is closed. */
    waiting.left = 1;
    assert_int_equal(ikv_get_async(fixture.project, ikv_text("key"), 0, count_down, &waiting),
                     IKV_OK);
    stop(&fixture);
    assert_int_equal(waiting.left, 0);
}

static void count_events(void *data, const ikv_event *event) {
    int *ends = data;
    *ends += event->type == IKV_EVENT_END ? 1 : 0;
}

static void *wait_long(void *data) {
    ikv_bytes stall[] = {ikv_text("STALL")};
    assert_int_equal(ikv_command(data, 1, stall, PATIENCE_MS, NULL), IKV_ERR_UNKNOWN_OUTCOME);
    return NULL;
}

/* Watches end with their closing; a call that another thread waits for, with that of the client. */
TEST(closing_without_a_thread) {
    struct fixture fixture = {0};
    ikv_watch *watches[2];
    int ends[2] = {0, 0};
    pthread_t thread;
    open_without_thread(&fixture);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(
            ikv_watch_open(fixture.project, ikv_text(""), 0, count_events, &ends[i], &watches[i]),
            IKV_OK);
    }
    ikv_watch_close(watches[0]);
    check_get(fixture.project, "key");
    atomic_store(&has_stalled, false);
    assert_int_equal(pthread_create(&thread, NULL, wait_long, fixture.project), 0);
    wait_for_stall();
    uint64_t before_ms = now_ms();
    assert_int_equal(ikv_close(fixture.client), IKV_OK);
    assert_true(now_ms() - before_ms < PATIENCE_MS / 2);
    pthread_join(thread, NULL);
    ikv_watch_close(watches[1]);
    assert_int_equal(ends[0], 0);
    assert_int_equal(ends[1], 1);
    ikv_project_close(fixture.project);
    fake_stop(&fixture.servers[0]);
}

TEST(a_loop_of_libuv) {
    struct fixture fixture = {0};
    uv_loop_t loop;
    ikv_uv adapter;
    struct waiting waiting = {
        .thread = pthread_self(), .left = 100, .loop = &loop, .adapter = &adapter};
    open_without_thread(&fixture);
    uv_loop_init(&loop);
    assert_int_equal(ikv_uv_start(&adapter, &loop, fixture.client), 0);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(
            ikv_get_async(fixture.project, ikv_text("key"), PATIENCE_MS, count_down, &waiting),
            IKV_OK);
    }
    uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(waiting.left, 0);
    assert_int_equal(waiting.error, IKV_OK);
    assert_int_equal(uv_loop_close(&loop), 0);
    stop(&fixture);
}

TEST(only_clients_without_thread_are_polled) {
    struct fixture fixture = {0};
    start(&fixture, answer, NULL);
    assert_int_equal(ikv_descriptor(fixture.client), -1);
    assert_int_equal(ikv_dispatch(fixture.client), IKV_ERR_INVALID);
    stop(&fixture);
}

/* --- lines for a log ---------------------------------------------------------------------------
 */

static char lines[4096];

static void note_line(void *data, int level, const char *line) {
    size_t used = strlen(lines);
    (void)data;
    snprintf(lines + used, sizeof lines - used, "%d %s\n", level, line);
}

static void lose_a_connection(ikv_options *options) {
    struct fixture fixture = {.n = 1};
    fake_start(&fixture.servers[0], answer, NULL);
    open_client(&fixture, options);
    check_get(fixture.project, "key");
    atomic_store(&fixture.servers[0].closes_all, true);
    usleep(100000);
    check_get(fixture.project, "key");
    stop(&fixture);
}

TEST(log) {
    ikv_options *options = quick_options();
    ikv_options_set_log(options, note_line, NULL);
    lose_a_connection(options);
    assert_non_null(strstr(lines, "1 established: read connection to 127.0.0.1:"));
    assert_non_null(strstr(lines, "1 cluster "));
    assert_non_null(strstr(lines, "2 lost: read connection to 127.0.0.1:"));
}

static char notices[256];

static void note_notice(void *data, const ikv_notice *notice) {
    size_t size = strlen(notices);
    assert_null(data);
    assert_non_null(strstr(notice->node, "127.0.0.1:"));
    (void)snprintf(notices + size, sizeof notices - size, "%d%s ", notice->type,
                   notice->message[0] != '\0' ? "!" : "");
}

TEST(nodes_that_come_and_go_are_told) {
    ikv_options *options = quick_options();
    ikv_options_set_notice(options, note_notice, NULL);
    lose_a_connection(options);
    /* The last one goes when the client is closed. */
    assert_string_equal(notices, "1 2! 1 2! ");
}
