/* A simulated client's connection, which parses replies into trees. Maps become arrays. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

enum { REPLY_VALUES_MAX = 16384 /* values of one reply, nested ones included */ };

enum line_kind { LINE_NIL, LINE_TEXT, LINE_ERROR, LINE_INTEGER, LINE_BULK, LINE_ARRAY };

/* `text` is valid only during the callback. */
struct reply_value {
    enum line_kind kind;
    bool is_push;    /* RESP3 only */
    int64_t integer; /* for an array, the number of items that follow */
    struct slice text;
    const struct reply_value *next; /* the value after this one and all of its items */
};

struct line;

struct connection_callbacks {
    void (*up)(void *data);
    /* A reply, or an event of a watch. */
    void (*reply)(void *data, const struct reply_value *value);
    /* Called after all received replies have been delivered. May be NULL. */
    void (*done)(void *data);
    /* Called when the connection breaks or cannot be made. Outstanding replies are lost. */
    void (*down)(void *data);
};

struct line *line_new(const struct connection_callbacks *events, void *data);
/* Connects to a node; the line must be down. */
void line_open(struct line *line, unsigned node);
/* Closes without a call of `down`. */
void line_close(struct line *line);
/* A paused line leaves its replies in the network, like a client that does not read. */
void line_pause(struct line *line, bool is_paused);
bool line_is_open(const struct line *line); /* connected or connecting */
bool line_is_up(const struct line *line);
/* Sends whole commands, and empties the buffer. */
void line_write(struct line *line, struct buffer *commands);
/* Appends a command of space-separated arguments, followed by `value` unless that is NULL. An
 * argument such as #12 stands for an element of chaos/check/collection_commands.h. */
void line_add_command(struct buffer *commands, struct slice value, const char *text);
/* Sends a command of space-separated arguments. */
void line_send(struct line *line, const char *format, ...) __attribute__((format(printf, 2, 3)));

bool reply_equals(const struct reply_value *value, const char *text);
/* Returns the integer field of a map, or -1 if it is missing. */
int64_t reply_find_field(const struct reply_value *map, const char *name);
/* Whether the value is an error with this prefix. */
bool reply_has_error(const struct reply_value *value, const char *prefix);
/* Whether the gateway refused a command because it does not know of the required feature level. */
bool reply_needs_feature_level(const struct reply_value *value);
/* Whether a write with ONCE was refused because sessions and their results use too much memory. */
bool reply_asks_for_done(const struct reply_value *value);
