#include "client/cli/backup/archive_source.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "backup/format/archive.h"
#include "base/mem.h"
#include "client/cli/cluster/gather.h"
#include "os/clock.h"

enum {
    STATE_MS = 2000, /* a slower node is treated as down */
    READ_MS = 20000, /* allows for disk reads and large values */
    OLD_MS = 5000,   /* a node whose state is older is considered partitioned */
    PAUSE_MS = 2,
    NUMBER_SIZE = 24
};

static bool fails(struct source *source, const char *what, const char *why) {
    snprintf(source->failure, sizeof source->failure, "%s: %s", what, why);
    return false;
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
    const char *said = *reply != NULL ? ikv_reply_message(*reply) : "";
    (void)fails(source, source->nodes[node], said[0] != '\0' ? said : ikv_strerror(error));
    ikv_reply_free(*reply);
    *reply = NULL;
    return false;
}

/* --- nodes ------------------------------------------------------------------------------------ */

/* Returns the first node among the seeds, which is probably on this host. */
static unsigned find_first(const struct source *source) {
    const char *seeds = source->cli->connection.seeds;
    const char *earliest = NULL;
    unsigned first = 0;
    for (unsigned i = 0; i < source->n_nodes && seeds != NULL; i++) {
        const char *place = strstr(seeds, source->nodes[i]);
        if (place != NULL && (earliest == NULL || place < earliest)) {
            earliest = place;
            first = i;
        }
    }
    return first;
}

bool source_find_nodes(struct source *source) {
    ikv_reply *reply = NULL;
    int error = ikv_topology(source->cli->client, 0, &reply);
    const ikv_value *topology = error == IKV_OK ? ikv_reply_value(reply) : NULL;
    bool good = topology != NULL && topology->type == IKV_ARRAY && topology->size > 2 &&
                topology->elements[2].type == IKV_ARRAY && topology->elements[2].size > 0;
    if (good) {
        const ikv_value *nodes = &topology->elements[2];
        source->n_nodes = nodes->size < LIMIT_NODES ? (unsigned)nodes->size : LIMIT_NODES;
        for (unsigned i = 0; i < source->n_nodes; i++) {
            const ikv_value *address = &nodes->elements[i].elements[1];
            snprintf(source->nodes[i], SOURCE_ADDRESS_SIZE, "%.*s", (int)address->size,
                     address->data);
            source->node_ids[i] = (uint64_t)nodes->elements[i].elements[0].integer;
        }
        source->at = source->has_chosen ? source->at % source->n_nodes : find_first(source);
        source->has_chosen = true;
    } else {
        (void)fails(source, "cannot discover the cluster's nodes",
                    error != IKV_OK ? ikv_strerror(error) : "no cluster node has been discovered");
    }
    ikv_reply_free(reply);
    return good;
}

bool source_confirm_nodes(struct source *source, unsigned node) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("TOPOLOGY")};
    ikv_reply *reply;
    if (!call(source, node, 2, words, STATE_MS, &reply)) {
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

static bool take_split(const ikv_value *told, unsigned number, struct source_shard *shard) {
    if (told->size < 6) {
        return true;
    }
    shard->parent = (unsigned)told->elements[4].integer;
    shard->split = (uint64_t)told->elements[5].integer;
    return shard->parent < number && shard->split > 0;
}

static bool take_shards(const ikv_value *shards, unsigned node, struct source_state *state) {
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
        if (!take_split(shard, i, &state->shards[i])) {
            return false;
        }
    }
    return true;
}

static bool take_state(const ikv_value *map, unsigned node, struct source_state *state) {
    char id[17];
    memset(state, 0, sizeof *state);
    cli_field_copy(map, "cluster", state->cluster, sizeof state->cluster);
    cli_field_copy(map, "cluster_id", id, sizeof id);
    state->writer = cli_field_number(map, "writer");
    state->silence_ms = cli_field_number(map, "silence_ms");
    state->place = cli_field_number(map, "place");
    state->checks_reports = cli_field_number(map, "checks_reports") != 0;
    return sscanf(id, "%16" SCNx64, &state->cluster_id) == 1 && state->cluster_id != 0 &&
           take_shards(cli_field(map, "shards"), node, state);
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
    unsigned n_open;
    bool is_left;
    unsigned n_good, n_taken;
    const struct source_state *good[LIMIT_NODES]; /* in the order of their arrival */
    struct answer answers[LIMIT_NODES];
};

