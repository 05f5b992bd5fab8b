/* Half of the clients write keys, mostly once each. The others watch, through the library or over a
 * RESP connection that moves between nodes and resumes. */
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/time.h>

#include <hiredis/hiredis.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/number.h"
#include "chaos/workload/load.h"

enum { WATCH_PROJECTS = 2, HOT_KEYS = 4, SILENCE_S = 12, MOVE_S = 7 };

static const char last_key[] = "wend"; /* written after all other writes */

#define SECOND_NS UINT64_C(1000000000)

struct watcher {
    uint32_t project;
    char project_name[64];
    bool is_watcher;
    atomic_bool has_seen_end;
    uint64_t progress_recorded_at; /* when progress was last recorded, in ns */
    int64_t progress;              /* progress that is not recorded yet, or 0 */
    /* Through the library. */
    ikv_project *handle;
    ikv_watch *watch;
    /* Over RESP. */
    unsigned node;
    redisContext *context;
    uint64_t heard_at;
    uint64_t move_at;
    int64_t complete;    /* All events up to this index are recorded. */
    int64_t partial;     /* an index that is partly recorded, or 0 */
    unsigned n_recorded; /* recorded events of that index */
    unsigned to_skip;    /* recorded events that will be repeated */
    bool is_ready;       /* has begun, and had no gap since */
    unsigned gone;       /* consecutive nodes that replied with -GONE */
};

/* --- recording events ------------------------------------------------------------------------- */

static void begin_event(struct client *client, const char *what, int64_t index) {
    const struct watcher *own = client->own;
    op_event(client, what);
    op_integer(client, "p", own->project);
    if (index >= 0) {
        op_integer(client, "i", index);
    }
}

static void record_progress(struct client *client, bool now) {
    struct watcher *own = client->own;
    uint64_t time = clock_now();
    if (own->progress == 0 || (!now && time - own->progress_recorded_at < SECOND_NS / 4)) {
        return;
    }
    begin_event(client, "progress", own->progress);
    op_told(client);
    own->progress = 0;
    own->progress_recorded_at = time;
}

static void record_change(struct client *client, int64_t index, struct slice kind,
                          struct slice key) {
    struct watcher *own = client->own;
    begin_event(client, "change", index);
    op_bytes(client, "k", key);
    op_bytes(client, "kind", kind);
    op_told(client);
    atomic_fetch_add(&client->group->ok, 1);
    if (slice_equal(key, slice_of(last_key))) {
        atomic_store(&own->has_seen_end, true);
    }
}

/* --- through the library: on its thread ------------------------------------------------------- */

static void on_event(void *data, const ikv_event *event) {
    struct client *client = data;
    struct watcher *own = client->own;
    switch (event->type) {
    case IKV_EVENT_READY:
        begin_event(client, "ready", (int64_t)event->index);
        op_told(client);
        return;
    case IKV_EVENT_CHANGE:
        record_change(client, (int64_t)event->index, slice_make(event->kind.data, event->kind.size),
                      slice_make(event->key.data, event->key.size));
        return;
    case IKV_EVENT_PROGRESS:
        own->progress = (int64_t)event->index;
        record_progress(client, false);
        return;
    case IKV_EVENT_GAP:
        own->progress = 0;
        begin_event(client, "gap", -1);
        op_told(client);
        return;
    default:
        begin_event(client, "end", -1);
        op_told(client);
        return;
    }
}

/* --- over RESP -------------------------------------------------------------------------------- */

static void disconnect(struct client *client) {
    struct watcher *own = client->own;
    if (own->context != NULL) {
        redisFree(own->context);
        own->context = NULL;
    }
    own->node = (own->node + 1) % client->load->nodes.n;
    /* The events of an incomplete index are repeated. */
    own->to_skip = own->n_recorded;
}

static redisReply *call(redisContext *context, int argc, const char **argv) {
    return redisCommandArgv(context, argc, argv, NULL);
}

static bool is_error(const redisReply *reply, const char *prefix) {
    return reply != NULL && reply->type == REDIS_REPLY_ERROR &&
           strncmp(reply->str, prefix, strlen(prefix)) == 0;
}

static void on_gap(struct client *client) {
    struct watcher *own = client->own;
    record_progress(client, true);
    begin_event(client, "gap", -1);
    op_told(client);
    own->is_ready = false;
    own->gone = 0;
    own->complete = 0;
    own->partial = 0;
    own->n_recorded = 0;
    own->to_skip = 0;
}

