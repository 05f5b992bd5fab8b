/* The state of reading one collection, which redis_collection.c and redis_stream.c share. */
#pragma once

#include "client/cli/redis/redis_source.h"

enum { PAGER_NUMBER_SIZE = 24 };

struct pager {
    struct redis_client *client;
    struct redis_item *item; /* its `elements` collect the next chunk */
    bool (*each)(void *data, const struct entry *entry);
    void *data;
    struct error *error;
    enum error_code code;
    bool is_stopped; /* by an error, by `each`, or because the key is gone */
    int64_t count;   /* the number of elements to request, which adapts to their size */
};

/* Receives a reply of the given hiredis type, which the caller frees. Returns NULL for any other
 * reply. That stops the pager, unless a consumer group was deleted. */
redisReply *pager_receive(struct pager *pager, int type);
/* Runs a command that returns an array. Returns NULL as pager_receive() does, or once stopped. */
redisReply *pager_call(struct pager *pager, size_t argc, const struct slice *argv);
/* Passes the collected elements on, as a chunk that is not the last. */
void pager_emit(struct pager *pager);
struct slice pager_number(char text[PAGER_NUMBER_SIZE], int64_t number);
/* Returns an element of an array, or an empty reply if there is none. */
const redisReply *pager_element(const redisReply *array, size_t index);
/* Does the same for an array of names and values. */
const redisReply *pager_field(const redisReply *map, const char *name);

/* Reads a stream with its groups, consumers and pending entries. */
void redis_stream_read(struct pager *pager);
