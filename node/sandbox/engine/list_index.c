#include "node/sandbox/engine/list_index.h"

#include <stdio.h>

#include "base/mem.h"
#include "node/machine/codec/state.h"
#include "node/machine/keyspace/pages.h"

enum {
    LONG_SEARCH_WORK = 512,
    READS_BEFORE_INDEX = 4,
    BYTES_PER_WORK = 16, /* of reading a list, which also costs a unit per element */
    READ_ELEMENTS = 4096,
    ELEMENT_BYTES = 32, /* the memory of an indexed element, in addition to its quota size */
    INDEXES_BYTES = 80 << 20
};

static_assert(INDEXES_BYTES / (ELEMENT_BYTES + ELEMENT_OVERHEAD_BYTES) <= LIMIT_ELEMENTS_READ,
              "an index must not answer a search that the list's length would refuse");

#define POSITION_MISSING UINT32_MAX
#define POSITION_REPEATED (UINT32_MAX - 1)

/* ---- positions ---- */

static uint32_t position_of(const struct list_index *list, struct slice element, uint32_t *number) {
    return string_set_find(&list->elements, element, number) ? list->positions[*number]
                                                             : POSITION_MISSING;
}

static uint32_t rank_of(const struct list_index *list, uint32_t position) {
    uint32_t rank = position;
    for (uint32_t end = position; end > 0; end &= end - 1) {
        rank -= list->removed[end - 1];
    }
    return rank;
}

static void record_removal(struct list_index *list, uint32_t number) {
    for (uint32_t at = list->positions[number]; at < list->length; at |= at + 1) {
        list->removed[at]++;
    }
    list->positions[number] = POSITION_MISSING;
}

/* ---- building ---- */

static void free_index(struct list_indexes *indexes, struct list_index *list) {
    string_set_free(&list->elements);
    mem_free(list->positions);
    mem_free(list->removed);
    list->positions = list->removed = NULL;
    list->key->is_indexed = false;
    indexes->bytes -= list->bytes;
    list->bytes = 0;
}

/* Returns a command on the same key as a search, with one or two further arguments. */
static struct command derive(const struct command *search, enum command_kind kind,
                             struct slice second, struct slice third, struct buffer *args) {
    struct reader old = reader_make(search->args);
    args->size = 0;
    buffer_put_bytes(args, command_next_arg(&old));
    buffer_put_bytes(args, second);
    if (third.size > 0) {
        buffer_put_bytes(args, third);
    }
    return (struct command){.kind = kind,
                            .token = search->token,
                            .project = search->project,
                            .n_args = third.size > 0 ? 3 : 2,
                            .args = buffer_slice(args)};
}

static void add_elements(struct list_index *list, const struct result *range) {
    struct reader reply = reader_make(buffer_slice(&range->data));
    (void)reader_u8(&reply);
    for (uint32_t n = reader_u32(&reply); n > 0; n--, list->length++) {
        (void)reader_u8(&reply);
        uint32_t n_known = list->elements.count;
        uint32_t number = string_set_add(&list->elements, reader_bytes(&reply));
        list->positions[number] = number < n_known ? POSITION_REPEATED : list->length;
    }
}

static bool read_elements(struct list_index *list, struct working_set *set,
                          const struct command *search, struct buffer *args) {
    bool is_read = true;
    for (uint64_t first = 0; is_read && first < list->elements.capacity; first += READ_ELEMENTS) {
        const struct command read = derive(search, COMMAND_LRANGE, SLICE_U64(first),
                                           SLICE_U64(first + READ_ELEMENTS - 1), args);
        struct result range = {0};
        working_set_execute(set, &read, 0, &range);
        is_read = range.kind == RESULT_ELEMENT;
        if (is_read) {
            add_elements(list, &range);
        }
        result_free(&range);
    }
    return is_read;
}

/* A script that keeps invalidating an index has to search twice as long for each new one. */
static void build_if_worthwhile(struct list_indexes *indexes, struct list_index *list,
                                struct working_set *set, const struct command *search) {
    const struct script_row row = mirror_get(set->mirror, batch_row_name(list->key));
    struct head head;
    free_index(indexes, list);
    if (row.type != KEY_LIST || !head_decode(row.type, row.value, &head)) {
        return;
    }
    uint64_t read_work = head.length + head.size / BYTES_PER_WORK;
    uint64_t bytes = head.size + ELEMENT_BYTES * head.length;
    if (list->search_work < 2 * list->built_at_work + READS_BEFORE_INDEX * read_work ||
        mirror_work_left(set->mirror) < 2 * read_work || indexes->bytes + bytes > INDEXES_BYTES ||
        mirror_memory(set->mirror) + bytes > WORKING_SET_AHEAD_BYTES) {
        return;
    }
    indexes->bytes += bytes;
    list->bytes = bytes;
    list->built_at_work = list->search_work;
    list->length = 0;
    list->elements = string_set_make((uint32_t)head.length);
    list->positions = mem_zalloc(head.length, sizeof list->positions[0]);
    list->removed = mem_zalloc(head.length, sizeof list->removed[0]);
    list->key->is_indexed = read_elements(list, set, search, &indexes->args);
}

