#include "node/sessions/tracking/key_table.h"

#include "base/mem.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/state/memory.h"

enum { TABLE_BYTES_MAX = 32 << 20 };

struct own_write {
    struct list_node link; /* in key->own_writes, in log order */
    uint64_t request;
    uint64_t index;
};

void key_table_init(struct key_table *table, struct session *session, struct feed_reader *reader) {
    *table = (struct key_table){.session = session, .reader = reader, .epoch = 1};
    list_init(&table->active);
    list_init(&table->abandoned);
    list_init(&table->retired);
}

static void charge(struct key_table *table, const struct tracked_key *key, int64_t bytes) {
    table->bytes += (size_t)bytes;
    session_memory_charge(table->session, key->project_key, MEMORY_TRACKING, bytes);
}

/* The table and the feed each store the name. */
static int64_t cost_of(const struct tracked_key *key) {
    return (int64_t)(sizeof *key + 2 * trie_cost(tracked_key_name(key).size));
}

static void free_key(struct key_table *table, struct tracked_key *key) {
    (void)key_table_take_own_write(table, key, UINT64_MAX);
    charge(table, key, -cost_of(key));
    feed_interest_remove(&key->interest);
    trie_remove(&table->names, &key->member);
    list_remove(&key->link);
    mem_free(key);
}

static struct tracked_key *find_any(const struct key_table *table, struct slice name) {
    return TRIE_OWNER(trie_find(&table->names, name), struct tracked_key, member);
}

struct tracked_key *key_table_find(const struct key_table *table, struct slice name) {
    struct tracked_key *key = find_any(table, name);
    return key != NULL && key->epoch == table->epoch ? key : NULL;
}

struct tracked_key *key_table_oldest(const struct key_table *table) {
    struct list_node *first = list_first(&table->active);
    return first != NULL ? LIST_ENTRY(first, struct tracked_key, link) : NULL;
}

bool key_table_has_room(const struct key_table *table) {
    uint64_t project_key = table->session->usage.project_key;
    return table->bytes < TABLE_BYTES_MAX &&
           (project_key == 0 ||
            project_limits_may_track(table->session->host->projects, project_key));
}

struct tracked_key *key_table_add(struct key_table *table, struct slice name) {
    struct tracked_key *key = find_any(table, name);
    uint64_t cached_index = 0;
    if (key != NULL) {
        cached_index = key->epoch > table->retired_epoch ? key->cached_index : 0;
        free_key(table, key);
    }
    key = mem_zalloc(1, sizeof *key);
    key->cached_index = cached_index;
    key->epoch = table->epoch;
    key->project_key = table->session->usage.project_key;
    list_init(&key->own_writes);
    list_push(&table->active, &key->link);
    trie_add(&table->names, name, &key->member);
    feed_interest_add(table->reader, &key->interest, (struct feed_topic){FEED_KEYS, name}, false);
    charge(table, key, cost_of(key));
    return key;
}

void key_table_touch(struct key_table *table, struct tracked_key *key) {
    list_move(&table->active, &key->link);
}

void key_table_retire(struct key_table *table, struct tracked_key *key) {
    key->epoch = 0;
    list_move(&table->retired, &key->link);
}

void key_table_abandon_all(struct key_table *table) {
    table->epoch++;
    list_splice_tail(&table->abandoned, &table->active);
}

struct tracked_key *key_table_first_abandoned(const struct key_table *table) {
    struct list_node *first = list_first(&table->abandoned);
    return first != NULL ? LIST_ENTRY(first, struct tracked_key, link) : NULL;
}

void key_table_retire_all(struct key_table *table) {
    table->retired_epoch = table->epoch;
    key_table_abandon_all(table);
    list_splice_tail(&table->retired, &table->abandoned);
}

void key_table_collect(struct key_table *table, size_t limit) {
    size_t n = 0;
    LIST_EACH_SAFE(struct tracked_key, key, &table->retired, link) {
        free_key(table, key);
        if (++n == limit) {
            break;
        }
    }
}

void key_table_add_own_write(struct key_table *table, struct tracked_key *key, uint64_t request,
                             uint64_t index) {
    /* An MSET that repeats a key may report it only once. */
    if (tracked_key_has_own_writes(key) &&
        LIST_ENTRY(key->own_writes.prev, struct own_write, link)->request == request) {
        return;
    }
    struct own_write *write = mem_alloc(sizeof *write);
    *write = (struct own_write){.request = request, .index = index};
    list_push(&key->own_writes, &write->link);
    charge(table, key, sizeof *write);
}

bool key_table_take_own_write(struct key_table *table, struct tracked_key *key, uint64_t index) {
    bool is_found = false;
    LIST_EACH_SAFE(struct own_write, write, &key->own_writes, link) {
        if (is_found || write->index > index) {
            break;
        }
        is_found = write->index == index;
        list_remove(&write->link);
        charge(table, key, -(int64_t)sizeof *write);
        mem_free(write);
    }
    return is_found;
}
