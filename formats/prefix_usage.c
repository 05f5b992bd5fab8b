#include "formats/prefix_usage.h"

#include "base/json.h"

enum { ALL_DATABASES = LIMIT_DATABASES };

struct prefix_usage *prefix_usage_new(struct slice base, struct slice separators, size_t limit) {
    struct prefix_usage *usage = mem_zalloc(1, sizeof *usage + limit * sizeof usage->largest[0]);
    usage->base = base;
    separators = separators.size > 0 ? separators : slice_of(PREFIX_SEPARATORS);
    for (size_t i = 0; i < separators.size; i++) {
        usage->is_separator[separators.data[i]] = true;
    }
    usage->limit = limit;
    return usage;
}

void prefix_usage_close_group(struct prefix_usage *usage) {
    size_t at = usage->n_largest;
    while (at > 0 && usage->largest[at - 1].totals.bytes < usage->open.totals.bytes) {
        at--;
    }
    if (usage->open.totals.keys > 0 && at < usage->limit) {
        usage->n_largest += usage->n_largest < usage->limit;
        memmove(&usage->largest[at + 1], &usage->largest[at],
                (usage->n_largest - 1 - at) * sizeof usage->largest[0]);
        usage->largest[at] = usage->open;
    }
    usage->open = (struct prefix_group){0};
}

/* Returns the size of the longest common prefix that ends in a separator, or 0 if there is none. */
static size_t shared_size(const struct prefix_usage *usage, struct slice a, struct slice b) {
    size_t size = 0;
    for (size_t i = 0; i < a.size && i < b.size && i < PREFIX_NAME_MAX && a.data[i] == b.data[i];
         i++) {
        if (usage->is_separator[a.data[i]]) {
            size = i + 1;
        }
    }
    return size;
}

static void count_key(struct prefix_totals *totals, uint64_t bytes, int64_t ttl_ms) {
    totals->keys++;
    totals->bytes += bytes;
    totals->keys_without_ttl += ttl_ms < 0;
}

void prefix_usage_add(struct prefix_usage *usage, unsigned database, struct slice key,
                      uint64_t value_size, int64_t ttl_ms) {
    struct prefix_group *open = &usage->open;
    struct reader name = reader_make(key);
    (void)reader_take(&name, usage->base.size);
    size_t size = shared_size(usage, name.rest, slice_make(open->name, open->name_size));
    if (size == 0 || open->database != database) {
        prefix_usage_close_group(usage);
        size = shared_size(usage, name.rest, name.rest);
    }
    if (size > 0) {
        memcpy(open->name, name.rest.data, size);
        open->name_size = size;
        open->database = database;
        count_key(&open->totals, key.size + value_size, ttl_ms);
    }
    count_key(&usage->databases[database], key.size + value_size, ttl_ms);
    count_key(&usage->total, key.size + value_size, ttl_ms);
}

void prefix_usage_suspend(const struct prefix_usage *usage, struct buffer *out) {
    buffer_put_u64(out, usage->open.totals.keys);
    buffer_put_u64(out, usage->open.totals.bytes);
    buffer_put_u64(out, usage->open.totals.keys_without_ttl);
    buffer_put_bytes(out, slice_make(usage->open.name, usage->open.name_size));
}

bool prefix_usage_resume(struct prefix_usage *usage, struct reader *in) {
    usage->open.totals.keys = reader_u64(in);
    usage->open.totals.bytes = reader_u64(in);
    usage->open.totals.keys_without_ttl = reader_u64(in);
    struct slice name = reader_bytes(in);
    if (in->failed || name.size > PREFIX_NAME_MAX) {
        return false;
    }
    if (name.size > 0) {
        memcpy(usage->open.name, name.data, name.size);
    }
    usage->open.name_size = name.size;
    return true;
}

struct buffer prefix_usage_name(const struct prefix_usage *usage,
                                const struct prefix_group *group) {
    struct buffer name = {0};
    buffer_append_slice(&name, usage->base);
    buffer_append(&name, group->name, group->name_size);
    return name;
}

static void put_group(const struct prefix_usage *usage, const char *member,
                      const struct prefix_group *group, struct buffer *out) {
    struct buffer name = prefix_usage_name(usage, group);
    json_open(out, member, '{');
    json_put_bytes(out, "prefix", name.size > 0 ? buffer_slice(&name) : slice_of(""));
    if (group->database != ALL_DATABASES) {
        json_put_unsigned(out, "db", group->database);
    }
    json_put_unsigned(out, "keys", group->totals.keys);
    json_put_unsigned(out, "bytes", group->totals.bytes);
    json_put_unsigned(out, "keys_without_ttl", group->totals.keys_without_ttl);
    json_close(out, '}');
    buffer_free(&name);
}

void prefix_usage_put_json(const struct prefix_usage *usage, struct buffer *out) {
    json_open(out, "prefixes", '[');
    for (size_t i = 0; i < usage->n_largest; i++) {
        put_group(usage, NULL, &usage->largest[i], out);
    }
    json_close(out, ']');
    put_group(usage, "total",
              &(struct prefix_group){.totals = usage->total, .database = ALL_DATABASES}, out);
    json_open(out, "databases", '[');
    for (unsigned i = 0; i < LIMIT_DATABASES; i++) {
        if (usage->databases[i].keys > 0) {
            put_group(usage, NULL,
                      &(struct prefix_group){.totals = usage->databases[i], .database = i}, out);
        }
    }
    json_close(out, ']');
    if (usage->open.totals.keys > 0) {
        put_group(usage, "unfinished", &usage->open, out);
    }
}
