/* A simulated client's RESP2 connection, which parses replies into trees. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

enum { LINE_VALUES = 4096 /* values of one reply, nested ones included */ };

enum line_kind { LINE_NIL, LINE_TEXT, LINE_ERROR, LINE_INTEGER, LINE_BULK, LINE_ARRAY };

/* `text` is valid only during the callback. */
struct line_value {
    enum line_kind kind;
    int64_t integer; /* for an array, the number of items that follow */
    struct slice text;
    const struct line_value *next; /* the value after this one and all of its items */
};

struct line;

struct line_events {
    void (*up)(void *data);
    /* A reply, or an event of a watch. */
    void (*reply)(void *data, const struct line_value *value);
    /* Called after all received replies have been delivered. May be NULL. */
    void (*done)(void *data);
    /* Called when the connection breaks or cannot be made. Outstanding replies are lost. */
    void (*down)(void *data);
};

struct line *line_new(const struct line_events *events, void *data);
/* Connects to a node; the line must be down. */
void line_open(struct line *line, unsigned node);
/* Closes without a call of `down`. */
void line_close(struct line *line);
bool line_is_open(const struct line *line); /* connected or connecting */
bool line_is_up(const struct line *line);
/* Sends whole commands, and empties the buffer. */
void line_write(struct line *line, struct buffer *commands);
/* Appends a command of space-separated arguments, followed by `value` unless that is NULL. An
 * argument such as #12 stands for an element of chaos/check/collection_commands.h. */
void line_add_command(struct buffer *commands, struct slice value, const char *text);
/* Sends a command of space-separated arguments. */
void line_send(struct line *line, const char *format, ...) __attribute__((format(printf, 2, 3)));

bool line_is(const struct line_value *value, const char *text);
/* Returns the integer field of a map, or -1 if it is missing. */
int64_t line_field(const struct line_value *map, const char *name);
/* Whether the value is an error with this prefix. */
bool line_is_error(const struct line_value *value, const char *prefix);
/* Whether the gateway refused a command because it does not know of the required feature level. */
bool line_needs_level(const struct line_value *value);
