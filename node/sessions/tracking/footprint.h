/* The keys that a command or a transaction reads and writes, as far as its arguments show. */
#pragma once

#include "node/sessions/observe/sent_command.h"

struct key_list {
    struct buffer names; /* u32+ each */
    unsigned count;
    bool is_incomplete; /* There are too many keys, or their names are unknown. */
};

/* How a write's result shows that each of its keys has an event. */
enum change_proof { PROOF_NONE, PROOF_SUCCESS, PROOF_OK, PROOF_POSITIVE };

/* A zero-initialized footprint is empty. */
struct footprint {
    struct key_list read;
    struct key_list written;
    bool is_write; /* It may run as part of a log entry. */
    bool has_script;
};

void footprint_add(struct footprint *footprint, struct sent_command sent, bool tracks_reads);
void footprint_free(struct footprint *footprint);

enum change_proof change_proof_of(struct sent_command sent);
bool change_is_proven(enum change_proof proof, const struct result *result);

/* Returns false at the end of a reader of key_list.names. */
static inline bool key_list_next(struct reader *names, struct slice *name) {
    if (names->rest.size == 0) {
        return false;
    }
    *name = reader_bytes(names);
    return true;
}

static inline struct reader key_list_reader(const struct key_list *list) {
    return reader_make(buffer_slice(&list->names));
}
