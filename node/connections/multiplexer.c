#include "node/connections/multiplexer.h"

#include "base/fair_share.h"
#include "base/mem.h"
#include "node/connections/dispatch.h"
#include "node/connections/receive_timer.h"
#include "node/lsm/row/digest.h"
#include "node/sessions/limits.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/state/memory.h"
#include "protocol/frame.h"

/* Replies stay in their lane, where they count against their project, while the connection has this
 * much unsent output. */
enum { UNSENT_MAX = 128 * 1024 };

struct lane {
    struct hash_node node;
    struct list_node mark; /* in multiplexer->marked, or unlinked */
    struct list_node turn; /* in multiplexer->senders, or unlinked */
    struct multiplexer *multiplexer;
    uint32_t id;
    struct session *session;
    struct frame_flow flow;
    struct output sending; /* taken from the session, but not yet framed */
    uint64_t sent_ms;      /* when the last data frame was written */
    struct receive_timer receiving;
    bool is_paused; /* the session did not want input at the last check */
};

enum phase { PHASE_SERVING, PHASE_CLOSING, PHASE_INPUT_ENDED };

struct multiplexer {
    struct session *parent;
    uint32_t window;
    uint64_t seed; /* keeps the client from choosing IDs that collide */
    uint64_t now_ms;
    struct frame_decoder decoder;
    struct hash_table lanes;
    struct list_node marked;  /* lanes whose state may have changed */
    struct list_node senders; /* lanes that have output and credit, in round-robin order */
    enum phase phase;         /* as the lanes know it */
};

static void write_frame(struct multiplexer *multiplexer, enum frame_kind kind, uint32_t id,
                        size_t size, const uint8_t *data) {
    struct session_replies *replies = &multiplexer->parent->replies;
    struct buffer *out = output_tail(&replies->output);
    size_t before = out->size;
    uint8_t header[FRAME_HEADER_SIZE];
    frame_encode_header(header, kind, id, size);
    buffer_append(out, header, sizeof header);
    if (data != NULL) {
        buffer_append(out, data, size);
    }
    replies->unsent += out->size - before;
}

/* ---- lanes ---- */

/* Different IDs have different hashes, because the function is a permutation. */
static uint64_t hash_of(const struct multiplexer *multiplexer, uint32_t id) {
    return digest_mix(multiplexer->seed + id);
}

static void lane_mark(struct lane *lane) {
    if (list_empty(&lane->mark)) {
        list_push(&lane->multiplexer->marked, &lane->mark);
    }
}

static void lane_on_wake(void *data) {
    struct lane *lane = data;
    lane_mark(lane);
    session_notify(lane->multiplexer->parent);
}

static bool admit_lane(const struct multiplexer *multiplexer) {
    const struct session *parent = multiplexer->parent;
    struct session_host *host = parent->host;
    size_t own = multiplexer->lanes.count;
    struct error error;
    if (own < LANES_GUARANTEED) {
        return true;
    }
    if (!fair_share_allows_transient(LANES_MAX, host->n_lanes, own)) {
        session_limits_reached(host, CLIENT_LIMIT_CONNECTIONS, parent->peer, slice_make(NULL, 0),
                               "refused: too many lanes");
        return false;
    }
    if (session_host_check_memory(host, 0, false, &error) != ERROR_NONE) {
        session_limits_reached(host, CLIENT_LIMIT_MEMORY, parent->peer, slice_make(NULL, 0),
                               error.message);
        return false;
    }
    return true;
}

/* Returns NULL if the lane was refused. */
static struct lane *lane_open(struct multiplexer *multiplexer, uint32_t id) {
    bool is_closing = multiplexer->parent->closing;
    if (is_closing || !admit_lane(multiplexer)) {
        write_frame(multiplexer, is_closing ? FRAME_STOPPING : FRAME_REFUSE, id, 0, NULL);
        return NULL;
    }
    struct lane *lane = mem_zalloc(1, sizeof *lane);
    lane->multiplexer = multiplexer;
    lane->id = id;
    lane->session = session_new_lane(multiplexer->parent, lane_on_wake, lane);
    session_memory_add_transport(lane->session, sizeof *lane);
    list_init(&lane->mark);
    list_init(&lane->turn);
    hash_table_insert(&multiplexer->lanes, &lane->node, hash_of(multiplexer, id));
    return lane;
}

static void lane_free(struct lane *lane) {
    session_free(lane->session);
    hash_table_remove(&lane->multiplexer->lanes, &lane->node);
    list_remove(&lane->mark);
    list_remove(&lane->turn);
    output_free(&lane->sending);
    mem_free(lane);
}

/* ---- input ---- */