/* If no node can resume the watch, records a gap and starts over. */
static void on_gone(struct client *client) {
    struct watcher *own = client->own;
    own->gone++;
    disconnect(client);
    if (own->is_ready && own->gone >= 2 * client->load->nodes.n) {
        on_gap(client);
    }
}

/* WATCHKEYS from where it left off. */
static bool begin_watch(struct client *client) {
    struct watcher *own = client->own;
    char index[32];
    (void)snprintf(index, sizeof index, "%" PRId64, own->complete);
    const char *argv[] = {"WATCHKEYS", "", "FROM", index};
    redisReply *reply = call(own->context, own->is_ready ? 4 : 2, argv);
    if (is_error(reply, "GONE")) {
        freeReplyObject(reply);
        on_gone(client);
        return false;
    }
    bool is_good = reply != NULL && reply->type == REDIS_REPLY_ARRAY && reply->elements == 3 &&
                   reply->element[2]->type == REDIS_REPLY_INTEGER;
    if (is_good && !own->is_ready) {
        own->is_ready = true;
        own->complete = reply->element[2]->integer;
        begin_event(client, "ready", own->complete);
        op_told(client);
    }
    own->gone = is_good ? 0 : own->gone;
    freeReplyObject(reply);
    if (!is_good) {
        disconnect(client);
    }
    return is_good;
}

static void connect_watch(struct client *client) {
    struct watcher *own = client->own;
    const char *name = client->load->nodes.names[own->node];
    const char *colon = strrchr(name, ':');
    struct timeval timeout = {.tv_sec = 2};
    char host[80];
    (void)snprintf(host, sizeof host, "%.*s", (int)(colon - name), name);
    own->context = redisConnectWithTimeout(host, atoi(colon + 1), timeout);
    bool is_good = own->context != NULL && own->context->err == 0 &&
                   redisSetTimeout(own->context, timeout) == REDIS_OK;
    if (is_good) {
        const char *argv[] = {"PROJECT", "USE", own->project_name};
        redisReply *reply = call(own->context, 3, argv);
        is_good = reply != NULL && reply->type == REDIS_REPLY_STATUS;
        freeReplyObject(reply);
    }
    if (!is_good) {
        disconnect(client);
        return;
    }
    own->heard_at = clock_now();
    own->move_at = own->heard_at + SECOND_NS + client_below(client, MOVE_S * SECOND_NS);
    (void)begin_watch(client);
}

static void on_change(struct client *client, int64_t index, const redisReply *reply) {
    struct watcher *own = client->own;
    if (index > own->partial) {
        own->complete = index - 1 > own->complete ? index - 1 : own->complete;
        own->partial = index;
        own->n_recorded = 0;
        own->to_skip = 0;
    }
    if (own->to_skip > 0) {
        own->to_skip--;
        return;
    }
    own->n_recorded++;
    record_change(client, index, slice_make(reply->element[2]->str, (size_t)reply->element[2]->len),
                  slice_make(reply->element[3]->str, (size_t)reply->element[3]->len));
}

static void on_message(struct client *client, const redisReply *reply) {
    struct watcher *own = client->own;
    bool is_event = reply->type == REDIS_REPLY_ARRAY && reply->elements == 4 &&
                    reply->element[1]->type == REDIS_REPLY_INTEGER &&
                    reply->element[2]->type == REDIS_REPLY_STRING &&
                    reply->element[3]->type == REDIS_REPLY_STRING;
    own->heard_at = clock_now();
    if (!is_event) {
        disconnect(client); /* This is -GONE or an invalid reply, so try another node. */
        return;
    }
    int64_t index = reply->element[1]->integer;
    if (strcmp(reply->element[2]->str, "progress") != 0) {
        on_change(client, index, reply);
        return;
    }
    if (index > own->complete) {
        own->complete = index;
        own->partial = 0;
        own->n_recorded = 0;
        own->to_skip = 0;
    }
    own->progress = own->complete;
    record_progress(client, false);
}

/* Processes the received events, waiting up to 50 ms for them. */
static void receive_events(struct client *client) {
    struct watcher *own = client->own;
    struct pollfd poll_fd = {.fd = own->context->fd, .events = POLLIN};
    int n = poll(&poll_fd, 1, 50);
    uint64_t now = clock_now();
    if (n == 0 || (n < 0 && errno == EINTR)) {
        if (now - own->heard_at > SILENCE_S * SECOND_NS || now > own->move_at) {
            disconnect(client);
        }
        return;
    }
    if (redisBufferRead(own->context) != REDIS_OK) {
        disconnect(client);
        return;
    }
    void *reply = NULL;
    while (own->context != NULL && redisGetReplyFromReader(own->context, &reply) == REDIS_OK &&
           reply != NULL) {
        on_message(client, reply);
        freeReplyObject(reply);
        reply = NULL;
    }
    if (own->context != NULL && (own->context->err != 0 || now > own->move_at)) {
        disconnect(client);
    }
}

