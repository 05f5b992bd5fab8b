/* ELEMENTS reads a key of any type in pages of bounded size, for exports and for browsing.
 *
 * A cursor identifies the first element of the next page: a u8 position in the type's list of
 * trees, a u64 rank, and the element's key unless that is long. The key takes precedence, because
 * it stays valid when earlier elements are added or removed. */
#include "base/limits.h"
#include "base/number.h"
#include "node/machine/types/members.h"
#include "node/machine/types/queue.h"
#include "node/machine/types/stream/stream.h"

enum { PAGE_BYTES = 4 * 1024 * 1024, CURSOR_KEY_MAX = 512, END_OF_TREES = UINT8_MAX };

struct walk {
    struct operation *op;
    struct slice name;
    enum key_type type;
    struct collection *collection;
    unsigned position; /* see tree_index() */
    uint64_t rank;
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

static bool seek(struct walk *walk, struct slice cursor) {
    struct reader reader = reader_make(cursor);
    walk->position = reader_u8(&reader);
    walk->rank = reader_u64(&reader);
    if (reader.failed) {
        return cursor.size == 0 || OP_REFUSE(walk->op, REFUSAL_ELEMENTS_CURSOR);
    }
    if (reader.rest.size > 0 && walk->type != KEY_LIST && tree_index(walk) != END_OF_TREES) {
        walk->rank = tree_rank(collection_tree(walk->collection, tree_index(walk)), reader.rest);
    }
    return true;
}

/* Finds the element at the walk's position, or else the first one of a later tree. */
static bool peek(struct walk *walk, struct element *element) {
    for (; tree_index(walk) != END_OF_TREES; walk->position++, walk->rank = 0) {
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

/* Only a page of a single element exceeds PAGE_BYTES. */
static void add_elements(struct walk *walk, uint64_t count) {
    struct result *result = walk->op->result;
    size_t array = result_open(result, RESULT_TAG_ARRAY);
    struct buffer cells = {0};
    struct element element;
    uint64_t n = 0;
    for (; n < count && n < LIMIT_PAGE_ELEMENTS && peek(walk, &element); n++, walk->rank++) {
        cells.size = 0;
        export_element(walk, element, &cells);
        if (n > 0 && result->data.size + cells.size > PAGE_BYTES) {
            break;
        }
        add_cells(result, buffer_slice(&cells));
    }
    result_close(result, array, n);
    buffer_free(&cells);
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

static void add_string(struct operation *op, struct slice name) {
    struct buffer value = {0};
    (void)keyspace_get(op, name, &value);
    result_add_integer(op->result, 1);
    result_add_array(op->result, 1);
    result_add_array(op->result, 1);
    result_add_bulk(op->result, buffer_slice(&value));
    result_add_nil(op->result);
    buffer_free(&value);
}

void read_elements(struct operation *op) {
    struct walk walk = {.op = op, .name = next_arg(op)};
    struct key key = keyspace_find(op, walk.name);
    if (!key.exists) {
        op->result->kind = RESULT_NIL;
        return;
    }
    walk.type = key.type;
    result_begin_array(op->result, 6);
    result_add_bulk(op->result, slice_of(key_type_name(walk.type)));
    result_add_integer(op->result, (int64_t)key.version);
    result_add_integer(op->result, keyspace_ttl_ms(op, &key));
    if (walk.type == KEY_STRING) {
        add_string(op, walk.name);
        return;
    }
    walk.collection = collection_open(op, walk.name, walk.type);
    if (walk.collection != NULL && seek(&walk, next_arg(op))) {
        result_add_integer(op->result, (int64_t)tree_count(collection_tree(walk.collection, 0)));
        add_elements(&walk, next_number(op));
        add_cursor(&walk);
    }
}