/* The parser also buffers the input of a waiting session. The window bounds it. */
static void lane_input(struct lane *lane, struct slice input) {
    for (size_t done = 0; done < input.size && !lane->session->closing;) {
        uint8_t *space;
        size_t size;
        session_input_space(lane->session, &space, &size);
        size = size < input.size - done ? size : input.size - done;
        memcpy(space, input.data + done, size);
        done += size;
        session_input_filled(lane->session, size);
        receive_timer_update(&lane->receiving, lane->session, size, lane->multiplexer->now_ms);
    }
    /* One read can feed thousands of lanes, which must not each keep an input buffer. */
    (void)session_release_input(lane->session);
    lane->is_paused |= !session_wants_read(lane->session);
    lane_mark(lane);
}

static bool lower_window(struct multiplexer *multiplexer, uint32_t window) {
    if (multiplexer->lanes.count > 0 || window < FRAME_WINDOW_MIN || window > multiplexer->window) {
        return false;
    }
    multiplexer->window = window;
    return true;
}

/* Returns false if the frame violates the protocol. */
static bool handle_frame(struct multiplexer *multiplexer, const struct frame *frame) {
    if (frame->kind == FRAME_WINDOW) {
        return lower_window(multiplexer, frame->credit);
    }
    uint64_t hash = hash_of(multiplexer, frame->lane);
    struct lane *lane = HASH_FIND(struct lane, &multiplexer->lanes, node, hash);
    if (frame->kind == FRAME_REFUSE || frame->kind == FRAME_STOPPING ||
        (frame->kind == FRAME_OPEN && lane != NULL)) {
        return false;
    }
    if (frame->kind == FRAME_OPEN) {
        lane = lane_open(multiplexer, frame->lane);
    }
    if (lane == NULL) {
        return true;
    }
    if (!frame_flow_receive(&lane->flow, multiplexer->window, frame)) {
        return false;
    }
    if (frame->kind == FRAME_CLOSE) {
        lane_free(lane);
    } else {
        lane_input(lane, frame->data);
    }
    return true;
}

void multiplexer_input(struct multiplexer *multiplexer, struct slice input) {
    struct session *parent = multiplexer->parent;
    struct frame frame;
    multiplexer->now_ms = session_host_now_ms(parent->host);
    parent->active_ms = multiplexer->now_ms;
    while (parent->dropped == NULL) {
        enum frame_status status = frame_decode(&multiplexer->decoder, &input, &frame);
        if (status == FRAME_INCOMPLETE) {
            return;
        }
        if (status == FRAME_INVALID || !handle_frame(multiplexer, &frame)) {
            session_report_wrong_protocol(parent);
            session_drop(parent, "");
        }
    }
}

static enum phase phase_of(const struct session *parent) {
    return parent->input.has_ended ? PHASE_INPUT_ENDED
           : parent->closing       ? PHASE_CLOSING
                                   : PHASE_SERVING;
}

void multiplexer_resume(struct multiplexer *multiplexer) {
    LIST_EACH(struct lane, lane, &multiplexer->marked, mark) {
        if (session_needs_resume(lane->session)) {
            session_resume(lane->session);
        }
    }
    if (multiplexer->phase != phase_of(multiplexer->parent)) {
        multiplexer->phase = phase_of(multiplexer->parent);
        HASH_EACH(struct lane, lane, &multiplexer->lanes, node) {
            session_drain(lane->session);
            lane_mark(lane);
        }
    }
}

/* ---- output ---- */

static void lane_queue_for_turn(struct lane *lane) {
    struct multiplexer *multiplexer = lane->multiplexer;
    if (lane->session->replies.unsent > 0 && list_empty(&lane->turn) &&
        frame_flow_room(&lane->flow, multiplexer->window) > 0) {
        list_push(&multiplexer->senders, &lane->turn);
    }
}

static void lane_send_frame(struct lane *lane) {
    struct multiplexer *multiplexer = lane->multiplexer;
    struct slice next;
    list_remove(&lane->turn);
    output_append(&lane->sending, session_output(lane->session));
    unsigned n = output_peek(&lane->sending, &next, 1);
    ASSERT(n == 1);
    size_t size = frame_flow_room(&lane->flow, multiplexer->window);
    size = size < next.size ? size : next.size;
    write_frame(multiplexer, FRAME_DATA, lane->id, size, next.data);
    lane->flow.sent += (uint32_t)size;
    lane->sent_ms = multiplexer->now_ms;
    session_consume_output(lane->session, &lane->sending, size);
    lane_mark(lane);
    lane_queue_for_turn(lane);
}

