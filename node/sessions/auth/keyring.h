/* This node's copy of the named credentials (node/machine/catalog/credentials.h).
 *
 * The keyring follows the local replica of shard 0, so logins need no quorum. A login that fails
 * also updates it from the leader, so a new credential works on every node at once. The keyring
 * never returns to an earlier log index. Event loop only. */
#pragma once

#include "node/machine/catalog/credentials.h"
#include "node/router/op.h"
#include "node/sessions/auth/credentials.h"

struct keyring_port {
    void *data;
    void (*submit)(void *data, struct op *op);
    uint64_t (*now_ms)(void *data); /* monotonic */
    void (*on_change)(void *data);  /* Credentials may have been revoked or have expired. */
};

struct keyring *keyring_new(const struct keyring_port *port);
/* The router must have completed its operations. */
void keyring_free(struct keyring *keyring);

/* Call this in each loop iteration while the local replica of shard 0 is readable, with its applied
 * index and machine_state.credentials. */
void keyring_follow(struct keyring *keyring, uint64_t index, uint64_t digest);
/* Reads the leader's table. Call this periodically while that replica is quarantined. */
void keyring_poll(struct keyring *keyring);
/* Sets the cluster time, against which expiry is checked. */
void keyring_set_time(struct keyring *keyring, uint64_t time_ms);
/* False from startup until the first table has been read. */
bool keyring_is_loaded(const struct keyring *keyring);

/* Encodes a command for shard 0 that reads the table. Pass its result to keyring_update(). */
void keyring_encode_read(const struct keyring *keyring, struct buffer *out);
/* Returns false if the read failed. */
bool keyring_update(struct keyring *keyring, const struct result *result);

/* Returns NULL if the credential is unknown or has expired. Valid until the next update. */
const struct named_credential *keyring_find(const struct keyring *keyring, uint64_t id);
/* Sorted by ID. Includes expired credentials. */
const struct credential_table *keyring_table(const struct keyring *keyring);

enum session_role keyring_role(enum credential_role role);
