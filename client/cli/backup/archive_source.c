#include "client/cli/backup/archive_source.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "backup/archived.h"
#include "backup/format/archive.h"
#include "base/mem.h"
#include "client/cli/cluster/gather.h"
#include "os/clock.h"

enum {
    STATE_TIMEOUT_MS = 2000, /* a slower node is treated as down */
    READ_TIMEOUT_MS = 20000, /* allows for disk reads and large values */
    STATE_MAX_AGE_MS = 5000, /* a node whose state is older is considered partitioned */
    PAUSE_MS = 2,
    NUMBER_SIZE = 24
};

static bool record_failure(struct source *source, const char *what, const char *why) {
    snprintf(source->failure, sizeof source->failure, "%s: %s", what, why);
    return false;
}

/* `reply` may be NULL. */
static bool record_node_error(struct source *source, unsigned node, int error,
                              const ikv_reply *reply) {
    const char *reply_text = reply != NULL ? ikv_reply_message(reply) : "";
    return record_failure(source, source->nodes[node],
                          reply_text[0] != '\0' ? reply_text : ikv_strerror(error));
}

/* Returns false if the node rejects the command or does not answer. */
static bool call(struct source *source, unsigned node, size_t argc, const ikv_bytes *words,
                 uint32_t timeout_ms, ikv_reply **reply) {
    *reply = NULL;
    int error =
        ikv_node_command(source->cli->client, source->nodes[node], argc, words, timeout_ms, reply);
    if (error == IKV_OK) {
        return true;
    }
    (void)record_node_error(source, node, error, *reply);
    ikv_reply_free(*reply);
    *reply = NULL;
    return false;
}

/* --- nodes ------------------------------------------------------------------------------------ */

/* Returns the first node among the seeds, which is probably on this host. */
static unsigned find_first_seed_node(const struct source *source) {
    const char *seeds = source->cli->connection.seeds;
    const char *earliest = NULL;
    unsigned first = 0;
    for (unsigned i = 0; i < source->n_nodes && seeds != NULL; i++) {
        const char *location = strstr(seeds, source->nodes[i]);
        if (location != NULL && (earliest == NULL || location < earliest)) {
            earliest = location;
            first = i;
        }
    }
    return first;
}

bool source_find_nodes(struct source *source) {
    ikv_reply *reply = NULL;
    int error = ikv_topology(source->cli->client, 0, &reply);
    const ikv_value *topology = error == IKV_OK ? ikv_reply_value(reply) : NULL;
    bool ok = topology != NULL && topology->type == IKV_ARRAY && topology->size > 2 &&
              topology->elements[2].type == IKV_ARRAY && topology->elements[2].size > 0;
    if (ok) {
        const ikv_value *nodes = &topology->elements[2];
        source->n_nodes = nodes->size < LIMIT_NODES ? (unsigned)nodes->size : LIMIT_NODES;
        for (unsigned i = 0; i < source->n_nodes; i++) {
            const ikv_value *address = &nodes->elements[i].elements[1];
            snprintf(source->nodes[i], SOURCE_ADDRESS_SIZE, "%.*s", (int)address->size,
                     address->data);
            source->node_ids[i] = (uint64_t)nodes->elements[i].elements[0].integer;
        }
        source->at = source->has_preferred_node ? source->at % source->n_nodes
                                                : find_first_seed_node(source);
        source->has_preferred_node = true;
    } else {
        (void)record_failure(source, "cannot discover the cluster's nodes",
                             error != IKV_OK ? ikv_strerror(error)
                                             : "no cluster node has been discovered");
    }
    ikv_reply_free(reply);
    return ok;
}

bool source_confirm_nodes(struct source *source, unsigned node) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("TOPOLOGY")};
    ikv_reply *reply;
    if (!call(source, node, 2, words, STATE_TIMEOUT_MS, &reply)) {
        return false;
    }
    struct cluster_info cluster = {0};
    bool is_valid = cluster_parse_topology(&cluster, ikv_reply_value(reply));
    unsigned n_listed = 0;
    for (unsigned i = 0; i < source->n_nodes; i++) {
        n_listed += cluster_find_node(&cluster, source->node_ids[i]) != NULL;
    }
    bool has_all = is_valid && n_listed == cluster.n_nodes;
    cluster_free(&cluster);
    ikv_reply_free(reply);
    return has_all;
}

