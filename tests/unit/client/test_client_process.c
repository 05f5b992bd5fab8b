/* The client library as a guest: what it leaves to the process that it runs in. */
#include <signal.h>
#include <sys/signalfd.h>
#include <sys/wait.h>

#include "tests/unit/client/client_fixture.h"
#include "tests/unit/test.h"

static enum fake_action answer(struct fake_server *server, struct fake_command *command) {
    (void)server;
    return fake_is(command, "GET") ? fake_say(command, "$1\r\nv\r\n") : FAKE_DEFAULT;
}

/* In a process of its own: a signal that a thread of the library took would end it. */
static int take_signal(const char *seed, int number) {
    sigset_t set;
    struct signalfd_siginfo info = {0};
    ikv_client *client = NULL;
    ikv_project *project = NULL;
    /* The client comes first, as in programs whose configuration opens it. */
    if (ikv_open(seed, NULL, &client, NULL, 0) != IKV_OK ||
        ikv_project_open(client, "p", NULL, IKV_LINEARIZABLE, 0, &project) != IKV_OK) {
        return 1;
    }
    sigemptyset(&set);
    sigaddset(&set, number);
    sigprocmask(SIG_BLOCK, &set, NULL);
    int fd = signalfd(-1, &set, SFD_CLOEXEC);
    if (ikv_get(project, ikv_text("key"), 5000, NULL) != IKV_OK || kill(getpid(), number) != 0 ||
        read(fd, &info, sizeof info) != (ssize_t)sizeof info ||
        info.ssi_signo != (uint32_t)number) {
        return 2;
    }
    close(fd);
    ikv_project_close(project);
    return ikv_close(client);
}

TEST(signals_are_left_to_the_process) {
    static const int numbers[] = {SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGALRM, SIGPIPE};
    struct fake_server server;
    fake_start(&server, answer, NULL);
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        char number[16];
        snprintf(number, sizeof number, "%d", numbers[i]);
        pid_t child = fork();
        if (child == 0) {
            execl("/proc/self/exe", "signal", server.seed, number, NULL);
            _exit(127);
        }
        int status = -1;
        assert_int_equal(waitpid(child, &status, 0), child);
        assert_int_equal(status, 0);
    }
    fake_stop(&server);
}

enum { FROZEN_TIMEOUT_MS = 4000 };

static int set_while_frozen(const char *seed) {
    ikv_client *client = NULL;
    ikv_project *project = NULL;
    ikv_options *options = ikv_options_new();
    ikv_options_set_number(options, IKV_OPTION_PROBE_MS, 60000);
    ikv_open(seed, options, &client, NULL, 0);
    ikv_options_free(options);
    ikv_project_open(client, "p", NULL, IKV_LINEARIZABLE, 0, &project);
    ikv_clear(project, 30000);
    int error = ikv_set(project, ikv_text("key"), ikv_text("v"), NULL, FROZEN_TIMEOUT_MS, NULL);
    ikv_project_close(project);
    ikv_close(client);
    return error;
}

/* The pause lets the client reach epoll_wait(), which the freeze then interrupts. */
static enum fake_action freeze_before_reply(struct fake_server *server,
                                            struct fake_command *command) {
    pid_t child = atomic_load((atomic_int *)server->data);
    if (fake_is(command, "SET")) {
        usleep(50000);
        kill(child, SIGSTOP);
        waitpid(child, NULL, WUNTRACED);
        atomic_fetch_add(&answers, 1);
    }
    return FAKE_DEFAULT;
}

TEST(a_thawed_process_reads_its_replies_before_it_checks_deadlines) {
    struct fake_server server;
    int status = -1;
    fake_bind(&server);
    atomic_int child = fork();
    if (child == 0) {
        execl("/proc/self/exe", "frozen", server.seed, NULL);
        _exit(127);
    }
    fake_serve(&server, freeze_before_reply, &child);
    wait_for_answers(1);
    sleep(FROZEN_TIMEOUT_MS / 1000 + 1);
    kill(child, SIGCONT);
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    fake_stop(&server);
}

int main(int argc, char **argv) {
    if (argc == 2 && strcmp(argv[0], "frozen") == 0) {
        return set_while_frozen(argv[1]);
    }
    if (argc == 3) {
        return take_signal(argv[1], atoi(argv[2]));
    }
    return tests_run(NULL, NULL);
}
