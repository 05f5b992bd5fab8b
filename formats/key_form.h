/* The form of a source key is a hash of whatever its conversion to a name discards, such as the
 * types and boundaries of the parts of a Deno KV key. Two source keys are therefore the same key
 * exactly if they have the same name and the same form. A reader that converts keys must report
 * their forms, so that the import can detect conflicts (formats/transfer/origins.h). */
#pragma once

#include "base/bytes.h"

enum { KEY_FORM_VERBATIM = 0 }; /* the name is the source key itself */

/* Adds a discarded number to a form. The result is never KEY_FORM_VERBATIM. */
static inline uint32_t key_form_add(uint32_t form, uint64_t discarded) {
    uint64_t hash = ((uint64_t)form << 32 ^ discarded) * UINT64_C(0x9E3779B97F4A7C15) + 1;
    hash = (hash ^ hash >> 32) * UINT64_C(0xD6E8FEB86659FD93);
    uint32_t result = (uint32_t)(hash >> 32);
    return result != KEY_FORM_VERBATIM ? result : 1;
}

/* Adds one part of a key whose parts are joined with colons. The part's own colons determine where
 * it ends in the name. */
static inline uint32_t key_form_add_part(uint32_t form, uint8_t type, struct slice part) {
    uint64_t n_colons = 0;
    for (size_t i = 0; i < part.size; i++) {
        n_colons += part.data[i] == ':';
    }
    return key_form_add(form, n_colons << 8 | type);
}
