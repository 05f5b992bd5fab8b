#include "node/sandbox/node_link.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "os/fs.h"

enum { NODE = STDIN_FILENO, READ_SIZE = 4096 };

void node_link_write(struct slice bytes) {
    if (fs_write(NODE, bytes) != 0) {
        _exit(EXIT_SUCCESS);
    }
}

static void read_until(struct buffer *frame, size_t size) {
    while (frame->size < size) {
        buffer_reserve(frame, size - frame->size > READ_SIZE ? size - frame->size : READ_SIZE);
        ssize_t n = read(NODE, frame->data + frame->size, frame->capacity - frame->size);
        if (n > 0) {
            frame->size += (size_t)n;
        } else if (n == 0 || errno != EINTR) {
            _exit(EXIT_SUCCESS);
        }
    }
}

/* The node sends one frame at a time, so a read cannot run into the next one. */
struct slice node_link_read(struct buffer *frame) {
    frame->size = 0;
    read_until(frame, sizeof(uint32_t));
    read_until(frame, sizeof(uint32_t) + bytes_get_u32(frame->data));
    return slice_make(frame->data + sizeof(uint32_t), frame->size - sizeof(uint32_t));
}

struct slice node_link_exchange(void *data, struct buffer *frame) {
    (void)data;
    sigset_t alarm, before;
    (void)sigemptyset(&alarm);
    (void)sigaddset(&alarm, SIGPROF);
    (void)sigaddset(&alarm, SIGTERM);
    (void)sigprocmask(SIG_BLOCK, &alarm, &before); /* their handler also writes a frame */
    node_link_write(buffer_slice(frame));
    (void)sigprocmask(SIG_SETMASK, &before, NULL);
    return node_link_read(frame);
}

void node_link_finish(void *data, struct slice frame) {
    (void)data;
    node_link_write(frame);
}