static bool parse_split(const ikv_value *description, unsigned number, struct source_shard *shard) {
    if (description->size < 6) {
        return true;
    }
    shard->parent = (unsigned)description->elements[4].integer;
    shard->split = (uint64_t)description->elements[5].integer;
    return shard->parent < number && shard->split > 0;
}

static bool parse_shards(const ikv_value *shards, unsigned node, struct source_state *state) {
    if (shards == NULL || shards->type != IKV_ARRAY || shards->size == 0 ||
        shards->size > LIMIT_SHARDS) {
        return false;
    }
    state->n_shards = (unsigned)shards->size;
    for (unsigned i = 0; i < state->n_shards; i++) {
        const ikv_value *shard = &shards->elements[i];
        if (shard->type != IKV_ARRAY || shard->size < 4) {
            return false;
        }
        state->shards[i] = (struct source_shard){
            .node = node,
            .first = (uint64_t)shard->elements[0].integer,
            .commit = (uint64_t)shard->elements[1].integer,
            .covered_ms = (uint64_t)shard->elements[2].integer,
            .age_ms = (uint64_t)shard->elements[3].integer,
        };
        if (!parse_split(shard, i, &state->shards[i])) {
            return false;
        }
    }
    return true;
}

static bool parse_state(const ikv_value *map, unsigned node, struct source_state *state) {
    char id[17];
    memset(state, 0, sizeof *state);
    cli_field_copy(map, "cluster", state->cluster, sizeof state->cluster);
    cli_field_copy(map, "cluster_id", id, sizeof id);
    state->writer = cli_field_number(map, "writer");
    state->report_age_ms = cli_field_number(map, "silence_ms");
    state->location = cli_field_number(map, "place");
    state->checks_reports = cli_field_number(map, "checks_reports") != 0;
    return sscanf(id, "%16" SCNx64, &state->cluster_id) == 1 && state->cluster_id != 0 &&
           parse_shards(cli_field(map, "shards"), node, state);
}

/* --- asking all nodes at once ----------------------------------------------------------------- */

struct answer {
    struct round *round;
    unsigned node;
    struct source_state state;
};

/* A concurrent query of all nodes. The caller may leave once it has enough answers, so that a
 * failed node causes no delay. The round is freed when the caller has left and all requests have
 * completed on the client's thread. */
struct round {
    pthread_mutex_t mutex;
    pthread_cond_t answered;
    unsigned n_unanswered;
    bool is_abandoned;
    unsigned n_good, n_taken;
    const struct source_state *ok[LIMIT_NODES]; /* in the order of their arrival */
    struct answer answers[LIMIT_NODES];
};

static void unlock_round(struct round *round) {
    bool is_over = round->is_abandoned && round->n_unanswered == 0;
    pthread_mutex_unlock(&round->mutex);
    if (is_over) {
        pthread_cond_destroy(&round->answered);
        pthread_mutex_destroy(&round->mutex);
        mem_free(round);
    }
}

static void on_reply(void *data, ikv_reply *reply) {
    struct answer *answer = data;
    struct round *round = answer->round;
    pthread_mutex_lock(&round->mutex);
    if (ikv_reply_error(reply) == IKV_OK &&
        parse_state(ikv_reply_value(reply), answer->node, &answer->state)) {
        round->ok[round->n_good++] = &answer->state;
    }
    round->n_unanswered--;
    pthread_cond_signal(&round->answered);
    unlock_round(round);
}

static struct round *begin_round(const struct source *source, unsigned excluded_node) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("ARCHIVE"), ikv_text("STATE")};
    struct round *round = mem_zalloc(1, sizeof *round);
    pthread_mutex_init(&round->mutex, NULL);
    pthread_cond_init(&round->answered, NULL);
    pthread_mutex_lock(&round->mutex);
    for (unsigned i = 0; i < source->n_nodes; i++) {
        round->answers[i].round = round;
        round->answers[i].node = i;
        round->n_unanswered +=
            i != excluded_node &&
            ikv_node_command_async(source->cli->client, source->nodes[i], 3, words,
                                   STATE_TIMEOUT_MS, on_reply, &round->answers[i]) == IKV_OK;
    }
    pthread_mutex_unlock(&round->mutex);
    return round;
}

