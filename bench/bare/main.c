/* bench-bare: the minimum work of a replicated store. Three processes sync each write on two disks
 * and confirm each read with two nodes. They only copy bytes, have no keys or terms, and serve only
 * bench-load. No replicated store can be much faster on the same machine. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/number.h"
#include "bench/bare/bare.h"

_Noreturn void bare_fail(const char *what) {
    fprintf(stderr, "bench-bare: %s: %s\n", what, strerror(errno));
    exit(1);
}

void bare_send(int file, struct slice bytes) {
    for (size_t sent = 0; sent < bytes.size;) {
        ssize_t n = send(file, bytes.data + sent, bytes.size - sent, MSG_NOSIGNAL);
        if (n <= 0) {
            bare_fail("send");
        }
        sent += (size_t)n;
    }
}

void bare_disable_nagle(int file) {
    int on = 1;
    if (setsockopt(file, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0) {
        bare_fail("TCP_NODELAY");
    }
}

int bare_listen(uint16_t port) {
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int on = 1;
    int file = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (file < 0 || setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        bind(file, (struct sockaddr *)&address, sizeof address) != 0 || listen(file, 1024) != 0) {
        bare_fail("listen");
    }
    return file;
}

static int connect_to(int listening) {
    struct sockaddr_in address;
    socklen_t size = sizeof address;
    int file = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (getsockname(listening, (struct sockaddr *)&address, &size) != 0 || file < 0 ||
        connect(file, (struct sockaddr *)&address, size) != 0) {
        bare_fail("connect");
    }
    bare_disable_nagle(file);
    return file;
}

static void connect_nodes(int links[NODES][NODES]) {
    int listening = bare_listen(0);
    for (unsigned i = 0; i < NODES; i++) {
        links[i][i] = -1;
        for (unsigned k = 0; k < i; k++) {
            links[i][k] = connect_to(listening);
            links[k][i] = accept(listening, NULL, NULL);
            bare_disable_nagle(links[k][i]);
        }
    }
    (void)close(listening);
}

/* Returns the number of the node in each process. The other nodes end with node 0. */
static unsigned fork_nodes(void) {
    pid_t parent = getpid();
    for (unsigned i = 1; i < NODES; i++) {
        pid_t child = fork();
        if (child < 0 ||
            (child == 0 && (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent))) {
            bare_fail("fork");
        }
        if (child == 0) {
            return i;
        }
    }
    return 0;
}

static _Noreturn void usage(void) {
    fputs("Usage: bench-bare PORT DIRECTORY [VALUE_BYTES inline|thread PORT PORT]\n"
          "Serves the SETs and GETs of bench-load on 127.0.0.1. The optional arguments set the\n"
          "size of a value (100), where the log is synced, and the ports of the other nodes.\n",
          stderr);
    exit(2);
}

static uint16_t parse_number(const char *text) {
    int64_t number = 0;
    if (!number_parse_integer(slice_of(text), &number) || number < 1 || number > UINT16_MAX) {
        usage();
    }
    return (uint16_t)number;
}

int main(int argc, char **argv) {
    static const uint8_t value[UINT16_MAX];
    bool is_long = argc == 7;
    const char *mode = is_long ? argv[4] : "inline";
    bool has_thread = strcmp(mode, "thread") == 0;
    if ((argc != 3 && !is_long) || (!has_thread && strcmp(mode, "inline") != 0)) {
        usage();
    }
    const uint16_t ports[NODES] = {parse_number(argv[1]), is_long ? parse_number(argv[5]) : 0,
                                   is_long ? parse_number(argv[6]) : 0};
    size_t value_size = is_long ? parse_number(argv[3]) : 100;
    int links[NODES][NODES];
    connect_nodes(links);
    unsigned self = fork_nodes();
    struct bare_log *log = bare_log_open(argv[2], self, has_thread);
    bare_node_run(self, bare_listen(ports[self]), links[self], log, slice_make(value, value_size));
}
