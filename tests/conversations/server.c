/* A server with sessions, commands and a state machine, but no cluster, log or real clock. It runs
 * the conversations in this directory, and is also convenient for manual checks.
 *
 *     conversation_server [secured]    with `secured` clients must authenticate
 *
 * It prints its port. A number on standard input advances the clock by that many milliseconds, and
 * is acknowledged with a line. At the end of the input, it recounts all data and exits.
 *
 * If IKV_RECORDING names a file, it writes its entries there for tests/arm64/replay.c. */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/random.h>
#include <sys/socket.h>

#include "node/sessions/auth/credentials.h"
#include "node/sessions/blocking/waiters.h"
#include "tests/unit/node/machine/machine_fixture.h"
#include "tests/unit/node/sessions/session_fixture.h"

enum { CONNECTIONS = 16 };
#define MAX_VALUE (16 * MIB) /* the server's default */

static struct fixture f;
static FILE *recording;
static uint64_t now_ms = UINT64_C(1700000000000);
static struct credentials credentials = {.required = true, .has_service = true, .has_admin = true};

static enum error_code fill_random(void *data, void *bytes, size_t size, struct error *error) {
    (void)data;
    (void)error;
    assert_int_equal(getrandom(bytes, size, 0), size);
    return ERROR_NONE;
}

static void apply_batch(void) {
    fixture_apply_only(&f);
    if (recording == NULL) {
        return;
    }
    struct buffer record = {0}, results = {0};
    for (size_t i = 0; i < f.n_results; i++) {
        result_encode(&results, &f.results[i]);
    }
    buffer_put_bytes(&record, buffer_slice(&f.batch));
    buffer_put_u64(&record, machine_state(f.machine).digest);
    buffer_put_bytes(&record, buffer_slice(&results));
    assert_int_equal(fwrite(record.data, 1, record.size, recording), record.size);
    buffer_free(&record);
    buffer_free(&results);
}

static void begin(bool is_secured) {
    struct session_limits limits = session_fixture_limits(64);
    limits.n_shards = 1;
    limits.max_value = MAX_VALUE;
    limits.max_output = limits.max_input = 8 * MAX_VALUE;
    f.options = (struct machine_options){.path = "/conversations",
                                         .cluster = "test",

                                         .is_in_memory = true,
                                         .rows_bytes = FIXTURE_ROWS_BYTES};
    fixture_open(&f);
    batch_begin(&f.batch, now_ms, LIMIT_QUOTA_DEFAULT);
    fixture_add_levels(&f.batch);
    apply_batch();
    session_fixture_prepare(limits, (struct session_port){.random = fill_random});
    t.host.waiters = waiters_new(&t.host, 1);
    t.status.n_shards = 1;
    t.status.level = MACHINE_LEVEL_MAX;
    t.status.shards[0].leader = 1;
    secret_digest(slice_of("admin-secret-0123456789"), credentials.admin);
    secret_digest(slice_of("service-secret-0123456789"), credentials.service);
    t.host.credentials = is_secured ? &credentials : NULL;
}

static struct result execute(struct op *op) {
    struct result result = {0};
    if (op->is_write) {
        batch_begin(&f.batch, now_ms, LIMIT_QUOTA_DEFAULT);
        command_batch_add(&f.batch, (struct gateway_request_id){1, 2, 3},
                          buffer_slice(&op->command));
        apply_batch();
        result = f.results[0];
        f.results[0] = (struct result){0};
    } else {
        struct command command;
        unsigned n_done = 0;
        assert_int_equal(command_decode(buffer_slice(&op->command), &command, &f.error),
                         ERROR_NONE);
        assert_int_equal(machine_read(f.machine, &command, 1, &result, &n_done, &f.error),
                         ERROR_NONE);
    }
    op->run.seen_index = machine_state(f.machine).applied_index;
    return result;
}

/* Conversations are sequential, so a blocking command that finds nothing can only time out. */
static bool skip_wait(void) {
    if (t.session->waiter == NULL) {
        return false;
    }
    t.now_ms++;
    return true;
}

/* Executes operations in the order in which the session submitted them. */
static void execute_all(void) {
    do {
        for (unsigned i = 0; i < t.n_ops; i++) {
            complete(i, execute(t.ops[i]));
        }
        t.n_ops = 0;
        (void)waiters_run(t.host.waiters);
        session_host_begin_iteration(&t.host);
        resume();
    } while (t.n_ops > 0 || skip_wait());
}

