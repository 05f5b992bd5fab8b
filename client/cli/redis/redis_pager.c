#include "client/cli/redis/redis_pager.h"

#include <inttypes.h>
#include <stdio.h>

enum { PAGE_BYTES = 1024 * 1024, PAGE_ELEMENTS = 1000 };

redisReply *pager_receive(struct pager *pager, int type) {
    redisReply *reply = NULL;
    if (pager->code == ERROR_NONE) {
        pager->code = redis_client_reply(pager->client, &reply, pager->error);
    }
    if (pager->code != ERROR_NONE) {
        pager->is_stopped = true;
        return NULL;
    }
    if (reply->type == type) {
        return reply;
    }
    struct slice text = redis_text(reply);
    if (slice_has_prefix(text, "WRONGTYPE") || slice_has_prefix(text, "ERR no such key")) {
        pager->item->kind = REDIS_MISSING;
        pager->is_stopped = true;
    } else if (!slice_has_prefix(text, "NOGROUP")) {
        pager->code = error_set(pager->error, ERROR_IO, "cannot read a %s: %s",
                                pager->item->entry.chunk.type->name,
                                reply->type == REDIS_REPLY_ERROR ? reply->str : "unexpected reply");
        pager->is_stopped = true;
    }
    freeReplyObject(reply);
    return NULL;
}

redisReply *pager_call(struct pager *pager, size_t argc, const struct slice *argv) {
    if (pager->is_stopped) {
        return NULL;
    }
    redis_client_add(pager->client, argc, argv);
    return pager_receive(pager, REDIS_REPLY_ARRAY);
}

void pager_emit(struct pager *pager) {
    struct redis_item *item = pager->item;
    if (pager->is_stopped || item->elements.size == 0) {
        return;
    }
    struct entry entry = item->entry;
    entry.value = buffer_slice(&item->elements);
    entry.chunk.has_more = true;
    size_t fitting = 1 + elements_measure(entry.value).n_elements * PAGE_BYTES / entry.value.size;
    pager->count = fitting < PAGE_ELEMENTS ? (int64_t)fitting : PAGE_ELEMENTS;
    pager->is_stopped = !pager->each(pager->data, &entry);
    item->entry.chunk.number++;
    item->elements.size = 0;
}

struct slice pager_number(char text[PAGER_NUMBER_SIZE], int64_t number) {
    snprintf(text, PAGER_NUMBER_SIZE, "%" PRId64, number);
    return slice_of(text);
}

const redisReply *pager_element(const redisReply *array, size_t index) {
    static const redisReply none = {.type = REDIS_REPLY_NIL};
    return index < array->elements ? array->element[index] : &none;
}

const redisReply *pager_field(const redisReply *map, const char *name) {
    size_t i = 0;
    while (i < map->elements && !slice_equal(redis_text(map->element[i]), slice_of(name))) {
        i += 2;
    }
    return pager_element(map, i + 1);
}
