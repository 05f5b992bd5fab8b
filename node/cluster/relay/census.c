#include "node/cluster/relay/census.h"

#include "node/commands/connection/clients.h"
#include "node/feed/channel_query.h"
#include "node/router/forward.h"
#include "node/sessions/observe/statistics_report.h"
#include "node/sessions/observe/taps.h"
#include "node/sessions/tracking/redirect_target.h"
#include "os/clock.h"

/* CENSUS and CENSUS_REPLY: u64 boot number of the asking node, u64 sequence, and then a query or an
 * answer of channel_query.h, as an attachment if it is large. */
static_assert(LIMIT_CHANNELS_BYTES <= LIMIT_ENTRY_SIZE, "a listing fits in an attachment");

/* Unlike NUMSUB, a listing can need far more memory and time than its request suggests. */
enum { LISTINGS_MAX = 32, PROJECT_LISTINGS_MAX = 8 };
enum { PROBE_MS = 500 };
/* Clients send INFO whenever they connect, so a frozen node must not delay it for long. */
enum { TOTALS_TIMEOUT_MS = 250 };

struct request {
    struct list_node link;    /* in census->waiting or census->finished */
    struct list_node listing; /* in census->listings, unless its answer is small */
    struct op *op;
    struct channel_query query; /* points into the operation */
    struct channel_tally tally;
    bool is_refused;
    uint64_t sequence;
    unsigned n_awaited;
    uint64_t awaited[]; /* node ids */
};

struct pubsub_census {
    const struct local_node *local;
    struct registry *registry;
    struct session_host *sessions;
    uint64_t sequence;
    uint64_t probed_ms;
    struct list_node waiting;
    struct list_node finished;
    struct list_node listings;
};

struct pubsub_census *census_new(const struct local_node *local, struct registry *registry,
                                 struct session_host *sessions) {
    struct pubsub_census *census = mem_alloc(sizeof *census);
    *census = (struct pubsub_census){.local = local, .registry = registry, .sessions = sessions};
    list_init(&census->waiting);
    list_init(&census->finished);
    list_init(&census->listings);
    return census;
}

void census_free(struct pubsub_census *census) {
    if (census != NULL) {
        list_splice_tail(&census->finished, &census->waiting);
        census_deliver_results(census);
        mem_free(census);
    }
}

static bool send_body(const struct pubsub_census *census, uint64_t to, uint8_t type, uint64_t boot,
                      uint64_t sequence, struct slice body) {
    struct buffer header = {0};
    struct payload *attachment = NULL;
    struct peer_message message;
    buffer_put_u64(&header, boot);
    buffer_put_u64(&header, sequence);
    enum peer_priority priority = forward_put_body(type, 0, body, &header, &attachment, &message);
    bool is_sent = peers_send(registry_peers(census->registry), to, priority, &message);
    payload_unref(attachment);
    buffer_free(&header);
    return is_sent;
}

static uint64_t answer_timeout_ms(const struct pubsub_census *census) {
    return census->local->config->request_timeout_ms / 2;
}

static bool is_silent(const struct pubsub_census *census, uint64_t node, uint64_t now_ms) {
    uint64_t asked_ms = registry_get(census->registry, node)->census_asked_ms;
    return asked_ms != 0 && now_ms >= asked_ms + answer_timeout_ms(census);
}

static bool send_query(const struct pubsub_census *census, uint64_t to, struct slice query) {
    return send_body(census, to, PEER_MESSAGE_CENSUS, peers_boot(registry_peers(census->registry)),
                     census->sequence, query);
}

static bool concerns_node(const struct channel_query *query, uint64_t node) {
    struct reader args = reader_make(query->args);
    struct reader request = reader_make(reader_bytes(&args));
    return query->kind != CHANNEL_QUERY_REDIRECT ||
           client_ids_share_node(reader_u64(&request), first_client_id(node));
}

static void ask_peers(struct pubsub_census *census, struct request *request, struct slice query) {
    const struct config *config = census->local->config;
    uint64_t now_ms = clock_monotonic_ms();
    unsigned level = channel_query_level(request->query.kind);
    request->sequence = ++census->sequence;
    for (unsigned i = 0; i < config->n_nodes && !census->local->is_closing; i++) {
        uint64_t id = config->nodes[i].id;
        if (id != config->node_id && concerns_node(&request->query, id) &&
            registry_get(census->registry, id)->handshake.level >= level &&
            !is_silent(census, id, now_ms) && send_query(census, id, query)) {
            struct peer_record *peer = registry_get_or_create(census->registry, id);
            peer->census_asked_ms = peer->census_asked_ms != 0 ? peer->census_asked_ms : now_ms;
            request->awaited[request->n_awaited++] = id;
        }
    }
}

/* A query or its answer may have been lost. An empty query shows whether the node answers again. */
static void probe_peers(struct pubsub_census *census) {
    const struct config *config = census->local->config;
    struct buffer query = {0};
    channel_query_encode(&query, CHANNEL_QUERY_NUMSUB, (struct slice){0}, NULL, 0);
    census->sequence++;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        if (registry_get(census->registry, id)->census_asked_ms == 0) {
            continue;
        }
        if (registry_is_connected(census->registry, id)) {
            (void)send_query(census, id, buffer_slice(&query));
        } else {
            registry_get_or_create(census->registry, id)->census_asked_ms = 0;
        }
    }
    buffer_free(&query);
}

