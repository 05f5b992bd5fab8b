/* One round of writes and one of reads are under way at a time; what comes meanwhile gathers. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/list.h"
#include "base/mem.h"
#include "bench/bare/bare.h"
#include "bench/load/dialect.h"
#include "protocol/resp.h"

enum kind { WRITE, READ, KINDS };
enum { EVENTS = 256, VALUE_SIZE = 100 };

struct client {
    struct list_node link;
    int file;
    struct buffer in;
    unsigned gathered[KINDS];
    unsigned under_way[KINDS];
};

struct leader {
    int epoll;
    int listening;
    const int *followers;
    struct bare_disk disk;
    struct list_node clients;
    struct buffer batch; /* gathered writes, behind room for a header */
    uint32_t last_round;
    uint32_t round[KINDS]; /* under way, or 0 */
    bool gathers[KINDS];
    size_t request_size[KINDS];
    struct buffer answer[KINDS];
};

/* All requests of a kind have one length, as bench-load sends them. */
static void learn_requests(struct leader *leader) {
    static const uint8_t value[VALUE_SIZE];
    for (enum kind kind = WRITE; kind < KINDS; kind++) {
        struct buffer request = {0};
        const struct request sample = {.is_get = kind == READ,
                                       .key = "key:000000000000",
                                       .value = slice_make(value, sizeof value)};
        dialect_redis.ask(&request, &sample);
        leader->request_size[kind] = request.size;
        buffer_free(&request);
    }
    resp_write_simple(&leader->answer[WRITE], "OK");
    resp_write_bulk(&leader->answer[READ], slice_make(value, sizeof value));
}

static void watch(struct leader *leader, int file, void *data) {
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = data};
    if (epoll_ctl(leader->epoll, EPOLL_CTL_ADD, file, &event) != 0) {
        bare_give_up("epoll_ctl");
    }
}

static void accept_client(struct leader *leader) {
    struct client *client = mem_zalloc(1, sizeof *client);
    client->file = accept(leader->listening, NULL, NULL);
    if (client->file < 0) {
        bare_give_up("accept");
    }
    bare_hurry(client->file);
    list_push(&leader->clients, &client->link);
    watch(leader, client->file, client);
}

static void drop_client(struct client *client) {
    (void)close(client->file);
    list_remove(&client->link);
    buffer_free(&client->in);
    mem_free(client);
}

static void take_requests(struct leader *leader, struct client *client) {
    struct buffer *in = &client->in;
    size_t used = 0;
    buffer_reserve(in, 64 * KIB);
    ssize_t n = recv(client->file, in->data + in->size, 64 * KIB, 0);
    if (n <= 0) {
        drop_client(client);
        return;
    }
    in->size += (size_t)n;
    while (in->size > used + 1) {
        enum kind kind = in->data[used + 1] == '2' ? READ : WRITE; /* words of the command */
        size_t size = leader->request_size[kind];
        if (in->size - used < size) {
            break;
        }
        if (kind == WRITE) {
            buffer_append(&leader->batch, in->data + used, size);
        }
        used += size;
        client->gathered[kind]++;
        leader->gathers[kind] = true;
    }
    memmove(in->data, in->data + used, in->size - used);
    in->size -= used;
}

static void answer(struct leader *leader, enum kind kind) {
    struct buffer out = {0};
    for (struct list_node *at = leader->clients.next; at != &leader->clients; at = at->next) {
        struct client *client = LIST_ENTRY(at, struct client, link);
        out.size = 0;
        for (; client->under_way[kind] > 0; client->under_way[kind]--) {
            buffer_append_slice(&out, buffer_slice(&leader->answer[kind]));
        }
        if (out.size > 0) {
            bare_send(client->file, out.data, out.size);
        }
    }
    buffer_free(&out);
}

/* The first follower's word is enough: with this node they are two of three. */
static void take_word(struct leader *leader, int follower) {
    struct bare_message done[64];
    ssize_t n = recv(follower, done, sizeof done, 0);
    size_t rest = n > 0 ? (size_t)n % sizeof done[0] : 0;
    if (n <= 0 || (rest > 0 && recv(follower, (uint8_t *)done + n, sizeof done[0] - rest,
                                    MSG_WAITALL) != (ssize_t)(sizeof done[0] - rest))) {
        bare_give_up("a follower has ended");
    }
    for (size_t i = 0; i * sizeof done[0] < (size_t)n; i++) {
        for (enum kind kind = WRITE; kind < KINDS; kind++) {
            if (done[i].round == leader->round[kind]) {
                leader->round[kind] = 0;
                answer(leader, kind);
            }
        }
    }
}

/* This node writes while the others do. */
static void begin_round(struct leader *leader, enum kind kind) {
    struct buffer *batch = &leader->batch;
    if (!leader->gathers[kind] || leader->round[kind] != 0) {
        return;
    }
    struct bare_message message = {.round = ++leader->last_round};
    leader->gathers[kind] = false;
    leader->round[kind] = message.round;
    for (struct list_node *at = leader->clients.next; at != &leader->clients; at = at->next) {
        struct client *client = LIST_ENTRY(at, struct client, link);
        client->under_way[kind] = client->gathered[kind];
        client->gathered[kind] = 0;
    }
    size_t size = kind == WRITE ? batch->size : sizeof message;
    message.size = (uint32_t)(size - sizeof message);
    if (kind == WRITE) {
        memcpy(batch->data, &message, sizeof message);
    }
    for (unsigned i = 0; i < FOLLOWERS; i++) {
        bare_send(leader->followers[i], kind == WRITE ? (void *)batch->data : &message, size);
    }
    if (kind == WRITE) {
        disk_write(&leader->disk, batch->data, batch->size);
        batch->size = sizeof message;
    }
}

static void take_event(struct leader *leader, void *source) {
    for (unsigned i = 0; i < FOLLOWERS; i++) {
        if (source == &leader->followers[i]) {
            take_word(leader, leader->followers[i]);
            return;
        }
    }
    if (source == &leader->listening) {
        accept_client(leader);
    } else {
        take_requests(leader, source);
    }
}

_Noreturn void leader_run(uint16_t port, const int *followers, const char *directory) {
    struct leader leader = {.followers = followers, .epoll = epoll_create1(EPOLL_CLOEXEC)};
    const struct bare_message none = {0};
    list_init(&leader.clients);
    learn_requests(&leader);
    buffer_append(&leader.batch, &none, sizeof none);
    disk_open(&leader.disk, directory, 0);
    leader.listening = bare_listen(port);
    watch(&leader, leader.listening, &leader.listening);
    for (unsigned i = 0; i < FOLLOWERS; i++) {
        watch(&leader, followers[i], (void *)(uintptr_t)&followers[i]);
    }
    for (;;) {
        struct epoll_event events[EVENTS];
        int n = epoll_wait(leader.epoll, events, EVENTS, -1);
        if (n < 0 && errno != EINTR) {
            bare_give_up("epoll_wait");
        }
        for (int i = 0; i < n; i++) {
            take_event(&leader, events[i].data.ptr);
        }
        begin_round(&leader, WRITE);
        begin_round(&leader, READ);
    }
}
