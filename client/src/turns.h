/* Decides which of a connection's lanes sends the next frame.
 *
 * If all lanes took equal turns on a slow link, all uploads would finish at the end. In strict
 * order of arrival, one large upload would delay every small request. Requests are therefore
 * classed by size. The classes share the link equally, and a class starts another request only when
 * those that it has started cannot send. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/list.h"

enum { TURN_CLASSES = 7 };

/* An element leaves its queue with list_remove(). */
struct turns {
    struct list_node started[TURN_CLASSES]; /* in round-robin order */
    struct list_node waiting[TURN_CLASSES]; /* in order of arrival */
    unsigned current;                       /* the class that has the turn */
    size_t used_bytes;                      /* of that turn */
};

void turns_init(struct turns *turns);
/* Class 0 holds the requests that fit in a frame, and each further class is four times as large. */
unsigned turns_class_of(size_t request_size);
void turns_push(struct turns *turns, struct list_node *link, unsigned size_class, bool is_started);
/* Returns the element that may send next, without removing it, or NULL if there is none. */
struct list_node *turns_next(struct turns *turns);
/* Charges sent bytes to the class that has the turn. */
void turns_charge(struct turns *turns, size_t size);
