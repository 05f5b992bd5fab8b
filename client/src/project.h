/* Project handles, and the identities that they share. */
#pragma once

#include "client/src/client.h"

/* A project name and token, shared by all handles and requests that use them. IDs are never reused,
 * so connections can remember which identities they have authorized. The client's mutex protects
 * the table of identities. */
struct identity {
    struct hash_node node;
    uint64_t id;
    uint64_t name_id; /* shared by all identities with the same project name */
    uint64_t refs;
    unsigned n_watches;
    atomic_size_t n_requests; /* in flight */
    atomic_size_t n_bytes;    /* the size of those requests */
    /* Whether its last request has authenticated. Loop thread only. */
    enum { IDENTITY_UNTESTED, IDENTITY_ACCEPTED, IDENTITY_REJECTED } state;
    /* The topology queries and ONCE OPEN requests in flight in its name. Loop thread only. */
    unsigned n_shared_requests;
    bool is_being_created; /* see creation.h; loop thread only */
    struct list_node awaiting_creation;
    unsigned slot;
    unsigned shard;            /* caches the shard that owns `slot`; loop thread only */
    uint64_t slot_map_version; /* the value of client->slot_map_version when `shard` was cached */
    char *token;               /* NULL if there is no token */
    char name[];               /* NUL-terminated */
};

struct ikv_project {
    atomic_uint refs;
    ikv_client *client; /* holds a reference */
    struct identity *identity;
    enum ikv_level level;
    uint32_t max_stale_ms;
    int database;
    atomic_bool creates; /* see ikv_project_create_on_use() */
    atomic_bool keeps_order;
    struct handle_order order;
};

void project_ref(struct ikv_project *project);
/* Thread-safe. */
void project_unref(struct ikv_project *project);
/* Looks up the project's shard in the cached topology. Returns false if there is no topology yet.
 * Loop thread only. */
bool project_shard(const struct ikv_project *project, unsigned *shard);