/* Waits for the next answer. Returns NULL if no more will come. */
static const struct source_state *next_answer(struct round *round) {
    pthread_mutex_lock(&round->mutex);
    while (round->n_taken == round->n_good && round->n_unanswered > 0) {
        pthread_cond_wait(&round->answered, &round->mutex);
    }
    const struct source_state *state =
        round->n_taken < round->n_good ? round->ok[round->n_taken++] : NULL;
    pthread_mutex_unlock(&round->mutex);
    return state;
}

static void abandon_round(struct round *round) {
    pthread_mutex_lock(&round->mutex);
    round->is_abandoned = true;
    unlock_round(round);
}

/* --- choosing a source node ------------------------------------------------------------------- */

static bool query_first(struct source *source, struct source_state *state) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("ARCHIVE"), ikv_text("STATE")};
    ikv_reply *reply;
    if (!call(source, source->at, 3, words, STATE_TIMEOUT_MS, &reply)) {
        return false;
    }
    bool ok = parse_state(ikv_reply_value(reply), source->at, state);
    ikv_reply_free(reply);
    return ok ||
           record_failure(source, source->nodes[source->at], "the node sent an invalid reply");
}

/* Nodes of earlier releases count an archiver that ignores split shards as active, which would keep
 * this one on standby forever. Their view is used only if no newer node answers. */
static void prefer_checking_node(struct source *source, struct source_state *state) {
    if (state->checks_reports || state->shards[state->n_shards - 1].split == 0) {
        return;
    }
    struct round *round = begin_round(source, source->at);
    const struct source_state *other;
    while (!state->checks_reports && (other = next_answer(round)) != NULL) {
        if (other->checks_reports && other->cluster_id == state->cluster_id &&
            other->n_shards >= state->n_shards) {
            *state = *other;
            source->at = state->shards[0].node;
        }
    }
    abandon_round(round);
}

bool source_query_state(struct source *source, struct source_state *state) {
    if (source->n_nodes == 0) {
        return record_failure(source, "cannot query the archive status",
                              "no cluster node has been discovered");
    }
    if (query_first(source, state)) {
        prefer_checking_node(source, state);
        return true;
    }
    struct round *round = begin_round(source, source->at);
    const struct source_state *fastest = next_answer(round);
    if (fastest != NULL) {
        *state = *fastest;
        source->at = state->shards[0].node;
    }
    abandon_round(round);
    return fastest != NULL;
}

/* How useful a node is as the source of one shard, from worst to best. */
enum rank {
    RANK_NO_REPLICA, /* it does not have the shard now */
    RANK_STALE,      /* it is partitioned, and has nothing new */
    RANK_TRUNCATED,  /* its log starts after the next entry */
    RANK_PARTIAL,    /* it is partitioned, but has the next entry */
    RANK_CURRENT
};

static enum rank rank_of(const struct source_shard *shard, uint64_t next) {
    if (shard->commit == 0) {
        return RANK_NO_REPLICA;
    }
    if (shard->first > next) {
        return RANK_TRUNCATED;
    }
    return shard->age_ms <= STATE_MAX_AGE_MS ? RANK_CURRENT
           : shard->commit >= next           ? RANK_PARTIAL
                                             : RANK_STALE;
}

static bool is_better(const struct source_shard *a, const struct source_shard *b, uint64_t next) {
    enum rank rank = rank_of(a, next);
    if (rank != rank_of(b, next)) {
        return rank > rank_of(b, next);
    }
    /* Prefer the shortest gap or the freshest state. A good source is kept, as it is the
     * nearest. */
    return rank == RANK_TRUNCATED ? a->first < b->first
                                  : rank != RANK_CURRENT && a->age_ms < b->age_ms;
}

static uint64_t next_index_of(const uint64_t *next, unsigned shard) {
    return next != NULL ? next[shard] : UINT64_MAX;
}

static bool is_complete(const struct source_state *state, const uint64_t *next) {
    for (unsigned i = 0; i < state->n_shards; i++) {
        if (rank_of(&state->shards[i], next_index_of(next, i)) != RANK_CURRENT) {
            return false;
        }
    }
    return true;
}

static void merge_better_sources(struct source_state *state, const struct source_state *other,
                                 const uint64_t *next) {
    unsigned n = other->n_shards < state->n_shards ? other->n_shards : state->n_shards;
    for (unsigned i = 0; i < n && other->cluster_id == state->cluster_id; i++) {
        if (is_better(&other->shards[i], &state->shards[i], next_index_of(next, i))) {
            state->shards[i] = other->shards[i];
        }
    }
}

