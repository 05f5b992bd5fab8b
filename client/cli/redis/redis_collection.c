#include "client/cli/redis/redis_collection.h"

#include "client/cli/redis/redis_pager.h"
#include "formats/transfer/loader.h"
#include "os/clock.h"

enum {
    FIRST_PAGE_ELEMENTS = 32,
    SMALL_BYTES = 32 * 1024, /* A whole batch of small collections is in memory at once. */
    PIPELINE_KEYS = 100      /* limits the output that the source buffers */
};

/* The position in a hash, list, set or sorted set. */
struct position {
    char cursor[PAGER_NUMBER_SIZE];
    int64_t index;
};

static void request_page(struct pager *pager, const struct position *position) {
    static const char *const scans[] = {
        [REDIS_HASH] = "HSCAN", [REDIS_SET] = "SSCAN", [REDIS_ZSET] = "ZSCAN"};
    char first[PAGER_NUMBER_SIZE], second[PAGER_NUMBER_SIZE];
    struct slice key = pager->item->entry.key;
    if (pager->item->kind == REDIS_LIST) {
        const struct slice argv[] = {slice_of("LRANGE"), key, pager_number(first, position->index),
                                     pager_number(second, position->index + pager->count - 1)};
        redis_client_add(pager->client, 4, argv);
    } else {
        const struct slice argv[] = {slice_of(scans[pager->item->kind]), key,
                                     slice_of(position->cursor), slice_of("COUNT"),
                                     pager_number(first, pager->count)};
        redis_client_add(pager->client, 5, argv);
    }
}

/* Collects the page's elements, and returns whether another page follows. */
static bool receive_page(struct pager *pager, struct position *position) {
    struct redis_item *item = pager->item;
    redisReply *reply = pager_receive(pager, REDIS_REPLY_ARRAY);
    if (reply == NULL) {
        return false;
    }
    bool is_list = item->kind == REDIS_LIST;
    const redisReply *cells = is_list ? reply : pager_element(reply, 1);
    uint32_t n_cells = item->entry.chunk.type->n_cells;
    for (size_t i = 0; i < cells->elements; i += n_cells) {
        const struct slice pair[] = {redis_text(cells->element[i]),
                                     redis_text(pager_element(cells, i + 1))};
        elements_append(&item->elements, n_cells, pair);
    }
    position->index += (int64_t)cells->elements;
    slice_to_text(redis_text(pager_element(reply, 0)), position->cursor, sizeof position->cursor);
    bool has_more =
        is_list ? (int64_t)cells->elements == pager->count : strcmp(position->cursor, "0") != 0;
    freeReplyObject(reply);
    return has_more;
}

static void request_ttl(struct pager *pager) {
    redis_client_add(pager->client, 2,
                     (const struct slice[]){slice_of("PTTL"), pager->item->entry.key});
}

/* Makes the item's entry the last chunk of the collection. */
static void receive_ttl(struct pager *pager) {
    struct redis_item *item = pager->item;
    redisReply *reply = pager_receive(pager, REDIS_REPLY_INTEGER);
    int64_t ttl_ms = reply != NULL ? reply->integer : 0;
    freeReplyObject(reply);
    item->entry.ttl_ms = ttl_ms > 0 ? ttl_ms : 0;
    item->read_ms = clock_monotonic_ms();
    item->entry.value = buffer_slice(&item->elements);
    if (ttl_ms == 0 || ttl_ms == -2) {
        item->kind = REDIS_MISSING;
    }
}

static void receive_small(struct pager *pager) {
    struct redis_item *item = pager->item;
    struct position position = {.index = 0};
    bool is_large = receive_page(pager, &position) || item->elements.size > SMALL_BYTES;
    if (is_large) {
        buffer_free(&item->elements);
    } else if (item->elements.size == 0) {
        item->kind = REDIS_MISSING;
    }
    receive_ttl(pager);
    item->is_large = is_large && item->kind != REDIS_MISSING;
}

enum error_code redis_collections_read_small(struct redis_source *source, struct redis_item *items,
                                             size_t count, struct error *error) {
    struct pager pager = {.client = &source->data, .error = error, .count = FIRST_PAGE_ELEMENTS};
    for (size_t at = 0; at < count && pager.code == ERROR_NONE;) {
        struct redis_item *requested[PIPELINE_KEYS];
        size_t n = 0;
        for (; at < count && n < PIPELINE_KEYS; at++) {
            items[at].is_large = items[at].kind == REDIS_STREAM;
            if (redis_item_is_collection(&items[at]) && !items[at].is_large) {
                pager.item = requested[n++] = &items[at];
                request_page(&pager, &(struct position){.cursor = "0"});
                request_ttl(&pager);
            }
        }
        for (size_t i = 0; i < n; i++) {
            pager.item = requested[i];
            receive_small(&pager);
        }
    }
    return pager.code;
}

