#include "node/scripts/fork_server_uv.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

#include "base/mem.h"
#include "node/process/logging.h"
#include "node/scripts/messages.h"

enum { WORDS_MAX = 8, CMDLINE_MAX = 16 * 1024 };

static char *program[WORDS_MAX + 1];

/* The binary in the Node.js package is started through its own dynamic loader. The loader's
 * arguments precede argv in /proc/self/cmdline, and are reused to start the fork server. */
void fork_server_note_program(int argc, char **argv) {
    static char words[CMDLINE_MAX];
    static char self[] = "/proc/self/exe";
    static char argument[] = SANDBOX_ARGUMENT;
    unsigned n = 0;
    unsigned n_words = 0;
    FILE *file = fopen("/proc/self/cmdline", "re");
    size_t size = file != NULL ? fread(words, 1, sizeof words - 1, file) : 0;
    if (file != NULL) {
        (void)fclose(file);
    }
    for (size_t i = 0; i < size; i++) {
        n_words += words[i] == '\0';
    }
    char *word = words;
    for (unsigned left = n_words; left > (unsigned)argc && n + 2 < WORDS_MAX; left--) {
        program[n++] = word;
        word += strlen(word) + 1;
    }
    program[n] = n > 0 ? argv[0] : self;
    program[n + 1] = argument;
    program[n + 2] = NULL;
}

static bool report_failure(int uv_error) {
    say_error("cannot start a script process", "program=%s reason=%s", program[0],
              uv_strerror(uv_error));
    return false;
}

static void on_closed(uv_handle_t *handle) {
    mem_free(handle);
}

static void close_process(struct fork_server *server) {
    (void)close(server->control);
    uv_close((uv_handle_t *)server->process, on_closed);
    server->process = NULL;
}

static void on_process_exit(uv_process_t *process, int64_t status, int number) {
    (void)status;
    (void)number;
    close_process(process->data);
}

static bool start(struct fork_server *server) {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
        return report_failure(-errno);
    }
    /* Lua frees small blocks in bursts, which overflow the default caches of malloc(). */
    char tunables[] = "GLIBC_TUNABLES=glibc.malloc.tcache_count=128";
    char *environment[] = {tunables, NULL};
    uv_stdio_container_t stdio[3] = {{.flags = UV_INHERIT_FD, .data.fd = ends[1]},
                                     {.flags = UV_IGNORE},
                                     {.flags = UV_INHERIT_FD, .data.fd = STDERR_FILENO}};
    const uv_process_options_t options = {.exit_cb = on_process_exit,
                                          .file = program[0],
                                          .args = program,
                                          .env = environment,
                                          .cwd = "/",
                                          .stdio_count = 3,
                                          .stdio = stdio};
    server->control = ends[0];
    server->process = mem_zalloc(1, sizeof *server->process);
    server->process->data = server;
    int rc = uv_spawn(server->loop, server->process, &options);
    (void)close(ends[1]);
    if (rc != 0) {
        close_process(server);
        return report_failure(rc);
    }
    uv_unref((uv_handle_t *)server->process);
    return true;
}

/* Only a few requests are ever outstanding, so a full socket means that the fork server hangs. */
static void send_request(struct fork_server *server, struct fork_request request, int connection) {
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof connection)] = {0};
    struct iovec body = {&request, sizeof request};
    struct msghdr message = {.msg_iov = &body, .msg_iovlen = 1};
    if (connection >= 0) {
        message.msg_control = control;
        message.msg_controllen = sizeof control;
        struct cmsghdr *header = CMSG_FIRSTHDR(&message);
        header->cmsg_level = SOL_SOCKET;
        header->cmsg_type = SCM_RIGHTS;
        header->cmsg_len = CMSG_LEN(sizeof connection);
        memcpy(CMSG_DATA(header), &connection, sizeof connection);
    }
    if (sendmsg(server->control, &message, MSG_DONTWAIT | MSG_NOSIGNAL) < 0) {
        fork_server_kill(server);
    }
}

int fork_server_fork(struct fork_server *server, unsigned slot) {
    int ends[2];
    if (server->process == NULL && !start(server)) {
        return -1;
    }
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
        (void)report_failure(-errno);
        return -1;
    }
    send_request(server, (struct fork_request){.slot = slot}, ends[1]);
    (void)close(ends[1]);
    return ends[0];
}

void fork_server_signal(struct fork_server *server, unsigned slot, int signal) {
    if (server->process != NULL) {
        send_request(server, (struct fork_request){.slot = slot, .signal = signal}, -1);
    }
}

void fork_server_kill(struct fork_server *server) {
    if (server->process != NULL) {
        (void)uv_process_kill(server->process, SIGKILL);
    }
}

void fork_server_close(struct fork_server *server) {
    fork_server_kill(server);
    if (server->process != NULL) {
        close_process(server);
    }
}