bool source_fill_missing_shards(struct source *source, const uint64_t *next, unsigned excluded_node,
                                struct source_state *state) {
    if (is_complete(state, next)) {
        return true;
    }
    struct round *round = begin_round(source, excluded_node);
    const struct source_state *other;
    unsigned n_answers = 0;
    while (!is_complete(state, next) && (other = next_answer(round)) != NULL) {
        merge_better_sources(state, other, next);
        n_answers++;
    }
    abandon_round(round);
    return is_complete(state, next) || n_answers + 1 >= source->n_nodes;
}

/* --- entries ---------------------------------------------------------------------------------- */

/* Checks that the entries are valid and consecutive from `index` on. */
static bool check(struct source *source, unsigned node, struct slice entries, uint64_t index,
                  uint64_t *last) {
    struct reader reader = reader_make(entries);
    struct archive_entry entry;
    struct error error = {0};
    *last = index - 1;
    while (reader.rest.size > 0) {
        if (archive_next_entry(&reader, &entry, &error) != ERROR_NONE) {
            return record_failure(source, source->nodes[node], error.message);
        }
        if (entry.index != *last + 1) {
            return record_failure(source, source->nodes[node],
                                  "the node sent Raft log entries other than the requested ones");
        }
        *last = entry.index;
    }
    return *last >= index || record_failure(source, source->nodes[node],
                                            "the node sent none of the requested Raft log entries");
}

struct read_request {
    struct read_batch *batch;
    struct source_read *read;
    bool is_finished;
    int error;
    ikv_reply *reply; /* NULL if the request was not sent, or its entries were dropped */
};

/* Concurrent reads. Their replies arrive on the client's thread. */
struct read_batch {
    pthread_mutex_t mutex;
    pthread_cond_t answered;
    unsigned n_unanswered;
    uint64_t bytes; /* total size of the entries that were kept */
    unsigned n;
    struct read_request requests[SOURCE_READS_MAX];
};

static void on_read_reply(void *data, ikv_reply *reply) {
    struct read_request *request = data;
    struct read_batch *batch = request->batch;
    const ikv_value *value = ikv_reply_value(reply);
    size_t size = value->type == IKV_STRING ? value->size : 0;
    pthread_mutex_lock(&batch->mutex);
    request->error = ikv_reply_error(reply);
    if (size == 0 || batch->bytes < ARCHIVE_FILE_TARGET_BYTES) {
        ikv_reply_take(reply);
        request->reply = reply;
        batch->bytes += size;
    }
    batch->n_unanswered--;
    pthread_cond_signal(&batch->answered);
    pthread_mutex_unlock(&batch->mutex);
}

static int send_read(const struct source *source, struct read_request *request) {
    char numbers[2][NUMBER_SIZE];
    snprintf(numbers[0], NUMBER_SIZE, "%u", request->read->shard);
    snprintf(numbers[1], NUMBER_SIZE, "%" PRIu64, request->read->index);
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("ARCHIVE"), ikv_text("READ"),
                               ikv_text(numbers[0]), ikv_text(numbers[1])};
    return ikv_node_command_async(source->cli->client, source->nodes[request->read->node], 5, words,
                                  READ_TIMEOUT_MS, on_read_reply, request);
}

/* Sends the unfinished requests, and waits for all replies. */
static void send_reads(const struct source *source, struct read_batch *batch) {
    pthread_mutex_lock(&batch->mutex);
    for (unsigned i = 0; i < batch->n; i++) {
        struct read_request *request = &batch->requests[i];
        if (!request->is_finished) {
            request->error = send_read(source, request);
            batch->n_unanswered += request->error == IKV_OK;
        }
    }
    while (batch->n_unanswered > 0) {
        pthread_cond_wait(&batch->answered, &batch->mutex);
    }
    pthread_mutex_unlock(&batch->mutex);
}

/* Returns false if the read has failed. The request stays unfinished while the node is reading the
 * entries from its disk. */