static void read_pages(struct pager *pager) {
    struct position position = {.cursor = "0"};
    for (bool has_more = true; has_more && !pager->is_stopped;) {
        request_page(pager, &position);
        has_more = receive_page(pager, &position);
        pager_emit(pager);
    }
}

enum error_code redis_collection_read(struct redis_source *source, struct redis_item *item,
                                      bool (*each)(void *data, const struct entry *entry),
                                      void *data, struct error *error) {
    struct pager pager = {.client = &source->data,
                          .item = item,
                          .each = each,
                          .data = data,
                          .error = error,
                          .count = FIRST_PAGE_ELEMENTS};
    item->entry.chunk.number = 0;
    item->entry.value = slice_of("");
    item->elements.size = 0;
    if (item->kind == REDIS_STREAM) {
        redis_stream_read(&pager);
    } else {
        read_pages(&pager);
    }
    if (pager.is_stopped) {
        return pager.code;
    }
    request_ttl(&pager);
    receive_ttl(&pager);
    item->kind = item->entry.chunk.number == 0 ? REDIS_MISSING : item->kind;
    if (item->kind != REDIS_MISSING) {
        (void)each(data, &item->entry);
    }
    return pager.code;
}

struct gathering {
    struct buffer elements;
    size_t bytes;
    size_t bytes_max;
};

static bool gather_chunk(void *data, const struct entry *entry) {
    struct gathering *gathering = data;
    gathering->bytes += loader_request_size(entry, 0);
    if (gathering->bytes > gathering->bytes_max) {
        return false;
    }
    buffer_append_slice(&gathering->elements, entry->value);
    return true;
}

enum error_code redis_collection_read_whole(struct redis_source *source, struct redis_item *item,
                                            size_t bytes_max, struct error *error) {
    struct gathering gathering = {.bytes_max = bytes_max};
    enum error_code code = redis_collection_read(source, item, gather_chunk, &gathering, error);
    item->is_large = item->is_paged = gathering.bytes > bytes_max;
    if (item->is_paged || item->kind == REDIS_MISSING) {
        buffer_free(&gathering.elements);
    }
    buffer_free(&item->elements);
    item->elements = gathering.elements;
    item->entry.value = buffer_slice(&item->elements);
    item->entry.chunk.number = 0;
    return code;
}

/* Estimates the memory that a reply with the whole list would need. */
static uint64_t list_memory(struct pager *pager, uint64_t element_bytes) {
    enum { REPLY_BYTES_PER_ELEMENT = 128 };
    const struct slice argv[] = {slice_of("MEMORY"), slice_of("USAGE"), pager->item->entry.key};
    redisReply *usage = NULL;
    redis_client_add(pager->client, 3, argv);
    redis_client_add(pager->client, 2, (const struct slice[]){slice_of("LLEN"), argv[2]});
    pager->code = redis_client_reply(pager->client, &usage, pager->error);
    redisReply *length = pager_receive(pager, REDIS_REPLY_INTEGER);
    uint64_t n = length != NULL ? (uint64_t)length->integer : 0;
    uint64_t bytes = usage != NULL && (uint64_t)usage->integer > n * element_bytes
                         ? (uint64_t)usage->integer
                         : n * element_bytes;
    freeReplyObject(usage);
    freeReplyObject(length);
    return bytes + n * REPLY_BYTES_PER_ELEMENT;
}

enum error_code redis_list_read_at_once(struct redis_source *source, struct redis_item *item,
                                        uint64_t element_bytes, redisReply **list,
                                        struct error *error) {
    enum { LIST_MEMORY_MAX = 96 << 20 };
    struct pager pager = {.client = &source->data, .item = item, .error = error};
    const struct slice argv[] = {slice_of("LRANGE"), item->entry.key, slice_of("0"),
                                 slice_of("-1")};
    *list =
        list_memory(&pager, element_bytes) <= LIST_MEMORY_MAX ? pager_call(&pager, 4, argv) : NULL;
    if (*list != NULL) {
        request_ttl(&pager);
        receive_ttl(&pager);
    }
    return pager.code;
}
