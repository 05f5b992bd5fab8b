/* Project handles, and the identities that they share. */
#pragma once

#include "client/src/client.h"

/* One for each pair of name and token that has open handles or requests; `id` is never used again,
 * so that connections can remember whom they have authorised. Under the client's mutex. */
struct identity {
    struct identity *next; /* in its chain of the table */
    uint64_t id;
    uint64_t name_id; /* the same for all identities of a name */
    uint64_t refs;
    unsigned slot;
    unsigned shard;         /* the client's thread: that of the slot ... */
    uint64_t slots_changes; /* ... when the client had counted so many */
    char *token;            /* NULL: none */
    char name[];            /* NUL-terminated */
};

struct ikv_project {
    atomic_uint refs;
    ikv_client *client; /* one reference */
    struct identity *identity;
    enum ikv_level level;
    uint32_t max_stale_ms;
};

void project_ref(struct ikv_project *project);
/* Any thread. */
void project_unref(struct ikv_project *project);
/* The shard that the project lives in, as far as the client knows of splits; false without a
 * topology. The client's thread. */
bool project_shard(const struct ikv_project *project, unsigned *shard);
