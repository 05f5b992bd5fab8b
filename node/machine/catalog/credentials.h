/* Named credentials in the state of shard 0, which every node replicates.
 *
 * A credential is a token of a hidden project, whose name is PROJECT_OF_CREDENTIALS followed by the
 * credential's name. Hashing, expiry, digests, snapshots and backups are therefore those of tokens.
 *
 * The operation CREDENTIALS returns this table:
 *
 *     u64  applied index
 *     u64  digest (machine_state.credentials)
 *     then for each credential, including expired ones that are not purged yet:
 *       u32+ name
 *       u64  ID, u64 creation time, u64 expiry time (cluster time in milliseconds; 0: never)
 *       u8   enum credential_role
 *       salt and hash */
#pragma once

#include "node/machine/catalog/token_table.h"
#include "protocol/credential.h"

/* Lets each node of the largest cluster have several credentials of its own. */
enum { CREDENTIALS_MAX = 1024 };

struct named_credential {
    struct token token;
    char name[CREDENTIAL_NAME_MAX + 1];
};

/* A zero-initialized table is empty. */
struct credential_table {
    uint64_t index;
    uint64_t digest;
    size_t count;
    struct named_credential *entries;
};

enum error_code credential_name_check(struct slice name, struct error *error);

struct catalog;
void credential_table_encode(struct buffer *out, const struct catalog *catalog);
/* Returns false if the bytes are malformed. Otherwise the caller frees `entries`. */
bool credential_table_decode(struct slice bytes, struct credential_table *table);