static void unlock_round(struct round *round) {
    bool is_over = round->is_left && round->n_open == 0;
    pthread_mutex_unlock(&round->mutex);
    if (is_over) {
        pthread_cond_destroy(&round->answered);
        pthread_mutex_destroy(&round->mutex);
        mem_free(round);
    }
}

static void take_answer(void *data, ikv_reply *reply) {
    struct answer *answer = data;
    struct round *round = answer->round;
    pthread_mutex_lock(&round->mutex);
    if (ikv_reply_error(reply) == IKV_OK &&
        take_state(ikv_reply_value(reply), answer->node, &answer->state)) {
        round->good[round->n_good++] = &answer->state;
    }
    round->n_open--;
    pthread_cond_signal(&round->answered);
    unlock_round(round);
}

static struct round *begin_round(const struct source *source, unsigned without) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("ARCHIVE"), ikv_text("STATE")};
    struct round *round = mem_zalloc(1, sizeof *round);
    pthread_mutex_init(&round->mutex, NULL);
    pthread_cond_init(&round->answered, NULL);
    pthread_mutex_lock(&round->mutex);
    for (unsigned i = 0; i < source->n_nodes; i++) {
        round->answers[i].round = round;
        round->answers[i].node = i;
        round->n_open += i != without && ikv_node_command_async(
                                             source->cli->client, source->nodes[i], 3, words,
                                             STATE_MS, take_answer, &round->answers[i]) == IKV_OK;
    }
    pthread_mutex_unlock(&round->mutex);
    return round;
}

/* Waits for the next answer. Returns NULL if no more will come. */
static const struct source_state *next_answer(struct round *round) {
    pthread_mutex_lock(&round->mutex);
    while (round->n_taken == round->n_good && round->n_open > 0) {
        pthread_cond_wait(&round->answered, &round->mutex);
    }
    const struct source_state *state =
        round->n_taken < round->n_good ? round->good[round->n_taken++] : NULL;
    pthread_mutex_unlock(&round->mutex);
    return state;
}

static void leave_round(struct round *round) {
    pthread_mutex_lock(&round->mutex);
    round->is_left = true;
    unlock_round(round);
}

/* --- choosing a source node ------------------------------------------------------------------- */

static bool ask_first(struct source *source, struct source_state *state) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("ARCHIVE"), ikv_text("STATE")};
    ikv_reply *reply;
    if (!call(source, source->at, 3, words, STATE_MS, &reply)) {
        return false;
    }
    bool good = take_state(ikv_reply_value(reply), source->at, state);
    ikv_reply_free(reply);
    return good || fails(source, source->nodes[source->at], "the node sent an invalid reply");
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
    leave_round(round);
}

bool source_ask(struct source *source, struct source_state *state) {
    if (source->n_nodes == 0) {
        return fails(source, "cannot query the archive status",
                     "no cluster node has been discovered");
    }
    if (ask_first(source, state)) {
        prefer_checking_node(source, state);
        return true;
    }
    struct round *round = begin_round(source, source->at);
    const struct source_state *quickest = next_answer(round);
    if (quickest != NULL) {
        *state = *quickest;
        source->at = state->shards[0].node;
    }
    leave_round(round);
    return quickest != NULL;
}

/* How useful a node is as the source of one shard, from worst to best. */
enum use {
    USE_NONE,  /* it does not have the shard now */
    USE_IDLE,  /* it is partitioned, and has nothing new */
    USE_LATER, /* its log starts after the next entry */
    USE_SOME,  /* it is partitioned, but has the next entry */
    USE_ALL
};

static enum use use_of(const struct source_shard *shard, uint64_t next) {
    if (shard->commit == 0) {
        return USE_NONE;
    }
    if (shard->first > next) {
        return USE_LATER;
    }
    return shard->age_ms <= OLD_MS ? USE_ALL : shard->commit >= next ? USE_SOME : USE_IDLE;
}

static bool is_better(const struct source_shard *a, const struct source_shard *b, uint64_t next) {
    enum use use = use_of(a, next);
    if (use != use_of(b, next)) {
        return use > use_of(b, next);
    }
    /* Prefer the shortest gap or the freshest state. A good source is kept, as it is the
     * nearest. */
    return use == USE_LATER ? a->first < b->first : use != USE_ALL && a->age_ms < b->age_ms;
}

