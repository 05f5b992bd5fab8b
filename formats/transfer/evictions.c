#include "formats/transfer/evictions.h"

#include "base/json.h"
#include "base/limits.h"
#include "base/number.h"
#include "base/plural.h"

void project_space_set(struct project_space *space, struct slice field, uint64_t value) {
    if (slice_equal(field, slice_of("used_bytes"))) {
        space->used_bytes = value;
    } else if (slice_equal(field, slice_of("quota_bytes"))) {
        space->quota_bytes = value;
    } else if (slice_equal(field, slice_of("evictable_bytes"))) {
        space->evictable_bytes = value;
    } else if (slice_equal(field, slice_of("evicted_keys"))) {
        space->evicted_keys = value;
    } else if (slice_equal(field, slice_of("evicting_databases"))) {
        space->evicting_databases = (unsigned)value;
    }
}

void project_space_set_policies(struct project_space *space, struct slice list) {
    while (list.size > 0) {
        struct slice policy = slice_cut(&list, ',');
        uint64_t database;
        if (number_parse_range(slice_cut(&policy, '='), 0, LIMIT_DATABASES - 1, &database) &&
            slice_has_prefix(policy, "volatile-")) {
            space->volatile_databases |= 1U << database;
        }
    }
}

uint64_t project_space_cache_bytes(const struct project_space *space) {
    uint64_t retained =
        space->used_bytes > space->evictable_bytes ? space->used_bytes - space->evictable_bytes : 0;
    return space->quota_bytes > retained ? space->quota_bytes - retained : 0;
}

/* The other half is a margin for concurrent writes to the databases without a policy. */
size_t project_space_batch_bytes(const struct project_space *space, size_t bytes_max) {
    uint64_t half = project_space_cache_bytes(space) / 2;
    return half < bytes_max ? (size_t)half : bytes_max;
}

void import_evictions_add(struct import_evictions *evictions, const struct project_space *before,
                          const struct project_space *after, unsigned written_databases) {
    uint64_t keys =
        after->evicted_keys > before->evicted_keys ? after->evicted_keys - before->evicted_keys : 0;
    uint64_t excess =
        after->used_bytes > after->quota_bytes ? after->used_bytes - after->quota_bytes : 0;
    uint64_t bytes = excess < after->evictable_bytes ? excess : after->evictable_bytes;
    unsigned evicting = before->evicting_databases | after->evicting_databases;
    /* A policy that existed only during the import may have applied to any database. */
    bool is_exposed = evicting == 0 || (evicting & written_databases) != 0;
    evictions->evicted_keys += keys;
    evictions->pending_bytes += bytes;
    evictions->may_lack_keys |= is_exposed && (keys > 0 || bytes > 0);
}

void import_evictions_describe(const struct import_evictions *evictions, bool is_dry,
                               struct buffer *out) {
    if (evictions->evicted_keys > 0) {
        buffer_printf(out, "%s %s evicted during the import%s",
                      COUNTED(evictions->evicted_keys, "key"),
                      plural(evictions->evicted_keys, "was", "were"),
                      evictions->pending_bytes > 0 ? ", and " : "");
    }
    if (evictions->pending_bytes > 0) {
        buffer_printf(out, "about %s of keys %s be evicted to fit the quota",
                      COUNTED(evictions->pending_bytes, "byte"), is_dry ? "would" : "will");
    }
    buffer_put_text(
        out,
        evictions->may_lack_keys
            ? "; imported keys may be among them. To keep them all, raise the quota and try again"
            : "; this affects only other databases, not the imported keys");
}

void import_evictions_put(const struct import_evictions *evictions, struct buffer *out) {
    if (import_evictions_exist(evictions)) {
        json_put_unsigned(out, "evicted_keys", evictions->evicted_keys);
        json_put_unsigned(out, "bytes_to_evict", evictions->pending_bytes);
        json_put_bool(out, "may_lack_keys", evictions->may_lack_keys);
    }
}
