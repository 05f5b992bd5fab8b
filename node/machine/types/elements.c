/* ELEMENTS reads a key of any type in pages of bounded size, for exports and for browsing.
 *
 * A cursor identifies the first element of the next page: a u8 position in the type's list of
 * trees, a u64 rank, and the element's key unless that is long. The key takes precedence, because
 * it stays valid when earlier elements are added or removed.
 *
 * REVERSE walks each tree backwards but keeps the order of the trees, so that a stream's newest
 * entries precede its pending ones. */
#include "base/limits.h"
#include "base/number.h"
#include "node/machine/types/members.h"
#include "node/machine/types/queue.h"
#include "node/machine/types/stream/stream.h"

enum { PAGE_BYTES = 4 * 1024 * 1024, CURSOR_KEY_MAX = 512, END_OF_TREES = UINT8_MAX };
/* The cost of formatting and searching an element that is not returned. */
enum { SKIP_WORK = 8, BYTES_PER_WORK = 32 };
/* A score with many digits or an exponent takes multiple-precision arithmetic to format. */
enum { SHORT_SCORE = 16, LONG_SCORE_WORK = 24 };

struct walk {
    struct operation *op;
    struct slice name;
    enum key_type type;
    struct collection *collection;
    unsigned position; /* see tree_index() */
    uint64_t rank;     /* in reverse, it wraps around after 0, which ends the tree */
    bool is_reverse;
    struct slice text;   /* to search for; empty matches everything */
    struct buffer ranks; /* a u64 for each element of the page */
};

/* Returns the tree at the walk's position. Trees that only index others are left out. */
static unsigned tree_index(const struct walk *walk) {
    static const uint8_t stream_trees[] = {STREAM_EXPORT_TREES};
    if (walk->type == KEY_STREAM) {
        return walk->position < sizeof stream_trees ? stream_trees[walk->position] : END_OF_TREES;
    }
    if (walk->position > 0) {
        return END_OF_TREES;
    }
    return walk->type == KEY_QUEUE  ? QUEUE_TREE_ORDER
           : walk->type == KEY_ZSET ? SCORE_TREE
                                    : MEMBER_TREE;
}

static uint64_t first_rank(const struct walk *walk) {
    return walk->is_reverse && tree_index(walk) != END_OF_TREES
               ? tree_count(collection_tree(walk->collection, tree_index(walk))) - 1
               : 0;
}

/* Returns the rank of the key, or else of the element that the walk would visit after it. */
static uint64_t rank_of_key(const struct walk *walk, struct slice key) {
    struct tree *tree = collection_tree(walk->collection, tree_index(walk));
    struct element element;
    if (!walk->is_reverse) {
        return tree_rank(tree, key);
    }
    return tree_find(tree, key, &element) ? element.rank : element.rank - 1;
}

static bool seek(struct walk *walk, struct slice cursor) {
    struct reader reader = reader_make(cursor);
    walk->position = reader_u8(&reader);
    walk->rank = reader_u64(&reader);
    if (reader.failed) {
        walk->rank = first_rank(walk);
        return cursor.size == 0 || OP_REFUSE(walk->op, REFUSAL_ELEMENTS_CURSOR);
    }
    if (reader.rest.size > 0 && walk->type != KEY_LIST && tree_index(walk) != END_OF_TREES) {
        walk->rank = rank_of_key(walk, reader.rest);
    } else if (walk->is_reverse && walk->rank > first_rank(walk)) {
        walk->rank = first_rank(walk); /* The collection has shrunk. */
    }
    return true;
}

/* Finds the element at the walk's position, or else the first one of a later tree. */
static bool peek(struct walk *walk, struct element *element) {
    for (; tree_index(walk) != END_OF_TREES; walk->position++, walk->rank = first_rank(walk)) {
        if (tree_at(collection_tree(walk->collection, tree_index(walk)), walk->rank, element)) {
            return true;
        }
    }
    return false;
}

static void export_job(const struct walk *walk, struct buffer *cells) {
    struct queue queue;
    struct queue_job job;
    if (queue_open(walk->op, walk->name, &queue) && queue_at(&queue, walk->rank, &job)) {
        queue_export_job(&queue, &job, cells);
    }
}

static void export_element(const struct walk *walk, struct element element, struct buffer *cells) {
    char score[NUMBER_TEXT_SIZE];
    if (walk->type == KEY_STREAM) {
        stream_export_element(tree_index(walk), element, cells);
        return;
    }
    if (walk->type == KEY_QUEUE) {
        export_job(walk, cells);
        return;
    }
    if (walk->type == KEY_ZSET) {
        zset_split_score(&element);
        element.value = number_format_double(score_decode(element.value), score);
        if (element.value.size > SHORT_SCORE ||
            memchr(element.value.data, 'e', element.value.size) != NULL) {
            (void)keyspace_charge_computation(walk->op, LONG_SCORE_WORK);
        }
    }
    if (walk->type != KEY_LIST) {
        buffer_put_bytes(cells, element.key);
    }
    if (walk->type != KEY_SET) {
        buffer_put_bytes(cells, element.value);
    }
}

