#include "node/sandbox/fork_server.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/limits.h"
#include "node/scripts/messages.h"

/* Returns the socket that came with the request, or -1. */
static int receive(struct fork_request *request) {
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
    struct iovec body = {request, sizeof *request};
    struct msghdr message = {.msg_iov = &body,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};
    if (TEMP_FAILURE_RETRY(recvmsg(STDIN_FILENO, &message, 0)) != sizeof *request) {
        _exit(EXIT_SUCCESS);
    }
    ASSERT(request->slot < LIMIT_SCRIPT_PROCESSES);
    const struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    int connection = -1;
    if (header != NULL) {
        memcpy(&connection, CMSG_DATA(header), sizeof connection);
    }
    return connection;
}

/* A sandbox is reaped only here, so its process ID cannot have been reused. */
static void signal_sandbox(pid_t *pid, int signal) {
    if (*pid > 0 && kill(*pid, signal) == 0 && signal == SIGKILL) {
        (void)TEMP_FAILURE_RETRY(waitpid(*pid, NULL, 0));
        *pid = 0;
    }
}

void fork_server_run(void) {
    static pid_t pids[LIMIT_SCRIPT_PROCESSES];
    for (;;) {
        struct fork_request request = {0};
        int connection = receive(&request);
        if (connection < 0) {
            signal_sandbox(&pids[request.slot], request.signal);
            continue;
        }
        pids[request.slot] = fork();
        if (pids[request.slot] == 0) {
            /* The sandbox must lose the control socket, which carries later sandboxes' sockets. */
            if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || dup2(connection, STDIN_FILENO) < 0) {
                _exit(EXIT_FAILURE);
            }
            (void)close(connection);
            return;
        }
        (void)close(connection); /* If the fork failed, the node sees the end of the stream. */
    }
}
