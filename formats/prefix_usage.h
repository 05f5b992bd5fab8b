/* Sums up keys by prefix, for the command line and the HTTP API.
 *
 * Keys form a *group* if they are in one database and equal up to the first separator after a base
 * prefix. They arrive by database and in byte order, so only one group is open at a time, and the
 * largest groups are exact without memory for the others. A group is named after the longest prefix
 * that its keys share and that ends in a separator, such as "celery-task-meta-" rather than
 * "celery-". */
#pragma once

#include "base/bytes.h"
#include "base/limits.h"

#define PREFIX_SEPARATORS ":/|._-"

enum {
    PREFIX_NAME_MAX = 256, /* separators are recognized this far after the base */
    PREFIX_GROUPS_DEFAULT = 20,
    PREFIX_GROUPS_MAX = 100
};

struct prefix_totals {
    uint64_t keys;
    uint64_t bytes; /* as the quota counts them */
    uint64_t keys_without_ttl;
};

struct prefix_group {
    struct prefix_totals totals;
    unsigned database;
    size_t name_size;
    uint8_t name[PREFIX_NAME_MAX]; /* without the base */
};

struct prefix_usage {
    struct slice base;
    bool is_separator[UINT8_MAX + 1];
    size_t limit;
    struct prefix_totals total; /* includes the keys that are in none of `largest` */
    struct prefix_group open;   /* has no keys if no group is open */
    struct prefix_totals databases[LIMIT_DATABASES]; /* the parts of `total` */
    size_t n_largest;
    struct prefix_group largest[]; /* the closed groups, by descending size */
};

/* Keeps `limit` groups. Each byte of `separators` is one, and an empty slice selects the default.
 * `base` must outlive the result, which the caller frees with mem_free(). */
struct prefix_usage *prefix_usage_new(struct slice base, struct slice separators, size_t limit);
/* The key starts with the base. A negative TTL means that it does not expire. */
void prefix_usage_add(struct prefix_usage *usage, unsigned database, struct slice key,
                      uint64_t value_size, int64_t ttl_ms);
/* Call this after the last key. */
void prefix_usage_close_group(struct prefix_usage *usage);

/* These two carry the open group from one page of a scan to the next. Resuming returns false for
 * malformed input. The caller restores `open.database`. */
void prefix_usage_suspend(const struct prefix_usage *usage, struct buffer *out);
bool prefix_usage_resume(struct prefix_usage *usage, struct reader *in);

/* Returns the group's whole prefix, which the caller frees. */
struct buffer prefix_usage_name(const struct prefix_usage *usage, const struct prefix_group *group);
/* Appends the members `prefixes`, `total`, `databases` and, if a group is open, `unfinished`. */
void prefix_usage_put_json(const struct prefix_usage *usage, struct buffer *out);
