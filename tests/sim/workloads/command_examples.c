#include "tests/sim/workloads/command_examples.h"

#include <string.h>

struct substitution {
    const char *from;
    const char *to;
};

/* The syntax of these commands has alternatives of several words, or omits part of the grammar. A
 * leading `=` marks a lowercase word that is not a placeholder. */
static const struct substitution syntaxes[] = {
    {"atomic", "SUM key 1 [GET key]"},
    {"bitfield", "key SET =u8 0 1"},
    {"client|kill", "ID 999999"},
    {"client|setinfo", "LIB-NAME name"},
    {"cluster|archive", "STATE"},
    {"cluster|backup", "BEGIN shard"},
    {"cluster|recover", "PLAN"},
    {"command|getkeys", "GET key"},
    {"config|set", "=maxmemory-policy =noeviction"},
    {"eval", "=add 1 key 1"},
    {"eval_ro", "=tell 1 key"},
    {"evalsha", "sha1 1 key"},
    {"evalsha_ro", "sha1 1 key"},
    {"once", "OPEN [TTL 60000]"},
    {"project|token", "ADD name READWRITE [EXPIRES 60000]"},
    {"qrestore", "key id payload =due 0 0 1 0 0 error"},
    {"xreadgroup", "GROUP group consumer [BLOCK milliseconds] STREAMS key >"},
    {"xrestore", "key 4 =entry 9 field value"},
    {"zlexcount", "key - +"},
    {"zrangebylex", "key - +"},
    {"zremrangebylex", "key - +"},
    {"zrevrangebylex", "key + -"},
};

/* Any other placeholder stands for 1. See sandboxes.c for the script. */
static const struct substitution words[] = {
    {"destination", "other"},
    {"milliseconds", "2000"},
    {"name", "spare"},
    {"newkey", "other"},
    {"node-id", "99"},
    {"protover", "3"},
    {"script", "tell"},
    {"shard", "0"},
    {"timeout", "2"},
    {"cursor", "0"},
    {"sha1", "47b8015d98d5103a8a6981a979514855cac10ebc"},
};

static const char *look_up(const struct substitution *table, size_t n, struct slice from) {
    for (size_t i = 0; i < n; i++) {
        if (slice_equal(from, slice_of(table[i].from))) {
            return table[i].to;
        }
    }
    return NULL;
}

static struct slice value_of(struct slice word, const struct example_values *values) {
    if (word.data[0] < 'a' || word.data[0] > 'z') {
        return word.data[0] == '=' ? slice_make(word.data + 1, word.size - 1) : word;
    }
    if (slice_equal(word, slice_of("key")) || slice_equal(word, slice_of("source"))) {
        return slice_of(values->key);
    }
    const char *value = slice_equal(word, slice_of("project")) ? values->project
                        : slice_equal(word, slice_of("token"))
                            ? values->token
                            : look_up(words, sizeof words / sizeof words[0], word);
    return slice_of(value != NULL ? value : "1");
}

/* Removes the brackets, and with them all optional parts or all but their first alternative. */
static void resolve_options(struct buffer *out, const char *syntax, bool has_options) {
    unsigned depth = 0;
    unsigned skipped_depth = 0;
    for (const char *at = syntax; *at != '\0'; at++) {
        depth += *at == '[';
        if (skipped_depth == 0 && depth > 0 && (!has_options || *at == '|')) {
            skipped_depth = depth;
        }
        if (skipped_depth == 0 && *at != '[' && *at != ']') {
            buffer_put_u8(out, (uint8_t)*at);
        }
        if (*at == ']' && depth-- == skipped_depth) {
            skipped_depth = 0;
        }
    }
}

void example_write(struct buffer *text, const struct verb *verb,
                   const struct example_values *values, bool has_options) {
    const char *own_syntax =
        look_up(syntaxes, sizeof syntaxes / sizeof syntaxes[0], slice_of(verb->name));
    struct buffer syntax = {0};
    resolve_options(&syntax, own_syntax != NULL ? own_syntax : verb->syntax, has_options);
    text->size = 0;
    for (const char *at = verb->name; *at != '\0'; at++) {
        buffer_put_u8(text, *at == '|' ? ' ' : (uint8_t)*at);
    }
    for (struct slice rest = buffer_slice(&syntax); rest.size > 0;) {
        struct slice word = slice_cut(&rest, ' ');
        if (slice_equal(word, slice_of("|"))) {
            (void)slice_cut(&rest, ' ');
        } else if (word.size > 0 && !slice_equal(word, slice_of("..."))) {
            buffer_put_u8(text, ' ');
            buffer_append_slice(text, value_of(word, values));
        }
    }
    buffer_put_u8(text, '\0');
    buffer_free(&syntax);
}