static void watch_step(struct client *client) {
    struct watcher *own = client->own;
    if (own->watch != NULL) {
        (void)poll(NULL, 0, 50); /* events come on the library's thread */
    } else if (own->context == NULL) {
        connect_watch(client);
        if (own->context == NULL) {
            (void)poll(NULL, 0, 100);
        }
    } else {
        receive_events(client);
    }
}

/* --- writers ---------------------------------------------------------------------------------- */

static void write_key(struct client *client, const char *key, bool deletes) {
    const struct watcher *own = client->own;
    struct words words = deletes ? words_make(2, (const char *const[]){"DEL", key})
                                 : words_make(3, (const char *const[]){"SET", key, "x"});
    op_begin(client, deletes ? "delete" : "set");
    char unique[40];
    if (key[0] == '\0') {
        (void)snprintf(unique, sizeof unique, "w%" PRIu64, client->operation);
        words = words_make(3, (const char *const[]){"SET", unique, "x"});
    }
    op_integer(client, "p", own->project);
    op_text(client, "k", key[0] == '\0' ? unique : key);
    op_invoke(client);
    link_command(client->link, own->project_name, &words, true, &client->answer);
    op_end(client);
    if (deletes && client->answer.outcome == ANSWER_OK) {
        op_integer(client, "v", answer_number(&client->answer.value, -1));
    }
    op_done(client);
}

static void write_step(struct client *client) {
    char key[16] = "";
    uint64_t dice = client_below(client, 10);
    if (dice < 3) {
        (void)snprintf(key, sizeof key, "h%" PRIu64, client_below(client, HOT_KEYS));
    }
    write_key(client, key, dice == 0);
}

/* --- both ------------------------------------------------------------------------------------- */

static void step_watch(struct client *client) {
    const struct watcher *own = client->own;
    if (!own->is_watcher) {
        write_step(client);
        return;
    }
    /* Watchers are not rate-limited. */
    do {
        watch_step(client);
    } while (client_goes_on(client));
}

static void begin_watch_client(struct client *client) {
    struct watcher *own = mem_zalloc(1, sizeof *own);
    const struct load *load = client->load;
    bool by_library = load->via == VIA_LIBRARY ||
                      (load->via == VIA_MIXED && client->index / (2 * WATCH_PROJECTS) % 2 == 0);
    own->project = client->index % WATCH_PROJECTS;
    own->is_watcher = client->index / WATCH_PROJECTS % 2 == 1;
    own->node = (unsigned)client_below(client, load->nodes.n);
    project_name(client->group, own->project, own->project_name, sizeof own->project_name);
    client->own = own;
    client->link = client_open_link(client);
    if (own->is_watcher && by_library &&
        (ikv_project_open(client->group->library, own->project_name, NULL, IKV_LINEARIZABLE, 0,
                          &own->handle) != IKV_OK ||
         ikv_watch_open(own->handle, ikv_bytes_of(NULL, 0), 0, on_event, client, &own->watch) !=
             IKV_OK)) {
        assert_fatal("chaos-workload: cannot watch");
    }
}

/* The first writer of each project writes the last key; watchers wait until they have seen it. */
static void finish_watch(struct client *client) {
    struct watcher *own = client->own;
    if (!own->is_watcher && client->index < WATCH_PROJECTS) {
        do {
            write_key(client, last_key, false);
        } while (client->answer.outcome != ANSWER_OK && client_tries_again(client));
    }
    while (own->is_watcher && !atomic_load(&own->has_seen_end) &&
           clock_now() < client->load->finish_by) {
        watch_step(client);
    }
}

static void end_watch(struct client *client) {
    struct watcher *own = client->own;
    ikv_watch_close(own->watch);
    ikv_project_close(own->handle);
    if (own->context != NULL) {
        redisFree(own->context);
    }
    if (own->is_watcher) {
        record_progress(client, true);
    }
    mem_free(own);
}

const struct workload_kind workload_watch = {
    .name = "watch",
    .weight = 2,
    .least = 4 * WATCH_PROJECTS,
    .pace = 1,
    .slots = 1,
    .begin = begin_watch_client,
    .step = step_watch,
    .finish = finish_watch,
    .end = end_watch,
};
