#include "node/feed/channel_query.h"

#include <stdlib.h>

#include "base/glob.h"
#include "base/limits.h"
#include "base/mem.h"
#include "node/machine/codec/incarnation.h"

enum { ANSWER_COMPLETE = 0, ANSWER_TOO_BIG = 1 };
enum { HAS_INCARNATION = 0x80 };
enum { LISTING_WORK = 8 << 20 };

void channel_query_encode(struct buffer *out, enum channel_query_kind kind, struct slice project,
                          const struct slice *args, unsigned n_args) {
    buffer_put_u8(out, (uint8_t)kind);
    buffer_put_bytes(out, project);
    for (unsigned i = 0; i < n_args; i++) {
        buffer_put_bytes(out, args[i]);
    }
}

void channel_query_set_incarnation(struct buffer *query, uint64_t incarnation) {
    if (incarnation != 0) {
        struct buffer extended = {0};
        buffer_put_u8(&extended, query->data[0] | HAS_INCARNATION);
        buffer_put_u64(&extended, incarnation);
        buffer_append(&extended, query->data + 1, query->size - 1);
        buffer_free(query);
        *query = extended;
    }
}

/* Returns false unless the reader holds nothing but whole names. */
static bool count_names(struct reader reader, uint32_t *count) {
    for (*count = 0; reader.rest.size > 0 && !reader.failed; ++*count) {
        (void)reader_bytes(&reader);
    }
    return reader_done(&reader);
}

bool channel_query_decode(struct slice bytes, struct channel_query *query) {
    struct reader reader = reader_make(bytes);
    uint8_t kind = reader_u8(&reader);
    query->incarnation = (kind & HAS_INCARNATION) != 0 ? reader_u64(&reader) : 0;
    kind &= HAS_INCARNATION - 1;
    if (kind < CHANNEL_QUERY_NUMSUB || kind > CHANNEL_QUERY_REDIRECT) {
        return false;
    }
    query->kind = (enum channel_query_kind)kind;
    query->project = reader_bytes(&reader);
    query->args = reader.rest;
    if (!count_names(reader, &query->n_args)) {
        return false;
    }
    if (channel_query_is_for_clients(query)) {
        return query->n_args == 1;
    }
    return !channel_query_is_listing(query)
               ? query->n_args <= LIMIT_RESP_ARGS
               : query->n_args <= 1 && reader_bytes(&reader).size <= LIMIT_PATTERN_SIZE;
}

static bool exceeds_limits(const struct channel_tally *tally) {
    return tally->n_names > LIMIT_CHANNELS_LISTED || tally->answer.size > LIMIT_CHANNELS_BYTES;
}

static void set_too_big(struct channel_tally *tally) {
    buffer_free(&tally->answer);
    buffer_put_u8(&tally->answer, ANSWER_TOO_BIG);
}

struct channel_tally channel_tally_empty(void) {
    struct channel_tally tally = {.n_names = 0};
    buffer_put_u8(&tally.answer, ANSWER_COMPLETE);
    return tally;
}

bool channel_tally_add_name(struct channel_tally *tally, struct slice name) {
    buffer_put_bytes(&tally->answer, name);
    tally->n_names++;
    if (exceeds_limits(tally)) {
        set_too_big(tally);
        return false;
    }
    return true;
}

static void list_names(const struct channel_query *query, const struct trie_node *first,
                       struct channel_tally *tally) {
    struct reader args = reader_make(query->args);
    struct slice pattern = reader_bytes(&args);
    uint64_t work = 0;
    for (const struct trie_node *channel = first; channel != NULL; channel = trie_next(channel)) {
        work += CHANNEL_COMPARISON_WORK;
        bool matches = incarnation_includes(query->incarnation, channel_index_joined_at(channel)) &&
                       (query->n_args == 0 || glob_match_bounded(pattern, channel->name, &work));
        if (work > LISTING_WORK || (matches && !channel_tally_add_name(tally, channel->name))) {
            set_too_big(tally);
            return;
        }
    }
}

struct channel_tally channel_query_answer(const struct channel_query *query,
                                          const struct channel_index *index) {
    enum channel_kind kind = query->kind >= CHANNEL_QUERY_SHARDNUMSUB ? CHANNEL_SHARDED
                             : query->kind == CHANNEL_QUERY_NUMPAT    ? CHANNEL_PATTERN
                                                                      : CHANNEL_PLAIN;
    struct channel_tally tally = channel_tally_empty();
    if (!channel_query_is_listing(query)) {
        struct reader args = reader_make(query->args);
        for (uint32_t i = 0; i < query->n_args; i++) {
            buffer_put_u64(&tally.answer, channel_index_subscribers(index, query->project, kind,
                                                                    reader_bytes(&args)));
        }
        return tally;
    }
    list_names(query, channel_index_first(index, query->project, kind), &tally);
    return tally;
}

