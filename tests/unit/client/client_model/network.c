/* Connects the client to the fake nodes through socket pairs, and delays, splits and cuts their
 * traffic. The nodes run whenever the client would sleep, so blocking calls need no thread. */
#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/list.h"
#include "protocol/frame.h"
#include "tests/unit/client/client_model/model.h"
#include "tests/unit/client/frozen_clock.h"

enum { WINDOW = FRAME_WINDOW_MIN, WIRES_MAX = 256 };

/* The real clock never reaches this time, so the timerfd of the client never expires. */
#define START_MS ((uint64_t)1 << 40)

struct channel {
    struct list_node link;
    struct stream stream;
    uint32_t lane; /* 0 for the connection itself */
    struct frame_flow flow;
    struct buffer in;
    struct resp_parser *parser;
};

struct wire {
    int fd; /* -1 after either side has closed the connection */
    bool is_dropped;
    struct peer peer;
    struct list_node channels;
    struct frame_decoder decoder;
    struct buffer out;
};

ssize_t __real_send(int fd, const void *data, size_t size, int flags);

static struct wire *wires[WIRES_MAX];
static unsigned n_wires;
static unsigned n_connects;
static uint64_t paused_until_ms;

static struct channel *channel_new(struct wire *wire, uint32_t lane) {
    static const struct resp_limits limits = {
        .max_args = 1000, .max_bulk = 1 << 20, .max_request = 1 << 24, .max_inline = 1024};
    struct channel *channel = calloc(1, sizeof *channel);
    REQUIRE(channel != NULL, "memory");
    channel->stream.peer = &wire->peer;
    channel->lane = lane;
    channel->parser = resp_parser_new(&limits);
    list_push(&wire->channels, &channel->link);
    return channel;
}

static void channel_free(struct channel *channel) {
    list_remove(&channel->link);
    resp_parser_free(channel->parser);
    buffer_free(&channel->in);
    buffer_free(&channel->stream.out);
    buffer_free(&channel->stream.request);
    free(channel);
}

static struct channel *find_channel(struct wire *wire, uint32_t lane) {
    LIST_EACH(struct channel, channel, &wire->channels, link) {
        if (channel->lane == lane && !channel->stream.is_abandoned) {
            return channel;
        }
    }
    return NULL;
}

static void cut(struct wire *wire) {
    if (wire->fd >= 0) {
        close(wire->fd);
        wire->fd = -1;
    }
    LIST_EACH(struct channel, channel, &wire->channels, link) {
        channel->stream.is_abandoned = true;
    }
}

static void put_header(struct wire *wire, enum frame_kind kind, uint32_t lane, size_t size) {
    uint8_t header[FRAME_HEADER_SIZE];
    frame_encode_header(header, kind, lane, size);
    buffer_append(&wire->out, header, sizeof header);
}

static void feed(struct channel *channel, struct slice data) {
    buffer_append_slice(&channel->in, data);
}

static bool next_command(struct channel *channel, struct resp_command *command) {
    while (resp_parser_next(channel->parser, command) != RESP_COMMAND) {
        uint8_t *space;
        size_t size;
        if (channel->in.size == 0) {
            return false;
        }
        resp_parser_read_buffer(channel->parser, &space, &size);
        size = size < channel->in.size ? size : channel->in.size;
        memcpy(space, channel->in.data, size);
        resp_parser_filled(channel->parser, size);
        buffer_consume(&channel->in, size);
    }
    return true;
}

static void on_frame(struct wire *wire, const struct frame *frame) {
    struct channel *channel = find_channel(wire, frame->lane);
    if (frame->kind == FRAME_WINDOW) {
        REQUIRE(frame->credit == WINDOW, "window");
        return;
    }
    if (frame->kind == FRAME_OPEN) {
        REQUIRE(channel == NULL, "new lane");
        if (draw_fault()) {
            put_header(wire, draw(2) ? FRAME_REFUSE : FRAME_STOPPING, frame->lane, 0);
            return;
        }
        channel = channel_new(wire, frame->lane);
    }
    if (channel != NULL) {
        REQUIRE(frame_flow_receive(&channel->flow, WINDOW, frame), "flow control");
        channel->stream.is_abandoned = frame->kind == FRAME_CLOSE;
        feed(channel, frame->data);
    }
}

