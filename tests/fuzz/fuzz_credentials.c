/* The table of named credentials, which a node can receive from the leader of shard 0, and the
 * search for secrets in a client's words. */
#include "base/assert.h"
#include "base/mem.h"
#include "node/machine/catalog/credentials.h"
#include "node/sessions/auth/redaction.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct credential_table table;
    struct error error;
    const struct credentials files = {.has_admin = true};
    ASSERT(redaction_public_part(&files, slice_make(data, size)).size <= size);
    if (!credential_table_decode(slice_make(data, size), &table)) {
        return 0;
    }
    ASSERT(table.count <= CREDENTIALS_MAX);
    for (size_t i = 0; i < table.count; i++) {
        ASSERT(credential_role_is_valid(table.entries[i].token.access));
        ASSERT(credential_name_check(slice_of(table.entries[i].name), &error) == ERROR_NONE);
    }
    mem_free(table.entries);
    return 0;
}
