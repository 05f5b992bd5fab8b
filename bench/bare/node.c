/* One node. It leads the projects that hash to it, and forwards the requests of the others. It has
 * one round of writes and one round of reads in flight, and batches what arrives meanwhile. */
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/limits.h"
#include "bench/bare/bare.h"
#include "bench/load/dialect.h"
#include "protocol/resp.h"

enum kind { WRITE, READ, KINDS };
enum type { FORWARD, REPLY, ROUND, ACK };
enum { EVENTS = 256, FILES_MAX = 16384 };

struct message {
    uint16_t type;
    uint16_t kind;
    uint32_t id;    /* the client's descriptor, or the number of the round */
    uint32_t count; /* number of requests */
    uint32_t size;  /* number of bytes that follow */
};

/* Requests that a client has sent together. */
struct waiter {
    uint32_t node;
    uint32_t client;
    uint32_t count;
};

struct rounds {
    uint32_t started;
    uint32_t acknowledged; /* by one peer, which makes a majority with this node */
    struct buffer waiting; /* struct waiter, for the next round */
    struct buffer in_flight;
    struct buffer reply;
};

struct log_batch {
    struct buffer bytes;
    uint32_t rounds[NODES]; /* the last round of each leader, or 0 */
};

static struct {
    unsigned self;
    int epoll;
    const int *links;
    struct buffer out[NODES];
    struct buffer in[FILES_MAX];
    unsigned leaders[FILES_MAX];
    struct rounds rounds[KINDS];
    struct buffer writes; /* for the next round */
    struct buffer replies;
    struct bare_log *log;
    struct log_batch unwritten;
    struct log_batch writing;
    uint32_t synced_round;
} node;

static void post(unsigned to, struct message message, struct slice bytes) {
    message.size = (uint32_t)bytes.size;
    buffer_append(&node.out[to], &message, sizeof message);
    buffer_append_slice(&node.out[to], bytes);
}

static void flush_links(void) {
    for (unsigned i = 0; i < NODES; i++) {
        bare_send(node.links[i], buffer_slice(&node.out[i]));
        node.out[i].size = 0;
    }
}

/* ---- rounds ---- */

static void add_to_log(unsigned leader, uint32_t round, struct slice bytes) {
    buffer_append_slice(&node.unwritten.bytes, bytes);
    node.unwritten.rounds[leader] = round;
}

static void on_synced(void) {
    for (unsigned i = 0; i < NODES; i++) {
        uint32_t round = node.writing.rounds[i];
        if (round != 0 && i == node.self) {
            node.synced_round = round;
        } else if (round != 0) {
            post(i, (struct message){.type = ACK, .kind = WRITE, .id = round}, (struct slice){0});
        }
        node.writing.rounds[i] = 0;
    }
    node.writing.bytes.size = 0;
}

static void lead(enum kind kind, struct waiter waiter, struct slice requests) {
    buffer_append(&node.rounds[kind].waiting, &waiter, sizeof waiter);
    if (kind == WRITE) {
        buffer_append_slice(&node.writes, requests);
    }
}

static void finish_round(struct rounds *rounds) {
    struct waiter waiter;
    for (size_t at = 0; at < rounds->in_flight.size; at += sizeof waiter) {
        memcpy(&waiter, rounds->in_flight.data + at, sizeof waiter);
        node.replies.size = 0;
        for (uint32_t i = 0; i < waiter.count; i++) {
            buffer_append_slice(&node.replies, buffer_slice(&rounds->reply));
        }
        if (waiter.node == node.self) {
            bare_send((int)waiter.client, buffer_slice(&node.replies));
        } else {
            post(waiter.node, (struct message){.type = REPLY, .id = waiter.client},
                 buffer_slice(&node.replies));
        }
    }
    rounds->in_flight.size = 0;
}

static void advance(enum kind kind) {
    struct rounds *rounds = &node.rounds[kind];
    if (rounds->acknowledged < rounds->started ||
        (kind == WRITE && node.synced_round < rounds->started)) {
        return;
    }
    finish_round(rounds);
    if (rounds->waiting.size == 0) {
        return;
    }
    buffer_append_slice(&rounds->in_flight, buffer_slice(&rounds->waiting));
    rounds->waiting.size = 0;
    const struct message round = {.type = ROUND, .kind = (uint16_t)kind, .id = ++rounds->started};
    if (kind == READ) {
        post((node.self + 1) % NODES, round, (struct slice){0});
        return;
    }
    for (unsigned i = 1; i < NODES; i++) {
        post((node.self + i) % NODES, round, buffer_slice(&node.writes));
    }
    add_to_log(node.self, round.id, buffer_slice(&node.writes));
    node.writes.size = 0;
}