static void receive(struct wire *wire, unsigned elapsed_ms) {
    static uint8_t bytes[1 << 16];
    size_t left = model.upload_bytes_per_ms > 0 ? model.upload_bytes_per_ms * elapsed_ms : SIZE_MAX;
    ssize_t size = 0;
    while (left > 0 &&
           (size = read(wire->fd, bytes, left < sizeof bytes ? left : sizeof bytes)) > 0) {
        left -= (size_t)size;
        struct slice input = slice_make(bytes, (size_t)size);
        struct frame frame;
        enum frame_status status;
        if (!wire->peer.is_multiplexed) {
            feed(LIST_ENTRY(wire->channels.next, struct channel, link), input);
            continue;
        }
        while ((status = frame_decode(&wire->decoder, &input, &frame)) == FRAME_READY) {
            on_frame(wire, &frame);
        }
        REQUIRE(status == FRAME_INCOMPLETE, "framing");
    }
    if (left > 0 && (size == 0 || errno != EAGAIN)) {
        cut(wire);
    }
}

static void put_output(struct wire *wire, struct channel *channel) {
    struct buffer *out = &channel->stream.out;
    size_t room = channel->lane != 0 ? frame_flow_room(&channel->flow, WINDOW) : SIZE_MAX;
    size_t size = out->size < room ? out->size : room;
    uint32_t credit = frame_flow_take_credit(&channel->flow, WINDOW);
    if (credit > 0) {
        put_header(wire, FRAME_CREDIT, channel->lane, credit);
    }
    if (size == 0) {
        return;
    }
    if (channel->lane != 0) {
        size = draw_fault() ? 1 + draw((unsigned)size) : size;
        put_header(wire, FRAME_DATA, channel->lane, size);
        channel->flow.sent += (uint32_t)size;
    }
    buffer_append(&wire->out, out->data, size);
    buffer_consume(out, size);
}

/* Returns true if it has stalled or closed the channel. */
static bool disturb(struct wire *wire, struct channel *channel) {
    if (!draw_fault()) {
        return false;
    }
    if (model.sends_garbage && channel->lane != 0 && draw(8) == 0) {
        /* Only a client may set the window, and credit must not exceed what was sent. */
        put_header(wire, draw(2) ? FRAME_WINDOW : FRAME_CREDIT, channel->lane, (size_t)WINDOW * 2);
    } else if (draw(2)) {
        channel->stream.silent_until_ms = frozen_ms + draw(draw(8) ? 100 : 3000);
    } else if (channel->lane != 0 && draw(3)) {
        put_header(wire, FRAME_CLOSE, channel->lane, 0);
        channel->stream.is_abandoned = true;
    } else {
        cut(wire);
    }
    return true;
}

static void serve(struct wire *wire, struct channel *channel) {
    struct stream *stream = &channel->stream;
    struct resp_command command;
    if (frozen_ms < channel->stream.silent_until_ms ||
        (channel->in.size > 0 && disturb(wire, channel))) {
        return;
    }
    while (!(stream->is_abandoned && draw(4) == 0) && next_command(channel, &command)) {
        if (command.argc > 0) {
            nodes_execute(stream, command.argc, command.argv);
        }
    }
    watches_send(stream);
    if (stream->is_abandoned) {
        channel_free(channel);
    } else if (frozen_ms >= stream->silent_until_ms &&
               (stream->out.size == 0 || !disturb(wire, channel))) {
        put_output(wire, channel);
    }
}

static void step_wire(struct wire *wire) {
    if (model.nodes[wire->peer.node].state == NODE_DOWN) {
        cut(wire);
    }
    if ((model.nodes[wire->peer.node].state == NODE_SILENT || wire->is_dropped) && wire->fd >= 0) {
        return;
    }
    LIST_EACH_SAFE(struct channel, channel, &wire->channels, link) {
        serve(wire, channel);
    }
    if (wire->fd >= 0 && wire->out.size > 0 && !model.loses_replies) {
        size_t size = draw_fault() ? 1 + draw((unsigned)wire->out.size) : wire->out.size;
        ssize_t sent = __real_send(wire->fd, wire->out.data, size, MSG_NOSIGNAL);
        buffer_consume(&wire->out, sent > 0 ? (size_t)sent : 0);
    }
}