/* Withholding credit has the effect that not reading has on a socket. */
static void lane_update_credit(struct lane *lane) {
    struct multiplexer *multiplexer = lane->multiplexer;
    bool was_paused = lane->is_paused;
    lane->is_paused = !session_wants_read(lane->session);
    if (lane->is_paused) {
        return;
    }
    if (was_paused) {
        receive_timer_update(&lane->receiving, lane->session, 0, multiplexer->now_ms);
    }
    uint32_t credit = frame_flow_take_credit(&lane->flow, multiplexer->window);
    if (credit > 0) {
        write_frame(multiplexer, FRAME_CREDIT, lane->id, credit, NULL);
    }
}

/* A lane waits for its last credit, because input for a closed socket would reset the connection
 * and discard the end of the reply. After the end of the input, no more credit can arrive. */
static bool lane_is_finished(const struct lane *lane) {
    const struct multiplexer *multiplexer = lane->multiplexer;
    if (multiplexer->parent->input.has_ended) {
        return session_is_finished(lane->session) || lane->flow.sent == multiplexer->window;
    }
    return session_is_finished(lane->session) &&
           (lane->session->dropped != NULL ||
            !frame_flow_expects_credit(&lane->flow, multiplexer->window));
}

static bool may_send(const struct multiplexer *multiplexer) {
    return !list_empty(&multiplexer->senders) && multiplexer->parent->replies.unsent < UNSENT_MAX;
}

void multiplexer_flush(struct multiplexer *multiplexer) {
    struct list_node runnable;
    list_init(&runnable);
    multiplexer->now_ms = session_host_now_ms(multiplexer->parent->host);
    LIST_EACH(struct lane, lane, &multiplexer->marked, mark) {
        lane_queue_for_turn(lane);
    }
    while (may_send(multiplexer)) {
        lane_send_frame(LIST_ENTRY(list_first(&multiplexer->senders), struct lane, turn));
    }
    LIST_DRAIN(struct lane, lane, &multiplexer->marked, mark) {
        list_remove(&lane->mark);
        if (lane_is_finished(lane)) {
            session_log_drop(lane->session);
            write_frame(multiplexer, FRAME_CLOSE, lane->id, 0, NULL);
            lane_free(lane);
            continue;
        }
        lane_update_credit(lane);
        lane_queue_for_turn(lane);
        session_trim(lane->session);
        if (session_needs_resume(lane->session)) {
            list_move(&runnable, &lane->mark);
        }
    }
    list_splice_tail(&multiplexer->marked, &runnable);
    session_count_replies(multiplexer->parent);
}

bool multiplexer_has_work(const struct multiplexer *multiplexer) {
    return !list_empty(&multiplexer->marked) || may_send(multiplexer) ||
           multiplexer->phase != phase_of(multiplexer->parent);
}

/* ---- timeouts ---- */

static void lane_time_out(struct lane *lane, enum client_limit client_limit, const char *text) {
    struct session *session = lane->session;
    session->host->stats.stalled++;
    session_limits_reached(session->host, client_limit, session->peer, slice_make(NULL, 0), text);
    session_drop(session, "");
}

void multiplexer_check_timeouts(struct multiplexer *multiplexer, uint64_t receive_ms,
                                uint64_t send_ms) {
    uint64_t now_ms = session_host_now_ms(multiplexer->parent->host);
    HASH_EACH(struct lane, lane, &multiplexer->lanes, node) {
        if (!lane->is_paused && receive_timer_has_expired(&lane->receiving, receive_ms, now_ms)) {
            lane_time_out(lane, CLIENT_LIMIT_RECEIVE, "lane closed: timed out receiving a command");
        } else if (frame_flow_expects_credit(&lane->flow, multiplexer->window) &&
                   has_elapsed(now_ms, lane->sent_ms, send_ms)) {
            lane_time_out(lane, CLIENT_LIMIT_SEND,
                          "lane closed: the client does not read its replies");
        } else if (session_idle_since_ms(lane->session) == UINT64_MAX) {
            multiplexer->parent->active_ms = now_ms; /* The connection is not idle either. */
        }
    }
}

/* ---- creation ---- */

struct multiplexer *multiplexer_new(struct session *parent) {
    const struct session_port *port = &parent->host->port;
    struct multiplexer *multiplexer = mem_zalloc(1, sizeof *multiplexer);
    struct error error;
    multiplexer->parent = parent;
    multiplexer->window = parent->multiplexing->window;
    /* Any seed gives correct results. */
    (void)port->random(port->data, &multiplexer->seed, sizeof multiplexer->seed, &error);
    list_init(&multiplexer->marked);
    list_init(&multiplexer->senders);
    return multiplexer;
}

void multiplexer_free(struct multiplexer *multiplexer) {
    if (multiplexer == NULL) {
        return;
    }
    HASH_EACH(struct lane, lane, &multiplexer->lanes, node) {
        lane_free(lane);
    }
    hash_table_free(&multiplexer->lanes);
    mem_free(multiplexer);
}
