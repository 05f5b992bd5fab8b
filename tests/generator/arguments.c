#include "tests/generator/arguments.h"

#include "tests/generator/syntax.h"

#define EXPIRY "EX seconds | PX milliseconds | PXAT unix-milliseconds"

/* The table's syntax lines omit a part of the grammar of these commands. */
static const struct substitution syntaxes[] = {
    {"atomic",
     "[CHECK key version | EQUAL key value | GET key | SET key value [" EXPIRY " | KEEPTTL] | "
     "SUM key increment | DEL key | EXPIRE key PX milliseconds | PERSIST key | QADD queue payload "
     "| "
     "QACK queue id receipt | QFAIL queue id receipt | QEXTEND queue id receipt milliseconds] ..."},
    {"config|set", "=maxmemory-policy policy | =notify-keyspace-events events | =redeliver flag"},
    {"eval", "script 0"},
    {"eval_ro", "script 0"},
    {"evalsha", "sha1 0"},
    {"evalsha_ro", "sha1 0"},
    {"project|set-limits", "name STATE state [RATE 0 | DEFAULT] [WORK 1000000] [REDELIVER flag]"},
    {"qrestore",
     "key id payload state unix-milliseconds bit 3 milliseconds unix-milliseconds error"},
    {"xrestore", "key [4 ENTRY id field value | 4 FIELDS id field value |"
                 " 4 STREAM id count id | 4 GROUP group id count | "
                 "4 CONSUMER group consumer time | 6 PENDING group id consumer time count] ..."},
    {0}};

/* The alternatives for a placeholder, which may be qualified with a command or a group. The last
 * qualified row wins. In them, # is a digit from 1 to 3, % is a number below 1,024, and @ is a text
 * of up to 8 KiB. */
static const struct substitution words[] = {
    {"bit", "0 1"},
    {"bitmap type", "u8 i5 u13 i64"},
    {"bitmap value", "%"},
    {"bqtake milliseconds", "#"},
    {"bytes", "# % #000 #0000 #00000 1000000 1000000"},
    {"channel", "c#"},
    {"config|get pattern", "* maxmemory* notify*"},
    {"consumer", "c#"},
    {"count", "# # # # % 0 -#"},
    {"cursor", "0 0 0 0 %"},
    {"date", "2023-11-1# 2023-11-2#"},
    {"element", "# % m% @"},
    {"end", "-1 -# %"},
    {"events", "KEA Kg$ Ex"},
    {"field", "# % m%"},
    {"flag", "yes no"},
    {"generic end", "s z"},
    {"generic index", "0 0 #"},
    {"generic start", "a l s"},
    {"group", "g g g g g g g g#"},
    {"id", "#"},
    {"increment", "# % -% % 0.# 9223372036854775807"},
    {"index", "0 # -# %"},
    {"max", "+inf % (% + [m% (m%"},
    {"member", "# # % m% m% @"},
    {"milliseconds", "% %0 %000"},
    {"min", "-inf % (% - [% (m%"},
    {"min-idle-time", "0 %"},
    {"offset", "0 % % %#"},
    {"pattern", "* * *# s* [a-m]*"},
    {"payload", "% @"},
    {"pivot", "#"},
    {"policy", "noeviction noeviction allkeys-lru allkeys-lfu allkeys-random "
               "volatile-lru volatile-lfu volatile-random volatile-ttl"},
    {"prefix", "s s h string: l"},
    {"qtake milliseconds", "%00"},
    {"qextend milliseconds", "%00"},
    {"queue state", "due delayed active dead"},
    {"rank", "# -#"},
    {"score", "# % -% %.# inf"},
    {"script", "call"},
    {"section", "keyspace memory stats"},
    {"select index", "0 0 0 0 0 #"},
    {"server id", "1 1 1 1 1 1 1 #"},
    {"sha1", "bc8d8647b02deea0ab3e715c220d041ee78cc19d"},
    {"shard", "0"},
    {"start", "0 0 # -# %"},
    {"state", "active active active active active active readonly suspended"},
    {"stop", "-1 -# %"},
    {"stream end", "+ + %"},
    {"stream id", "0 # # % %-#"},
    {"stream start", "- 0 %"},
    {"text", ": # m"},
    {"timeout", "0.00#"},
    {"type", "string list hash zset"},
    {"value", "# % @ @"},
    {"version", "0 0 %"},
    {"xgroup|create id", "0"},
    {"xread id", "0 % $"},
    {"xread milliseconds", "#"},
    {"xreadgroup id", "> > > 0"},
    {"xreadgroup milliseconds", "#"},
    {"xrestore id", "#"},
    {"xsetid id", "% 1800000000000"},
    {0}};

struct draft {
    struct arguments *arguments;
    const struct verb *verb;
    unsigned n_repeats;
};

/* Small numbers are as likely as large ones. */
static uint64_t draw_magnitude(struct prng *prng, unsigned bits) {
    return 1 + prng_below(prng, (UINT64_C(2) << prng_below(prng, bits)) - 1);
}

static void put_text(struct prng *prng, uint64_t size, struct buffer *out) {
    buffer_reserve(out, size);
    memset(out->data + out->size, 'a' + (int)prng_below(prng, 26), size);
    out->size += size;
}

