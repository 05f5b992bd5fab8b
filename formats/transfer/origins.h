/* Detects two keys of a file that get the same name in a project.
 *
 * The table maps a hash of each imported name to the form of its source key (key_form.h). A
 * name that returns with the same form is a repeated key, whose last value wins. A name that
 * returns with another form is a conflict.
 *
 * A full table records no more names, but still checks each key against those that it has. Keys of
 * one form cannot conflict, so the check stays complete unless a later key differs in its form from
 * one that was not recorded. The size of a file is never a reason to refuse it.
 *
 * A name has a 72-bit hash with a random seed. Among 100 million keys, the probability of a false
 * conflict is about one in a million. */
#pragma once

#include "base/bytes.h"

enum { ORIGINS_BYTES_PER_KEY = 28 }; /* the most that a large table uses */

/* The caller sets `keys_max` and zeroes the other members. */
struct origins {
    uint64_t keys_max;
    struct origins_segment *segments; /* NULL before the first key */
    uint64_t seed;
    uint64_t n_keys;
    size_t memory_bytes;
    uint32_t first_form;
    bool has_several_forms;
    uint32_t unrecorded_form; /* of the first key that the table lacks */
    bool has_unrecorded_keys;
    bool has_several_unrecorded_forms;
    bool may_miss_conflicts; /* the caller must report this */
};

/* Records that a source key of this form gets `name`. `scope` is the project and database. Returns
 * false for a conflict. */
bool origins_add(struct origins *origins, uint64_t scope, struct slice name, uint32_t form);
/* Frees the table when memory is short. Later keys are accepted without a check. */
void origins_give_up(struct origins *origins);
void origins_free(struct origins *origins);
