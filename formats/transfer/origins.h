/* Detects two keys of a file that get the same name in a project.
 *
 * The table maps a hash of each imported name to the form of its source key (key_form.h). A
 * name that returns with the same form is a repeated key, whose last value wins. A name that
 * returns with another form is a conflict.
 *
 * Keys of one form cannot conflict, so a file with a single form may have any number of keys: the
 * table is dropped when it is full. A key of a second form then cannot be checked, and is refused.
 *
 * A name has a 72-bit hash with a random seed. Among 100 million keys, the probability of a false
 * conflict is about one in a million. */
#pragma once

#include "base/bytes.h"

enum { ORIGINS_BYTES_PER_KEY = 28 }; /* the most that a large table uses */

/* The caller sets `keys_max` and zeroes the other members. */
struct origins {
    uint64_t keys_max;
    struct origins_segment *segments; /* NULL before the first key, and once it is dropped */
    uint64_t seed;
    uint64_t n_keys;
    size_t memory_bytes;
    uint32_t first_form;
    bool has_several_forms;
    bool is_dropped;
};

enum origins_result {
    ORIGINS_ACCEPTED,
    ORIGINS_CONFLICT,
    ORIGINS_FULL,      /* the file has several forms, and more than `keys_max` keys */
    ORIGINS_LATE_FORM, /* a converted key follows so many unconverted ones that they were dropped */
};

/* Records that a source key of this form gets `name`. `scope` is the project and database. */
enum origins_result origins_add(struct origins *origins, uint64_t scope, struct slice name,
                                uint32_t form);
void origins_free(struct origins *origins);