static bool take_read_reply(struct source *source, struct read_request *request) {
    struct source_read *read = request->read;
    if (request->error != IKV_OK) {
        return record_node_error(source, read->node, request->error, request->reply);
    }
    const ikv_value *value = request->reply != NULL ? ikv_reply_value(request->reply) : NULL;
    request->is_finished = value == NULL || value->type == IKV_STRING;
    if (value != NULL && value->type == IKV_STRING) {
        uint64_t last;
        if (!check(source, read->node, cli_slice(value), read->index, &last)) {
            return false;
        }
        buffer_append_slice(&read->entries, cli_slice(value));
        read->last = last;
    }
    return true;
}

/* Returns the first read that has failed, or NULL. */
static const struct source_read *take_read_replies(struct source *source,
                                                   struct read_batch *batch) {
    const struct source_read *failed = NULL;
    for (unsigned i = 0; i < batch->n; i++) {
        struct read_request *request = &batch->requests[i];
        if (!request->is_finished && failed == NULL && !take_read_reply(source, request)) {
            failed = request->read;
        }
        ikv_reply_free(request->reply);
        request->reply = NULL;
    }
    return failed;
}

static const struct source_read *first_unfinished_read(const struct read_batch *batch) {
    for (unsigned i = 0; i < batch->n; i++) {
        if (!batch->requests[i].is_finished) {
            return batch->requests[i].read;
        }
    }
    return NULL;
}

/* A node reads from its disk for one request at a time, and holds the result until it is fetched.
 * Unless a read fails, each request is therefore repeated even if its entries will be dropped. */
static const struct source_read *complete_reads(struct source *source, struct read_batch *batch) {
    const struct source_read *awaited = NULL;
    unsigned waited_ms = 0;
    for (;;) {
        send_reads(source, batch);
        const struct source_read *failed = take_read_replies(source, batch);
        const struct source_read *unfinished = first_unfinished_read(batch);
        if (failed != NULL || unfinished == NULL) {
            return failed;
        }
        waited_ms = unfinished == awaited ? waited_ms + PAUSE_MS : 0;
        awaited = unfinished;
        if (waited_ms >= READ_TIMEOUT_MS || cli_interrupted) {
            (void)record_failure(
                source, source->nodes[unfinished->node],
                "timed out waiting for the node to read Raft log entries from its disk");
            return unfinished;
        }
        clock_sleep_ms(PAUSE_MS);
    }
}

const struct source_read *source_read(struct source *source, struct source_read *reads,
                                      unsigned n) {
    struct read_batch batch = {.n = n};
    for (unsigned i = 0; i < n; i++) {
        reads[i].last = reads[i].index - 1;
        batch.requests[i] = (struct read_request){.batch = &batch, .read = &reads[i]};
    }
    pthread_mutex_init(&batch.mutex, NULL);
    pthread_cond_init(&batch.answered, NULL);
    const struct source_read *failed = complete_reads(source, &batch);
    pthread_cond_destroy(&batch.answered);
    pthread_mutex_destroy(&batch.mutex);
    return failed;
}

/* --- reports ---------------------------------------------------------------------------------- */

static void on_report_reply(void *data, ikv_reply *reply) {
    (void)data;
    (void)reply;
}

void source_send_report(struct source *source, const struct source_report *report) {
    enum { NUMERIC_ARGS = 4, FIXED_ARGS = 3 + NUMERIC_ARGS }; /* argument counts */
    static const char *const command[] = {"CLUSTER", "ARCHIVE", "REPORT"};
    char numbers[NUMERIC_ARGS + LIMIT_SHARDS][NUMBER_SIZE];
    ikv_bytes words[FIXED_ARGS + LIMIT_SHARDS];
    uint64_t head[NUMERIC_ARGS] = {report->writer, report->age_ms, report->gaps, report->location};
    for (unsigned i = 0; i < NUMERIC_ARGS + report->n_shards; i++) {
        snprintf(numbers[i], NUMBER_SIZE, "%" PRIu64,
                 i < NUMERIC_ARGS ? head[i] : report->archived[i - NUMERIC_ARGS]);
        words[3 + i] = ikv_text(numbers[i]);
    }
    for (unsigned i = 0; i < 3; i++) {
        words[i] = ikv_text(command[i]);
    }
    for (unsigned node = 0; node < source->n_nodes; node++) {
        (void)ikv_node_command_async(source->cli->client, source->nodes[node],
                                     FIXED_ARGS + report->n_shards, words, STATE_TIMEOUT_MS,
                                     on_report_reply, NULL);
    }
}