/* ---- searches ---- */

/* These two return false if the index cannot answer. `args` are those after the key. */
static bool answer_lpos(const struct list_index *list, const struct command *command,
                        struct reader args, struct result *result) {
    uint32_t number, position = position_of(list, command_next_arg(&args), &number);
    int64_t nth = (int64_t)bytes_get_u64(command_next_arg(&args).data);
    (void)command_next_arg(&args);
    bool has_max_length = bytes_get_u64(command_next_arg(&args).data) != 0;
    if (position == POSITION_REPEATED || has_max_length || (command->flags & REPLY_SINGLE) == 0) {
        return false;
    }
    result->kind = RESULT_NIL;
    if (position != POSITION_MISSING && (nth == 1 || nth == -1)) {
        result_set_integer(result, rank_of(list, position));
    }
    return true;
}

static bool answer_lrem(struct list_index *list, struct working_set *set, struct command *command,
                        struct reader args, struct buffer *new_args, struct result *result) {
    (void)command_next_arg(&args); /* Every count removes an element that occurs once. */
    uint32_t number, position = position_of(list, command_next_arg(&args), &number);
    if (position == POSITION_MISSING) {
        result_set_integer(result, 0);
    } else if (position != POSITION_REPEATED) {
        char rank[16];
        snprintf(rank, sizeof rank, "%u", rank_of(list, position));
        *command = derive(command, COMMAND_LREMAT, slice_of(rank), (struct slice){0}, new_args);
        working_set_execute(set, command, 0, result);
        record_removal(list, number);
        list->key->is_indexed = result->kind == RESULT_INTEGER;
    }
    return position != POSITION_REPEATED;
}

static struct list_index *find_list(struct list_indexes *indexes, struct slice key) {
    for (unsigned i = 0; i < indexes->count; i++) {
        if (slice_equal(batch_row_name(indexes->lists[i].key).key, key)) {
            return &indexes->lists[i];
        }
    }
    return NULL;
}

static void search(struct list_indexes *indexes, struct working_set *set, struct command *command,
                   uint64_t site, struct result *result) {
    struct reader args = reader_make(command->args);
    struct slice key = command_next_arg(&args);
    struct list_index *list = find_list(indexes, key);
    if (list != NULL && !list->key->is_indexed) {
        build_if_worthwhile(indexes, list, set, command);
    }
    set->has_changed = false;
    if (list != NULL && list->key->is_indexed && working_set_is_valid(set) &&
        (command_is_write(command->kind)
             ? answer_lrem(list, set, command, args, &indexes->args, result)
             : answer_lpos(list, command, args, result))) {
        return;
    }
    uint64_t work = mirror_work_left(set->mirror);
    working_set_execute(set, command, site, result);
    work -= mirror_work_left(set->mirror);
    if (list != NULL) {
        list->search_work += work >= LONG_SEARCH_WORK ? work : 0;
    } else if (work >= LONG_SEARCH_WORK && indexes->count < LIST_INDEXES_MAX) {
        indexes->lists[indexes->count++] =
            (struct list_index){.key = working_set_find(set, key), .search_work = work};
    }
}

/* At feature level 5, LREMAT would lack the quota reserve of LREM. */
void list_indexes_execute(struct list_indexes *indexes, struct working_set *set,
                          struct command *command, uint64_t site, struct result *result) {
    if ((command->kind == COMMAND_LREM || command->kind == COMMAND_LPOS) &&
        mirror_level(set->mirror) >= MACHINE_LEVEL_6) {
        search(indexes, set, command, site, result);
    } else {
        working_set_execute(set, command, site, result);
    }
}

void list_indexes_clear(struct list_indexes *indexes) {
    while (indexes->count > 0) {
        free_index(indexes, &indexes->lists[--indexes->count]);
    }
    buffer_free(&indexes->args);
}
