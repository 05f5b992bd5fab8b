/* Builds ikv_value trees directly from the hiredis parser. A string reply needs at most one
 * allocation. Integers, nil and common statuses such as OK need none. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include <hiredis/hiredis.h>

#include "client/include/invoke_kv.h"

struct value_block;

/* A reply is either embedded in a struct request or allocated separately. */
struct ikv_reply {
    int error;
    /* During a callback, points to the flag that ikv_reply_take() sets. The flag is stored
     * elsewhere because another thread may free the reply before the callback returns. */
    bool *taken;
    bool is_standalone; /* the reply is not embedded in a request */
    uint32_t sends;
    char *message; /* the error message, or NULL */
    ikv_value value;
    struct value_block *blocks; /* the memory that `value` points into */
};

/* Holds the reply that is being parsed. */
struct value_builder {
    ikv_value root;
    bool filled;
    struct value_block *blocks;
    size_t used; /* bytes allocated for the reply's strings and array elements */
    size_t limit;
};

/* Creates a parser that stores replies in `builder`, which must outlive it. Returns NULL if out of
 * memory. */
redisReader *value_reader_new(struct value_builder *builder, size_t limit);

enum value_status { VALUE_READY, VALUE_INCOMPLETE, VALUE_BROKEN };

/* Parses the next reply into builder->root, which is valid until the next call. After VALUE_BROKEN,
 * the reader is unusable and redisReaderGetError() describes the error. */
enum value_status value_next(redisReader *reader, struct value_builder *builder);
/* Frees the builder's current reply. */
void value_builder_clear(struct value_builder *builder);
/* Moves the builder's value into `reply`, replacing its contents. */
void value_move(struct value_builder *builder, struct ikv_reply *reply);
/* Sets the reply's error and message, and its value to IKV_NIL. `text` may point into the reply. */
void reply_set_error(struct ikv_reply *reply, int error, const char *text);
/* Frees the reply's contents, but not the struct. */
void reply_clear(struct ikv_reply *reply);

bool value_is_text(const ikv_value *value, const char *text);
/* Returns true if the value starts with `word`, followed by a space or the end of the text. */
bool value_has_prefix(const ikv_value *value, const char *word);
/* Converts an IKV_INTEGER or a decimal IKV_STRING. Returns false for any other value. */
bool value_number(const ikv_value *value, int64_t *number);
/* Returns the value of the field `name` in a map, or NULL. */
const ikv_value *value_field(const ikv_value *map, const char *name);
