#include "tests/sim/workloads/command_examples.h"

#include "tests/generator/syntax.h"

/* These commands need particular arguments, or their syntax omits a part of the grammar. */
static const struct substitution syntaxes[] = {
    {"atomic", "SUM key 1 [GET key]"},
    {"bitfield", "key SET =u8 0 1"},
    {"client|context", "project [TOKEN token DB index SESSION REDIRECT]"},
    {"client|kill", "ID 999999"},
    {"client|setinfo", "LIB-NAME name"},
    {"cluster|archive", "STATE"},
    {"cluster|backup", "BEGIN shard"},
    {"cluster|recover", "PLAN"},
    {"command|getkeys", "GET key"},
    {"config|set", "=maxmemory-policy =noeviction"},
    {"consistency", "[LINEARIZABLE]"},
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
    {0},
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
    {0},
};

static void put_placeholder(const void *data, struct slice name, struct buffer *out) {
    const struct example_values *values = data;
    const struct substitution own[] = {{"key", values->key},
                                       {"source", values->key},
                                       {"project", values->project},
                                       {"token", values->token},
                                       {0}};
    buffer_put_text(out, substitution_find(own, name, substitution_find(words, name, "1")));
}

void example_write(struct buffer *text, const struct verb *verb,
                   const struct example_values *values, bool has_options) {
    const struct expansion expansion = {.option_percent = has_options ? 100 : 0,
                                        .n_repeats = has_options,
                                        .put_placeholder = put_placeholder,
                                        .data = values};
    text->size = 0;
    syntax_expand(text, verb, substitution_find(syntaxes, slice_of(verb->name), verb->syntax),
                  &expansion);
    buffer_put_u8(text, '\0');
}