/* Messages go first, so that the peers sync at the same time as this node. */
static void end_iteration(void) {
    advance(WRITE);
    advance(READ);
    flush_links();
    if (node.writing.bytes.size > 0 || node.unwritten.bytes.size == 0) {
        return;
    }
    const struct log_batch empty = node.writing;
    node.writing = node.unwritten;
    node.unwritten = empty;
    if (bare_log_write(node.log, buffer_slice(&node.writing.bytes))) {
        on_synced();
        flush_links();
    }
}

/* ---- input ---- */

static void on_message(unsigned from, struct message message, struct slice bytes) {
    if (message.type == FORWARD) {
        lead(message.kind, (struct waiter){from, message.id, message.count}, bytes);
    } else if (message.type == REPLY) {
        bare_send((int)message.id, bytes);
    } else if (message.type == ROUND && message.kind == WRITE) {
        add_to_log(from, message.id, bytes);
    } else if (message.type == ROUND) {
        post(from, (struct message){.type = ACK, .kind = READ, .id = message.id}, bytes);
    } else if (message.id > node.rounds[message.kind].acknowledged) {
        node.rounds[message.kind].acknowledged = message.id;
    }
}

/* Both functions return the number of bytes that they have consumed. */
static size_t read_messages(unsigned from, struct slice in) {
    struct message message;
    size_t used = 0;
    while (in.size - used >= sizeof message) {
        memcpy(&message, in.data + used, sizeof message);
        if (in.size - used < sizeof message + message.size) {
            break;
        }
        on_message(from, message, slice_make(in.data + used + sizeof message, message.size));
        used += sizeof message + message.size;
    }
    return used;
}

/* bench-load sends only AUTH, GET and SET, and never two kinds in one batch. */
static size_t read_requests(int client, struct slice in) {
    enum { COMMAND_AT = sizeof "*2\r\n$3\r\n" - 1 };
    struct error error;
    uint64_t count = 0;
    size_t used = 0;
    if (in.size <= COMMAND_AT ||
        dialect_redis.take(in, &used, &count, NULL, &error) != ERROR_NONE || count == 0) {
        return 0;
    }
    enum kind kind = in.data[COMMAND_AT] == 'G' ? READ : WRITE;
    const struct waiter waiter = {node.self, (uint32_t)client, (uint32_t)count};
    if (in.data[COMMAND_AT] == 'A') {
        node.leaders[client] = crc32c(0, in.data, used) % NODES;
        bare_send(client, buffer_slice(&node.rounds[WRITE].reply));
    } else if (node.leaders[client] == node.self) {
        lead(kind, waiter, slice_make(in.data, used));
    } else {
        const struct message forward = {FORWARD, (uint16_t)kind, waiter.client, waiter.count, 0};
        post(node.leaders[client], forward, slice_make(in.data, used));
    }
    return used;
}

static void on_readable(int file) {
    struct buffer *in = &node.in[file];
    unsigned from = 0;
    while (from < NODES && node.links[from] != file) {
        from++;
    }
    size_t most = from < NODES ? MIB : 64 * KIB;
    buffer_reserve(in, most);
    ssize_t n = recv(file, in->data + in->size, most, 0);
    if (n <= 0 && from < NODES) {
        exit(0); /* The nodes stop together. */
    }
    if (n <= 0) {
        (void)close(file);
        buffer_free(in);
        return;
    }
    in->size += (size_t)n;
    buffer_consume(in, from < NODES ? read_messages(from, buffer_slice(in))
                                    : read_requests(file, buffer_slice(in)));
}

static void watch(int file) {
    struct epoll_event event = {.events = EPOLLIN, .data.fd = file};
    if (file < 0 || file >= FILES_MAX || epoll_ctl(node.epoll, EPOLL_CTL_ADD, file, &event) != 0) {
        bare_fail("cannot watch a descriptor");
    }
    node.leaders[file] = node.self;
}

static void on_event(int file, int listening) {
    if (file == listening) {
        int client = accept(listening, NULL, NULL);
        watch(client);
        bare_disable_nagle(client);
    } else if (file == bare_log_descriptor(node.log)) {
        bare_log_finish(node.log);
        on_synced();
    } else {
        on_readable(file);
    }
}

_Noreturn void bare_node_run(unsigned self, int listening, const int links[NODES],
                             struct bare_log *log, struct slice value) {
    node.self = self;
    node.links = links;
    node.log = log;
    node.epoll = epoll_create1(EPOLL_CLOEXEC);
    resp_write_simple(&node.rounds[WRITE].reply, "OK");
    resp_write_bulk(&node.rounds[READ].reply, value);
    watch(listening);
    watch(bare_log_descriptor(log));
    for (unsigned i = 1; i < NODES; i++) {
        watch(links[(self + i) % NODES]);
    }
    for (;;) {
        struct epoll_event events[EVENTS];
        int n = epoll_wait(node.epoll, events, EVENTS, -1);
        for (int i = 0; i < n; i++) {
            on_event(events[i].data.fd, listening);
        }
        end_iteration();
    }
}
