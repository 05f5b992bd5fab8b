/* Brings the project's copy of a large collection up to date by writing only the differences.
 *
 * The source does not say what has changed, so the collection is read again and compared with its
 * shadow. A shadow is loaded from the project unless it has the key's current version. The copy
 * changes in several transactions, so it is consistent only once the source has stopped changing.
 */
#pragma once

#include "client/cli/diff/fingerprint.h"
#include "client/cli/diff/shadow.h"
#include "client/cli/redis/redis_source.h"
#include "formats/transfer/loader.h"

/* Results besides 0 and those of the runner. */
enum {
    PATCH_NO_COPY = -10,       /* the project has no such collection */
    PATCH_IMPOSSIBLE = -11,    /* the copy may be half updated, and must be replaced */
    PATCH_SOURCE_FAILED = -12, /* see `error` */
    PATCH_POSTPONED = -13      /* by should_postpone(); the shadow stays valid */
};

struct patch {
    struct loader *loader;
    struct redis_source *source;
    struct shadows *shadows;
    struct redis_item *item; /* becomes REDIS_MISSING if the source loses the key */
    struct slice key;        /* its name in the project */
    bool (*should_postpone)(void *data, const struct redis_item *item);
    void *data;

    struct error error;
    uint64_t written_bytes;
    struct fingerprint fingerprint; /* only of a stream */
};

int patch_apply(struct patch *patch);