static void put_alternative(const struct draft *draft, const char *alternatives,
                            struct buffer *out) {
    struct prng *prng = &draft->arguments->prng;
    struct slice rest = slice_of(alternatives), chosen = {0};
    for (unsigned n = 1; rest.size > 0; n++) {
        struct slice next = slice_cut(&rest, ' ');
        chosen = prng_below(prng, n) == 0 ? next : chosen;
    }
    for (size_t i = 0; i < chosen.size; i++) {
        if (chosen.data[i] == '#') {
            buffer_put_decimal(out, 1 + prng_below(prng, 3));
        } else if (chosen.data[i] == '%') {
            buffer_put_decimal(out, draw_magnitude(prng, 10));
        } else if (chosen.data[i] == '@') {
            put_text(prng, draw_magnitude(prng, draft->n_repeats > 8 ? 11 : 13), out);
        } else {
            buffer_put_u8(out, chosen.data[i]);
        }
    }
}

void arguments_put_key(struct prng *prng, const char *group, struct buffer *out) {
    static const char *const types[] = {"string", "bitmap",     "hyperloglog", "list", "hash",
                                        "set",    "sorted-set", "stream",      "queue"};
    enum { TYPES = sizeof types / sizeof types[0] };
    const char *type = types[prng_below(prng, TYPES)];
    for (unsigned i = 0; i < TYPES; i++) {
        type = strcmp(types[i], group) == 0 && prng_below(prng, 64) != 0 ? group : type;
    }
    buffer_printf(out, "%s:%u", type, (unsigned)draw_magnitude(prng, 2));
}

static const char *find_alternatives(const struct verb *verb, struct slice name) {
    const char *const qualifiers[] = {verb->group, verb->name};
    const char *found = substitution_find(words, name, "%");
    for (const struct substitution *row = words; row->from != NULL; row++) {
        for (unsigned i = 0; i < 2; i++) {
            struct slice rest =
                row->from[0] == qualifiers[i][0] ? slice_of(row->from) : (struct slice){0};
            if (rest.size > 0 && slice_equal_nocase(slice_cut(&rest, ' '), qualifiers[i]) &&
                slice_equal(rest, name)) {
                found = row->to;
            }
        }
    }
    return found;
}

static bool is_named(struct slice name, const char *text) {
    return slice_equal(name, slice_of(text));
}

static void put_placeholder(const void *data, struct slice name, struct buffer *out) {
    const struct draft *draft = data;
    struct arguments *arguments = draft->arguments;
    struct prng *prng = &arguments->prng;
    if (is_named(name, "key") || is_named(name, "source") || is_named(name, "destination") ||
        is_named(name, "newkey")) {
        arguments_put_key(
            prng, draft->verb->operation == COMMAND_ATOMIC ? "string" : draft->verb->group, out);
    } else if (is_named(name, "queue")) {
        arguments_put_key(prng, "queue", out);
    } else if (is_named(name, "numkeys")) {
        buffer_put_decimal(out, 1 + draft->n_repeats);
    } else if (is_named(name, "weight")) {
        for (unsigned i = 0; i <= draft->n_repeats; i++) {
            buffer_printf(out, "%s%d", i > 0 ? " " : "", (int)prng_below(prng, 4) - 1);
        }
    } else if (is_named(name, "name")) {
        buffer_put_text(out, arguments->project);
    } else if (is_named(name, "receipt")) {
        buffer_put_text(out, arguments->lease_token);
    } else if (slice_has_prefix(name, "unix-")) {
        uint64_t at_ms = arguments->now_ms + draw_magnitude(prng, 18) - 4;
        buffer_put_decimal(out, is_named(name, "unix-seconds") ? at_ms / 1000 : at_ms);
    } else {
        put_alternative(draft, find_alternatives(draft->verb, name), out);
    }
}

void arguments_put_command(struct arguments *arguments, const struct verb *verb,
                           struct buffer *out) {
    struct prng *prng = &arguments->prng;
    /* Long lists of members give a collection pages, and many keys need a savepoint. */
    unsigned most = verb->keys.last == 1 && (verb->flags & VERB_WRITE) != 0 ? 120 : 12;
    const struct draft draft = {arguments, verb,
                                (unsigned)prng_below(prng, prng_below(prng, 4) == 0 ? most : 3)};
    const struct expansion expansion = {prng, prng_below(prng, 2) == 0 ? 20 : 60, draft.n_repeats,
                                        put_placeholder, &draft};
    syntax_expand(out, verb, substitution_find(syntaxes, slice_of(verb->name), verb->syntax),
                  &expansion);
}

static void put_bulk_placeholder(const void *data, struct slice name, struct buffer *out) {
    const struct draft *draft = data;
    struct prng *prng = &draft->arguments->prng;
    if (is_named(name, "key") || is_named(name, "score")) {
        put_placeholder(data, name, out);
    } else {
        buffer_put_decimal(out, prng_below(prng, 100000));
        put_text(prng, draw_magnitude(prng, 8), out);
    }
}

void arguments_put_bulk_load(struct arguments *arguments, const struct verb *verb,
                             struct buffer *out) {
    struct prng *prng = &arguments->prng;
    unsigned most = prng_below(prng, 6) == 0 ? arguments->bulk_max : BULK_ORDINARY;
    const struct draft draft = {arguments, verb, (unsigned)prng_below(prng, most)};
    syntax_expand(out, verb, verb->syntax,
                  &(struct expansion){prng, 0, draft.n_repeats, put_bulk_placeholder, &draft});
}