static bool admit_listing(struct pubsub_census *census, struct request *request) {
    unsigned of_project = 0;
    LIST_EACH(const struct request, other, &census->listings, listing) {
        of_project += slice_equal(other->query.project, request->query.project) ? 1 : 0;
    }
    if (of_project >= PROJECT_LISTINGS_MAX || list_count(&census->listings) >= LISTINGS_MAX) {
        return false;
    }
    list_push(&census->listings, &request->listing);
    return true;
}

static struct channel_tally answer_gathered(struct session_host *host,
                                            const struct channel_query *query) {
    struct channel_tally tally = channel_tally_empty();
    struct buffer answer = {0};
    if (query->kind == CHANNEL_QUERY_KILL) {
        buffer_put_u64(&answer, clients_kill(host, query));
    } else if (query->kind == CHANNEL_QUERY_TAP) {
        taps_answer(host, query, &answer);
    } else if (query->kind == CHANNEL_QUERY_REDIRECT) {
        redirect_target_answer(host, query, &answer);
    } else {
        statistics_answer(host, query, &answer);
    }
    bool fits = channel_tally_add_name(&tally, buffer_slice(&answer));
    ASSERT(fits);
    buffer_free(&answer);
    return tally;
}

static struct channel_tally answer_locally(const struct pubsub_census *census,
                                           const struct channel_query *query) {
    if (channel_query_is_gathered(query)) {
        return answer_gathered(census->sessions, query);
    }
    return channel_query_is_for_clients(query)
               ? clients_answer(census->sessions, query)
               : channel_query_answer(query, &census->sessions->channels);
}

void census_submit(struct pubsub_census *census, struct op *op) {
    const struct config *config = census->local->config;
    struct request *request =
        mem_zalloc(1, sizeof *request + config->n_nodes * sizeof request->awaited[0]);
    struct reader args = reader_make(command_view(buffer_slice(&op->command)).args);
    struct slice query = command_next_arg(&args);
    bool is_valid = channel_query_decode(query, &request->query);
    ASSERT(is_valid);
    op->deadline_ms = clock_monotonic_ms() + (request->query.kind == CHANNEL_QUERY_TOTALS
                                                  ? TOTALS_TIMEOUT_MS
                                                  : answer_timeout_ms(census));
    request->op = op;
    list_init(&request->listing);
    request->is_refused =
        channel_query_is_listing(&request->query) && request->query.kind != CHANNEL_QUERY_UNBLOCK &&
        !channel_query_is_gathered(&request->query) && !admit_listing(census, request);
    if (!request->is_refused) {
        request->tally = answer_locally(census, &request->query);
        ask_peers(census, request, query);
    }
    list_push(request->n_awaited > 0 ? &census->waiting : &census->finished, &request->link);
}

static void stop_awaiting(struct pubsub_census *census, struct request *request, unsigned at) {
    request->awaited[at] = request->awaited[--request->n_awaited];
    if (request->n_awaited == 0) {
        list_move(&census->finished, &request->link);
    }
}

static bool receive_answer(struct pubsub_census *census, uint64_t from, uint64_t sequence,
                           struct slice answer) {
    LIST_EACH(struct request, request, &census->waiting, link) {
        for (unsigned i = 0; request->sequence == sequence && i < request->n_awaited; i++) {
            if (request->awaited[i] == from) {
                stop_awaiting(census, request, i);
                return channel_tally_add(&request->tally, &request->query, answer);
            }
        }
    }
    return true; /* The answer came too late. */
}

bool census_receive(struct pubsub_census *census, uint64_t from,
                    const struct peer_message *message) {
    struct reader reader = reader_make(message->header);
    uint64_t boot = reader_u64(&reader);
    uint64_t sequence = reader_u64(&reader);
    struct slice body;
    struct channel_query query;
    if (reader.failed || !forward_take_body(message, &reader, &body)) {
        return false;
    }
    if (message->type == PEER_MESSAGE_CENSUS_REPLY) {
        registry_get_or_create(census->registry, from)->census_asked_ms = 0;
        return boot != peers_boot(registry_peers(census->registry)) ||
               receive_answer(census, from, sequence, body);
    }
    if (!channel_query_decode(body, &query)) {
        return false;
    }
    struct channel_tally tally = answer_locally(census, &query);
    (void)send_body(census, from, PEER_MESSAGE_CENSUS_REPLY, boot, sequence,
                    buffer_slice(&tally.answer));
    buffer_free(&tally.answer);
    return true;
}

void census_tick(struct pubsub_census *census, uint64_t now_ms) {
    if (now_ms >= census->probed_ms + PROBE_MS) {
        census->probed_ms = now_ms;
        probe_peers(census);
    }
    LIST_EACH_SAFE(struct request, request, &census->waiting, link) {
        for (unsigned i = request->n_awaited; i-- > 0;) {
            if (now_ms >= request->op->deadline_ms ||
                is_silent(census, request->awaited[i], now_ms) ||
                !registry_is_connected(census->registry, request->awaited[i])) {
                stop_awaiting(census, request, i);
            }
        }
    }
}

void census_deliver_results(struct pubsub_census *census) {
    LIST_DRAIN(struct request, request, &census->finished, link) {
        struct result result = {0};
        list_remove(&request->link);
        list_remove(&request->listing);
        if (request->is_refused) {
            result_set_error(&result, ERROR_BUSY,
                             "this node runs at most %d listings of channels or clients at a "
                             "time, and %d per project; try again",
                             LISTINGS_MAX, PROJECT_LISTINGS_MAX);
        } else {
            channel_tally_result(&request->tally, &request->query, &result);
        }
        request->op->done(request->op, &result);
        result_free(&result);
        buffer_free(&request->tally.answer);
        mem_free(request);
    }
}