static void add_cells(struct result *result, struct slice cells) {
    size_t array = result_open(result, RESULT_TAG_ARRAY);
    uint64_t n = 0;
    for (struct reader reader = reader_make(cells); !reader_done(&reader); n++) {
        result_add_bulk(result, reader_bytes(&reader));
    }
    result_close(result, array, n);
}

static bool has_text(const struct walk *walk, struct slice cell) {
    return walk->text.size == 0 || (cell.size > 0 && memmem(cell.data, cell.size, walk->text.data,
                                                            walk->text.size) != NULL);
}

/* A search covers all cells but a score, and the first cell of a stream, which names its kind. */
static bool matches(const struct walk *walk, struct slice cells) {
    struct reader reader = reader_make(cells);
    if (walk->type == KEY_STREAM) {
        (void)reader_bytes(&reader);
    }
    do {
        if (has_text(walk, reader_bytes(&reader))) {
            return true;
        }
    } while (walk->type != KEY_ZSET && reader.rest.size > 0);
    return false;
}

/* Only a page of a single element exceeds PAGE_BYTES. A search skips no more than SCAN examines. */
static void add_elements(struct walk *walk, uint64_t count) {
    struct result *result = walk->op->result;
    size_t array = result_open(result, RESULT_TAG_ARRAY);
    struct buffer cells = {0};
    struct element element;
    uint64_t n = 0, n_skipped = 0, skipped_bytes = 0;
    while (n < count && n < LIMIT_PAGE_ELEMENTS && n_skipped < LIMIT_SCAN_KEYS &&
           skipped_bytes < LIMIT_SCAN_BYTES && peek(walk, &element)) {
        cells.size = 0;
        export_element(walk, element, &cells);
        if (!matches(walk, buffer_slice(&cells))) {
            n_skipped++;
            skipped_bytes += cells.size;
        } else if (n > 0 && result->data.size + cells.size > PAGE_BYTES) {
            break;
        } else {
            add_cells(result, buffer_slice(&cells));
            buffer_put_u64(&walk->ranks, walk->rank);
            n++;
        }
        walk->rank = walk->is_reverse ? walk->rank - 1 : walk->rank + 1;
    }
    result_close(result, array, n);
    buffer_free(&cells);
    if (n_skipped > 0) {
        (void)keyspace_charge_work(walk->op,
                                   n_skipped * SKIP_WORK + skipped_bytes / BYTES_PER_WORK);
    }
}

static void add_cursor(struct walk *walk) {
    struct element element;
    if (!peek(walk, &element)) {
        result_add_nil(walk->op->result);
        return;
    }
    struct buffer cursor = {0};
    buffer_put_u8(&cursor, (uint8_t)walk->position);
    buffer_put_u64(&cursor, walk->rank);
    if (element.key.size <= CURSOR_KEY_MAX) {
        buffer_append_slice(&cursor, element.key);
    }
    result_add_bulk(walk->op->result, buffer_slice(&cursor));
    buffer_free(&cursor);
}

static void add_string(struct walk *walk) {
    struct result *result = walk->op->result;
    struct buffer value = {0};
    (void)keyspace_get(walk->op, walk->name, &value);
    bool is_match = has_text(walk, buffer_slice(&value));
    result_add_integer(result, 1);
    result_add_array(result, is_match);
    if (is_match) {
        result_add_array(result, 1);
        result_add_bulk(result, buffer_slice(&value));
        buffer_put_u64(&walk->ranks, 0);
    }
    result_add_nil(result);
    buffer_free(&value);
}

static void add_ranks(const struct walk *walk) {
    result_add_array(walk->op->result, (uint32_t)(walk->ranks.size / sizeof(uint64_t)));
    for (struct reader ranks = reader_make(buffer_slice(&walk->ranks)); !reader_done(&ranks);) {
        result_add_integer(walk->op->result, (int64_t)reader_u64(&ranks));
    }
}

static void read_page(struct operation *op, bool is_search) {
    struct walk walk = {
        .op = op, .name = next_arg(op), .is_reverse = has_flag(op, COMMAND_FLAG_REVERSE)};
    struct slice cursor = next_arg(op);
    uint64_t count = next_number(op);
    walk.text = is_search ? next_arg(op) : slice_of("");
    struct key key = keyspace_find(op, walk.name);
    if (!key.exists) {
        op->result->kind = RESULT_NIL;
        return;
    }
    walk.type = key.type;
    result_begin_array(op->result, is_search ? 7 : 6);
    result_add_bulk(op->result, slice_of(key_type_name(walk.type)));
    result_add_integer(op->result, (int64_t)key.version);
    result_add_integer(op->result, keyspace_ttl_ms(op, &key));
    if (walk.type == KEY_STRING) {
        add_string(&walk);
    } else {
        walk.collection = collection_open(op, walk.name, walk.type);
        if (walk.collection == NULL || !seek(&walk, cursor)) {
            return;
        }
        result_add_integer(op->result, (int64_t)tree_count(collection_tree(walk.collection, 0)));
        add_elements(&walk, count);
        add_cursor(&walk);
    }
    if (is_search) {
        add_ranks(&walk);
    }
    buffer_free(&walk.ranks);
}

void read_elements(struct operation *op) {
    read_page(op, false);
}

void read_elements_search(struct operation *op) {
    read_page(op, true);
}
