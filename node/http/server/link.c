#include "node/http/server/link.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include "node/http/server/wire.h"
#include "os/clock.h"
#include "protocol/resp.h"

enum { OUTPUT_MAX = 256 * 1024, RECEIVE_SIZE = 64 * 1024 };

static bool await(const struct link *link, short events, uint64_t until_ms) {
    struct pollfd fds[] = {{.fd = link->fd, .events = events},
                           {.fd = link->client_fd, .events = link->client_events}};
    return wire_await_any(fds, 2, until_ms) && fds[1].revents == 0;
}

/* Takes what has come. False at the end. */
static bool take(struct link *link) {
    buffer_reserve(&link->input, RECEIVE_SIZE);
    ssize_t size = recv(link->fd, link->input.data + link->input.size,
                        link->input.capacity - link->input.size, MSG_DONTWAIT);
    if (size > 0) {
        link->input.size += (size_t)size;
    }
    return size > 0 || (size < 0 && (errno == EAGAIN || errno == EINTR));
}

/* Sends all commands, and takes replies meanwhile, which the session may have to get rid of before
 * it takes more. */
static bool flush(struct link *link, uint64_t until_ms) {
    size_t sent = 0;
    bool is_fine = link->fd >= 0;
    while (sent < link->output.size && is_fine) {
        ssize_t size = send(link->fd, link->output.data + sent, link->output.size - sent,
                            MSG_NOSIGNAL | MSG_DONTWAIT);
        if (size > 0) {
            sent += (size_t)size;
        } else {
            is_fine = (errno == EAGAIN || errno == EINTR) &&
                      await(link, POLLIN | POLLOUT, until_ms) && take(link);
        }
    }
    link->output.size = 0;
    return is_fine;
}

void link_send(struct link *link, unsigned argc, const struct slice *argv) {
    resp_write_array(&link->output, argc);
    for (unsigned i = 0; i < argc; i++) {
        resp_write_bulk(&link->output, argv[i]);
    }
    if (link->output.size > OUTPUT_MAX) {
        (void)flush(link, clock_monotonic_ms() + LINK_WAIT_MS);
    }
}

void link_send_words(struct link *link, unsigned argc, const char *const *words) {
    struct slice argv[16];
    ASSERT(argc <= sizeof argv / sizeof argv[0]);
    for (unsigned i = 0; i < argc; i++) {
        argv[i] = slice_of(words[i]);
    }
    link_send(link, argc, argv);
}

bool link_receive(struct link *link, uint64_t wait_ms, struct slice *reply) {
    uint64_t until_ms = clock_monotonic_ms() + wait_ms;
    bool is_fine = flush(link, until_ms);
    if (link->passed > 0) {
        buffer_consume(&link->input, link->passed);
        link->passed = 0;
    }
    while (is_fine) {
        size_t size = reply_size(buffer_slice(&link->input));
        if (size == SIZE_MAX) {
            return false;
        }
        if (size > 0) {
            *reply = slice_make(link->input.data, size);
            link->passed = size;
            return true;
        }
        is_fine = await(link, POLLIN, until_ms) && take(link);
    }
    return false;
}

void link_close(struct link *link) {
    if (link->fd >= 0) {
        (void)close(link->fd);
    }
    link->fd = -1;
    link->passed = 0;
    buffer_free(&link->output);
    buffer_free(&link->input);
}