void network_start(void) {
    frozen_ms = paused_until_ms = START_MS;
}

void network_drop_silently(void) {
    for (unsigned i = 0; i < n_wires; i++) {
        wires[i]->is_dropped = true;
    }
}

void network_pause(unsigned duration_s, bool is_suspended) {
    if (is_suspended) {
        suspended_s += duration_s;
    } else {
        frozen_ms += (uint64_t)duration_s * 1000;
    }
    paused_until_ms = frozen_ms;
}

uint64_t network_now_ms(void) {
    return frozen_ms + (uint64_t)suspended_s * 1000;
}

unsigned network_count_connects(void) {
    return n_connects;
}

void network_step(unsigned elapsed_ms) {
    struct pollfd polled[WIRES_MAX] = {0};
    unsigned n = n_wires;
    frozen_ms += elapsed_ms;
    for (unsigned i = 0; i < n; i++) {
        polled[i] = (struct pollfd){.fd = wires[i]->fd, .events = POLLIN};
    }
    if (n > 0) {
        poll(polled, n, 0);
    }
    n_wires = 0;
    for (unsigned i = 0; i < n; i++) {
        struct wire *wire = wires[i];
        if (polled[i].revents != 0) {
            receive(wire, elapsed_ms);
        }
        step_wire(wire);
        if (list_empty(&wire->channels)) {
            buffer_free(&wire->out);
            free(wire);
        } else {
            wires[n_wires++] = wire;
        }
    }
}

unsigned network_count_connections(void) {
    return n_wires;
}

unsigned network_count_lanes(void) {
    unsigned n = 0;
    for (unsigned i = 0; i < n_wires; i++) {
        LIST_EACH(const struct channel, channel, &wires[i]->channels, link) {
            n += channel->lane != 0;
        }
    }
    return n;
}

int __wrap_connect(int fd, const struct sockaddr_in *address, socklen_t size);
ssize_t __wrap_send(int fd, const void *data, size_t size, int flags);
int __wrap_epoll_wait(int fd, struct epoll_event *events, int max_events, int timeout_ms);
int __real_epoll_wait(int fd, struct epoll_event *events, int max_events, int timeout_ms);

int __wrap_connect(int fd, const struct sockaddr_in *address, socklen_t size) {
    unsigned node = (unsigned)(ntohs(address->sin_port) - FIRST_PORT + 1);
    int ends[2];
    int buffer_size = draw(2) ? 16384 : 65536;
    REQUIRE(size == sizeof *address && node >= 1 && node <= NODES, "address");
    if (model.nodes[node].state == NODE_DOWN) {
        errno = ECONNREFUSED;
        return -1;
    }
    struct wire *wire = calloc(1, sizeof *wire);
    REQUIRE(wire != NULL && n_wires < WIRES_MAX, "connections");
    REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0, "descriptors");
    REQUIRE(dup2(ends[0], fd) == fd, "descriptors");
    close(ends[0]);
    setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &buffer_size, sizeof buffer_size);
    wire->fd = ends[1];
    wire->peer.node = node;
    list_init(&wire->channels);
    channel_new(wire, 0);
    wires[n_wires++] = wire;
    n_connects++;
    return 0;
}

int __wrap_epoll_wait(int fd, struct epoll_event *events, int max_events, int timeout_ms) {
    for (int waited_ms = 0;; waited_ms += 4) {
        int n = __real_epoll_wait(fd, events, max_events, 0);
        if (n != 0 || (timeout_ms >= 0 && waited_ms >= timeout_ms)) {
            return n;
        }
        REQUIRE(frozen_ms < paused_until_ms + 600000, "a blocking call never returns");
        network_step(4);
    }
}

ssize_t __wrap_send(int fd, const void *data, size_t size, int flags) {
    if (model.has_short_writes && model.fault_period > 0 && size > 0) {
        if (draw(2)) {
            errno = EAGAIN;
            return -1;
        }
        size = draw(4) ? 1 + draw((unsigned)size) : size;
    }
    return __real_send(fd, data, size, flags);
}