static uint64_t next_of(const uint64_t *next, unsigned shard) {
    return next != NULL ? next[shard] : UINT64_MAX;
}

static bool is_complete(const struct source_state *state, const uint64_t *next) {
    for (unsigned i = 0; i < state->n_shards; i++) {
        if (use_of(&state->shards[i], next_of(next, i)) != USE_ALL) {
            return false;
        }
    }
    return true;
}

static void take_better(struct source_state *state, const struct source_state *other,
                        const uint64_t *next) {
    unsigned n = other->n_shards < state->n_shards ? other->n_shards : state->n_shards;
    for (unsigned i = 0; i < n && other->cluster_id == state->cluster_id; i++) {
        if (is_better(&other->shards[i], &state->shards[i], next_of(next, i))) {
            state->shards[i] = other->shards[i];
        }
    }
}

bool source_complete(struct source *source, const uint64_t *next, unsigned without,
                     struct source_state *state) {
    if (is_complete(state, next)) {
        return true;
    }
    struct round *round = begin_round(source, without);
    const struct source_state *other;
    unsigned n_answers = 0;
    while (!is_complete(state, next) && (other = next_answer(round)) != NULL) {
        take_better(state, other, next);
        n_answers++;
    }
    leave_round(round);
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
            return fails(source, source->nodes[node], error.message);
        }
        if (entry.index != *last + 1) {
            return fails(source, source->nodes[node],
                         "the node sent Raft log entries other than the requested ones");
        }
        *last = entry.index;
    }
    return *last >= index || fails(source, source->nodes[node],
                                   "the node sent none of the requested Raft log entries");
}

bool source_read(struct source *source, unsigned node, unsigned shard, uint64_t index,
                 struct buffer *entries, uint64_t *last) {
    char numbers[2][NUMBER_SIZE];
    snprintf(numbers[0], NUMBER_SIZE, "%u", shard);
    snprintf(numbers[1], NUMBER_SIZE, "%" PRIu64, index);
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("ARCHIVE"), ikv_text("READ"),
                         ikv_text(numbers[0]), ikv_text(numbers[1])};
    for (unsigned waited_ms = 0; waited_ms < READ_MS && !cli_interrupted; waited_ms += PAUSE_MS) {
        ikv_reply *reply;
        if (!call(source, node, 5, words, READ_MS, &reply)) {
            return false;
        }
        struct slice piece = cli_slice(ikv_reply_value(reply));
        bool is_here = ikv_reply_value(reply)->type == IKV_STRING;
        bool good = is_here && check(source, node, piece, index, last);
        if (good) {
            buffer_append_slice(entries, piece);
        }
        ikv_reply_free(reply);
        if (is_here) {
            return good;
        }
        clock_sleep_ms(PAUSE_MS); /* the node is still reading from disk */
    }
    return fails(source, source->nodes[node],
                 "timed out waiting for the node to read Raft log entries from its disk");
}

/* --- reports ---------------------------------------------------------------------------------- */

static void was_told(void *data, ikv_reply *reply) {
    (void)data;
    (void)reply;
}

void source_tell(struct source *source, const struct source_report *report) {
    enum { NUMBERS = 4, FIXED = 3 + NUMBERS }; /* argument counts */
    static const char *const command[] = {"CLUSTER", "ARCHIVE", "REPORT"};
    char numbers[NUMBERS + LIMIT_SHARDS][NUMBER_SIZE];
    ikv_bytes words[FIXED + LIMIT_SHARDS];
    uint64_t head[NUMBERS] = {report->writer, report->age_ms, report->gaps, report->place};
    for (unsigned i = 0; i < NUMBERS + report->n_shards; i++) {
        snprintf(numbers[i], NUMBER_SIZE, "%" PRIu64,
                 i < NUMBERS ? head[i] : report->archived[i - NUMBERS]);
        words[3 + i] = ikv_text(numbers[i]);
    }
    for (unsigned i = 0; i < 3; i++) {
        words[i] = ikv_text(command[i]);
    }
    for (unsigned node = 0; node < source->n_nodes; node++) {
        (void)ikv_node_command_async(source->cli->client, source->nodes[node],
                                     FIXED + report->n_shards, words, STATE_MS, was_told, NULL);
    }
}