static void advance_clock(uint64_t ms) {
    now_ms += ms;
    t.now_ms += ms;
    batch_begin(&f.batch, now_ms, LIMIT_QUOTA_DEFAULT);
    do {
        apply_batch();
        f.batch.size = 0;
        assert_int_equal(machine_plan_purge(f.machine, now_ms, false, &f.batch, NULL), ERROR_NONE);
    } while (f.batch.size > 0);
}

/* ---- sockets ---- */

/* The first two are the standard input and the socket that listens. */
static struct pollfd sockets[2 + CONNECTIONS] = {{.fd = 0, .events = POLLIN}};
static struct session *sessions[2 + CONNECTIONS];

static void listen_somewhere(void) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    sockets[1] = (struct pollfd){.fd = socket(AF_INET, SOCK_STREAM, 0), .events = POLLIN};
    assert_int_equal(bind(sockets[1].fd, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(sockets[1].fd, CONNECTIONS), 0);
    assert_int_equal(getsockname(sockets[1].fd, (struct sockaddr *)&address, &size), 0);
    printf("%u\n", ntohs(address.sin_port));
    fflush(stdout);
}

static void accept_connection(void) {
    unsigned i = 2;
    while (sessions[i] != NULL) {
        i++;
        assert_true(i < 2 + CONNECTIONS);
    }
    sockets[i] = (struct pollfd){.fd = accept(sockets[1].fd, NULL, NULL), .events = POLLIN};
    setsockopt(sockets[i].fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    sessions[i] = open_session();
}

/* Returns false if the connection has ended. */
static bool serve(struct session *session, struct pollfd *polled) {
    struct output *output = session_output(session);
    struct slice part;
    ssize_t sent = 0;
    t.session = session;
    if ((polled->revents & (POLLIN | POLLHUP)) != 0) {
        uint8_t *data;
        size_t space;
        session_input_space(session, &data, &space);
        ssize_t n = recv(polled->fd, data, space, 0);
        if (n <= 0) {
            return false;
        }
        session_input_filled(session, (size_t)n);
        execute_all();
    }
    while (sent >= 0 && output_peek(output, &part, 1) > 0) {
        sent = send(polled->fd, part.data, part.size, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (sent > 0) {
            output_consume(output, (size_t)sent);
            session_sent(session, (size_t)sent);
            execute_all(); /* A blocking pop waits until earlier replies are sent. */
        }
    }
    bool wants_write = output_peek(output, &part, 1) > 0;
    polled->events =
        (short)((session_wants_read(session) ? POLLIN : 0) | (wants_write ? POLLOUT : 0));
    return wants_write || !session_is_finished(session);
}

int main(int argc, char **argv) {
    char line[32];
    (void)argv;
    for (unsigned i = 2; i < 2 + CONNECTIONS; i++) {
        sockets[i].fd = -1;
    }
    const char *path = getenv("IKV_RECORDING");
    recording = path != NULL ? fopen(path, "we") : NULL;
    begin(argc > 1);
    listen_somewhere();
    for (;;) {
        assert_true(poll(sockets, 2 + CONNECTIONS, -1) > 0);
        if (sockets[0].revents != 0) {
            if (fgets(line, sizeof line, stdin) == NULL) {
                break;
            }
            advance_clock(strtoull(line, NULL, 10));
            puts("done");
            fflush(stdout);
        }
        if (sockets[1].revents != 0) {
            accept_connection();
        }
        for (unsigned i = 2; i < 2 + CONNECTIONS; i++) {
            if (sessions[i] != NULL && sockets[i].revents != 0 &&
                !serve(sessions[i], &sockets[i])) {
                session_free(sessions[i]);
                close(sockets[i].fd);
                sessions[i] = NULL;
                sockets[i].fd = -1;
            }
        }
    }
    for (unsigned i = 2; i < 2 + CONNECTIONS; i++) {
        if (sessions[i] != NULL) {
            session_free(sessions[i]);
        }
    }
    waiters_free(t.host.waiters);
    fixture_recount(&f);
    machine_close(f.machine);
    fixture_drop_results(&f);
    mem_free(f.results);
    buffer_free(&f.batch);
    t.session = NULL;
    return session_fixture_end(NULL);
}
