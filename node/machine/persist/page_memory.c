#include "node/machine/persist/page_memory.h"

#include <malloc.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdalign.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "node/lsm/file/database.h"
#include "node/lsm/memtable/pool.h"

/* A block holds one database page and SQLite's cache header for it. Other sizes come from
 * malloc(). */
enum { POOL_BLOCK_SIZE = 4096 + 384, DATABASE_PAGE_SIZE = 4096 };

/* The header that precedes each block. */
struct head {
    alignas(16) bool is_pooled;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct pool pool = {.size = POOL_BLOCK_SIZE};

static struct head *take_pooled(void) {
    pthread_mutex_lock(&lock);
    struct head *head = pool_alloc(&pool);
    pthread_mutex_unlock(&lock);
    return head;
}

static struct head *head_of(void *block) {
    return (struct head *)block - 1;
}

/* `head` is the result of an allocation. */
static void *block_of(struct head *head) {
    if (head == NULL) {
        database_note_failed_allocation();
        return NULL;
    }
    return head + 1;
}

static void *block_new(int size) {
    size_t whole = sizeof(struct head) + (size_t)size;
    bool is_pooled = size >= DATABASE_PAGE_SIZE && whole <= POOL_BLOCK_SIZE;
    struct head *head = is_pooled ? take_pooled() : malloc(whole);
    if (head != NULL) {
        head->is_pooled = is_pooled;
    }
    return block_of(head);
}

static void block_free(void *block) {
    if (block == NULL) {
        return;
    }
    struct head *head = head_of(block);
    if (!head->is_pooled) {
        free(head);
        return;
    }
    pthread_mutex_lock(&lock);
    pool_release(&pool, head);
    pthread_mutex_unlock(&lock);
}

static int block_size(void *block) {
    if (block == NULL) {
        return 0;
    }
    struct head *head = head_of(block);
    size_t whole = head->is_pooled ? POOL_BLOCK_SIZE : malloc_usable_size(head);
    return (int)(whole - sizeof *head);
}

static void *block_resize(void *block, int size) {
    struct head *head = head_of(block);
    if (!head->is_pooled) {
        return block_of(realloc(head, sizeof *head + (size_t)size));
    }
    void *moved = block_new(size);
    if (moved != NULL) {
        int old_size = block_size(block);
        memcpy(moved, block, (size_t)(size < old_size ? size : old_size));
        block_free(block);
    }
    return moved;
}

static int round_up(int size) {
    return (size + 7) & ~7;
}

static int init(void *data) {
    (void)data;
    return SQLITE_OK;
}

static void shutdown(void *data) {
    (void)data;
}

void page_memory_install(void) {
    static const sqlite3_mem_methods methods = {block_new, block_free, block_resize, block_size,
                                                round_up,  init,       shutdown,     NULL};
    int rc = sqlite3_config(SQLITE_CONFIG_MALLOC, &methods);
    ASSERT(rc == SQLITE_OK);
}

size_t page_memory_bytes(void) {
    pthread_mutex_lock(&lock);
    size_t bytes = pool.chunks * POOL_CHUNK;
    pthread_mutex_unlock(&lock);
    return bytes;
}
