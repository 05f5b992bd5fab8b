/* The manifest of an append-only directory never names a file outside that directory. */
#include "client/cli/dump/aof_manifest.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct key_set names = {0};
    struct slice name;
    bool is_valid = aof_manifest_parse(slice_make(data, size), &names);
    ASSERT(!is_valid || names.count > 0);
    for (size_t at = 0; key_set_next(&names, &at, &name);) {
        ASSERT(name.size > 0 && memchr(name.data, '/', name.size) == NULL);
    }
    key_set_free(&names);
    return 0;
}
