/* Treats the input as the frames that a server sends to the client library, which has requests in
 * several lanes. Every request must complete exactly once. */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "client/include/invoke_kv.h"

enum { REQUESTS = 6, ROUNDS = 4 };

static void count(void *data, ikv_reply *reply) {
    (void)reply;
    ++*(unsigned *)data;
}

static int listen_on_loopback(char seed[32]) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    bool listens = bind(fd, (struct sockaddr *)&address, size) == 0 && listen(fd, 8) == 0 &&
                   getsockname(fd, (struct sockaddr *)&address, &size) == 0;
    ASSERT(listens);
    snprintf(seed, 32, "127.0.0.1:%u", ntohs(address.sin_port));
    return fd;
}

static void send_and_dispatch(ikv_client *client, int fd, const void *data, size_t size) {
    (void)send(fd, data, size, MSG_NOSIGNAL | MSG_DONTWAIT);
    for (unsigned i = 0; i < ROUNDS; i++) {
        ikv_dispatch(client);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static const char handshake[] = "+PONG\r\n:32768\r\n";
    static const char key[40000]; /* A request with this key does not fit in the window. */
    const struct linger reset = {.l_onoff = 1};
    char seed[32];
    unsigned completed = 0;
    int listener = listen_on_loopback(seed);
    ikv_client *client;
    ikv_options *options = ikv_options_new();
    ikv_options_set_number(options, IKV_OPTION_THREAD, 0);
    ikv_options_set_number(options, IKV_OPTION_MAX_REPLY, 65536);
    ikv_open(seed, options, &client, NULL, 0);
    ikv_options_free(options);
    for (unsigned i = 0; i < REQUESTS; i++) {
        ikv_project *project;
        ikv_project_open(client, i % 2 == 0 ? "a" : "b", "token", IKV_LINEARIZABLE, 0, &project);
        ikv_get_async(project, ikv_bytes_of(key, i == 3 ? sizeof key : 1), 0, count, &completed);
        ikv_project_close(project);
    }
    ikv_dispatch(client);
    int fd = accept(listener, NULL, NULL);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    send_and_dispatch(client, fd, handshake, sizeof handshake - 1);
    /* A topology would make the client connect to whatever addresses the input contains. Lane 1 has
     * the query, so it is answered first, as by a server without that command. */
    static const char no_topology[] = "\x02\x1a\0\0\x01\0\0\0-ERR unknown command 'x'\r\n";
    send_and_dispatch(client, fd, no_topology, sizeof no_topology - 1);
    send_and_dispatch(client, fd, data, size);
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset); /* frees the port at once */
    close(fd);
    close(listener);
    ikv_close(client);
    ASSERT(completed == REQUESTS);
    return 0;
}
