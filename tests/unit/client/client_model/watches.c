/* Both ends of the watches. Events have consecutive numbers, which are also their keys, and each
 * log index has EVENTS_PER_INDEX of them. */
#include "client/src/client.h"
#include "tests/unit/client/client_model/model.h"

enum { WATCHES_MAX = 16, EVENTS_PER_INDEX = 3, PROGRESS_MS = 500 };

struct observer {
    ikv_watch *watch;
    struct context context;
    uint64_t next_event; /* 0 until the watch has a starting point */
    unsigned n_gone;     /* the number of -GONE replies since the last gap */
    bool has_ended;
};

static struct observer observers[WATCHES_MAX];
static unsigned n_observers;
static unsigned last_index;
static unsigned oldest_index;

static uint64_t first_event_after(uint64_t index) {
    return (index + 1) * EVENTS_PER_INDEX;
}

static void on_event(void *data, const ikv_event *event) {
    struct observer *observer = data;
    REQUIRE(observer->watch != NULL && !observer->has_ended, "watch");
    if (event->type == IKV_EVENT_CHANGE) {
        REQUIRE(number_in(slice_make(event->key.data, event->key.size)) == observer->next_event,
                "watch");
        REQUIRE(event->index == observer->next_event / EVENTS_PER_INDEX, "watch");
        observer->next_event++;
    } else if (event->type == IKV_EVENT_GAP) {
        REQUIRE(observer->n_gone > 0, "watch");
        observer->next_event = observer->n_gone = 0;
    } else if (event->type == IKV_EVENT_END) {
        REQUIRE(event->error == IKV_ERR_CLOSED || event->error >= IKV_ERR_AUTH, event->message);
        observer->has_ended = true;
    } else if (event->type == IKV_EVENT_READY && observer->next_event == 0) {
        observer->next_event = first_event_after(event->index);
    } else {
        REQUIRE(first_event_after(event->index) <= observer->next_event, "watch");
    }
}

static void open_watch(void) {
    const struct handle *handle = &model.handles[draw(HANDLES)];
    struct observer *observer = &observers[n_observers];
    unsigned from = draw(2) ? 0 : 1 + draw(last_index);
    char prefix[16];
    snprintf(prefix, sizeof prefix, "w%u", n_observers++);
    *observer = (struct observer){.context = handle->context,
                                  .next_event = from > 0 ? first_event_after(from) : 0};
    int error = ikv_watch_open(handle->project, ikv_text(prefix), from, on_event, observer,
                               &observer->watch);
    REQUIRE(error == IKV_OK, "watch");
}

static void close_watch(struct observer *observer) {
    ikv_watch_close(observer->watch);
    observer->watch = NULL;
}

void watches_start(void) {
    n_observers = oldest_index = 0;
    last_index = 1;
}

void watches_step(void) {
    last_index += draw(2);
    oldest_index = draw(40) == 0 ? last_index : oldest_index;
    if (n_observers < WATCHES_MAX && draw(12) == 0) {
        open_watch();
    } else if (n_observers > 0 && draw(40) == 0) {
        close_watch(&observers[draw(n_observers)]);
    }
}

void watches_accept(struct stream *stream, unsigned argc, const struct slice *argv) {
    REQUIRE(slice_has_prefix(argv[1], "w") && number_in(argv[1]) < n_observers, "watch");
    struct observer *observer = &observers[number_in(argv[1])];
    unsigned from = argc >= 4 ? number_in(argv[3]) : last_index;
    bool knows_eviction = model.nodes[stream->peer->node].has_lanes;
    require_context(&stream->context, &observer->context, "watch");
    if (slice_equal_nocase(argv[argc - 1], "EVICTED") != knows_eviction) {
        REQUIRE(!knows_eviction, "watch");
        buffer_put_text(&stream->out, "-ERR syntax error\r\n");
    } else if (draw_garbage()) {
        buffer_put_text(&stream->out, "*3\r\n$9\r\nwatchkeys\r\n$0\r\n\r\n:-1\r\n");
    } else if (from < oldest_index) {
        observer->n_gone++;
        buffer_put_text(&stream->out, "-GONE compacted\r\n");
    } else {
        buffer_printf(&stream->out, "*3\r\n$9\r\nwatchkeys\r\n$0\r\n\r\n:%u\r\n", from);
        stream->next_event = first_event_after(from);
    }
}

void watches_send(struct stream *stream) {
    unsigned long long next = stream->next_event;
    if (next == 0) {
        return;
    }
    /* A node that lags reports its progress although other nodes have later events. */
    if (next % EVENTS_PER_INDEX == 0 && clock_now_ms() >= stream->progress_ms && draw(2)) {
        stream->progress_ms = clock_now_ms() + PROGRESS_MS;
        buffer_printf(&stream->out, "*4\r\n$5\r\nevent\r\n:%llu\r\n$8\r\nprogress\r\n$0\r\n\r\n",
                      next / EVENTS_PER_INDEX - 1);
    } else if (next < first_event_after(last_index) && draw_garbage()) {
        /* The client misses this event unless it resumes the watch. */
        buffer_printf(&stream->out, "*4\r\n$5\r\nevent\r\n:%llu\r\n$3\r\nset\r\n:0\r\n",
                      next / EVENTS_PER_INDEX);
        stream->next_event++;
    } else if (next < first_event_after(last_index)) {
        buffer_printf(&stream->out, "*4\r\n$5\r\nevent\r\n:%llu\r\n$3\r\nset\r\n$8\r\n%08llu\r\n",
                      next / EVENTS_PER_INDEX, next);
        stream->next_event++;
    }
}

void watches_require_current(void) {
    for (unsigned i = 0; i < n_observers; i++) {
        const struct observer *observer = &observers[i];
        REQUIRE(observer->watch == NULL || observer->has_ended ||
                    observer->next_event == first_event_after(last_index),
                "watch");
    }
}

/* The clock stands still, so none of these watches reaches a node. */
void watches_require_limits(void) {
    static ikv_watch *opened[CLIENT_WATCHES_MAX + 1];
    unsigned n = 0;
    for (unsigned i = 0; i <= CLIENT_WATCHES_MAX / CLIENT_PROJECT_WATCHES_MAX; i++) {
        const char name[] = {(char)('a' + i), 0};
        ikv_project *project = NULL;
        REQUIRE(ikv_project_open(model.client, name, NULL, IKV_LINEARIZABLE, 0, &project) == IKV_OK,
                name);
        for (unsigned own = 0; own <= CLIENT_PROJECT_WATCHES_MAX; own++) {
            bool fits = own < CLIENT_PROJECT_WATCHES_MAX && n < CLIENT_WATCHES_MAX;
            int error = ikv_watch_open(project, ikv_text(""), 0, on_event, NULL, &opened[n]);
            REQUIRE(error == (fits ? IKV_OK : IKV_ERR_BUSY) && (opened[n] != NULL) == fits, name);
            n += fits;
        }
        ikv_project_close(project);
    }
    while (n > 0) {
        ikv_watch_close(opened[--n]);
    }
    REQUIRE(model.client->n_watches == 0, "watch");
}

void watches_close(bool is_client_closed) {
    for (unsigned i = 0; i < n_observers; i++) {
        REQUIRE(!is_client_closed || observers[i].watch == NULL || observers[i].has_ended, "watch");
        close_watch(&observers[i]);
    }
}