static bool add_counts(struct buffer *sums, struct slice answer) {
    if (answer.size != sums->size || answer.data[0] != ANSWER_COMPLETE) {
        return false;
    }
    for (size_t at = 1; at < answer.size; at += sizeof(uint64_t)) {
        bytes_put_u64(sums->data + at,
                      bytes_get_u64(sums->data + at) + bytes_get_u64(answer.data + at));
    }
    return true;
}

bool channel_tally_add(struct channel_tally *tally, const struct channel_query *query,
                       struct slice answer) {
    if (!channel_query_is_listing(query)) {
        return add_counts(&tally->answer, answer);
    }
    struct reader reader = reader_make(answer);
    uint8_t status = reader_u8(&reader);
    uint32_t count;
    if (status > ANSWER_TOO_BIG || !count_names(reader, &count)) {
        return false;
    }
    buffer_append_slice(&tally->answer, reader.rest);
    tally->n_names += count;
    if (!channel_query_is_gathered(query) && (status == ANSWER_TOO_BIG || exceeds_limits(tally))) {
        set_too_big(tally);
    }
    return true;
}

static int compare_names(const void *a, const void *b) {
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* Sorts the names, removes duplicates, and returns how many remain. */
static uint32_t keep_distinct(struct slice *names, uint32_t count) {
    uint32_t kept = 0;
    qsort(names, count, sizeof *names, compare_names);
    for (uint32_t i = 0; i < count; i++) {
        if (kept == 0 || !slice_equal(names[kept - 1], names[i])) {
            names[kept++] = names[i];
        }
    }
    return kept;
}

static void put_names(struct reader *answer, uint32_t count, bool only_counts,
                      struct result *result) {
    struct slice *names = mem_zalloc((size_t)count + 1, sizeof *names);
    for (uint32_t i = 0; i < count; i++) {
        names[i] = reader_bytes(answer);
    }
    count = keep_distinct(names, count);
    if (only_counts) {
        *result = (struct result){.kind = RESULT_INTEGER, .integer = count};
    } else {
        result_begin_array(result, count);
        for (uint32_t i = 0; i < count; i++) {
            result_add_bulk(result, names[i]);
        }
    }
    mem_free(names);
}

static void put_clients(struct reader *answer, uint32_t count, bool only_counts,
                        struct result *result) {
    if (reader_u8(answer) == ANSWER_TOO_BIG) {
        result_set_error(result, ERROR_TOOBIG,
                         "the list of this project's connections exceeds the limit of %llu bytes; "
                         "filter it by TYPE or ID",
                         (unsigned long long)LIMIT_CHANNELS_BYTES);
    } else if (only_counts) {
        result_set_integer(result, count);
    } else {
        result->kind = RESULT_BULK;
        for (uint32_t i = 0; i < count; i++) {
            buffer_append_slice(&result->data, reader_bytes(answer));
        }
    }
}

void channel_tally_result(const struct channel_tally *tally, const struct channel_query *query,
                          struct result *result) {
    struct reader answer = reader_make(buffer_slice(&tally->answer));
    if (channel_query_is_gathered(query)) {
        (void)reader_u8(&answer);
        result_set_bulk(result, answer.rest);
    } else if (channel_query_is_for_clients(query)) {
        put_clients(&answer, tally->n_names, query->kind == CHANNEL_QUERY_UNBLOCK, result);
    } else if (reader_u8(&answer) == ANSWER_TOO_BIG) {
        result_set_error(result, ERROR_TOOBIG,
                         "the project has too many subscriptions for this query: the limit is %d "
                         "names with %llu bytes in total; use PUBSUB NUMSUB",
                         LIMIT_CHANNELS_LISTED, (unsigned long long)LIMIT_CHANNELS_BYTES);
    } else if (!channel_query_is_listing(query)) {
        struct reader args = reader_make(query->args);
        result_begin_array(result, 2 * query->n_args);
        for (uint32_t i = 0; i < query->n_args; i++) {
            result_add_bulk(result, reader_bytes(&args));
            result_add_integer(result, (int64_t)reader_u64(&answer));
        }
    } else {
        put_names(&answer, tally->n_names, query->kind == CHANNEL_QUERY_NUMPAT, result);
    }
}
