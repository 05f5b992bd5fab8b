#include "chaos/check/collection_commands.h"

#include "base/number.h"

enum {
    ELEMENTS = 96,
    COMMON_PREFIX = 150, /* Long separators give interior pages few children. */
    REPEATS_MAX = 12
};

/* In a pattern, K and O are the keys, E is an element, S a small number, N a larger one, I an entry
 * ID and T a TTL. The words after an ampersand repeat. */
struct pattern {
    unsigned weight;
    enum op_kind kind;
    const char *text;
};

static const struct pattern generic[] = {{2, OP_DELETE, "DEL K"},
                                         {2, OP_RENAME, "RENAME K O"},
                                         {5, OP_COPY, "COPY K O"},
                                         {3, OP_EXPIRE, "PEXPIRE K T"},
                                         {4, OP_PERSIST, "PERSIST K"},
                                         {2, OP_TTL, "PTTL K"},
                                         {0}};

/* The first pattern of each type reads all elements. */
static const struct pattern typed[COLLECTION_TYPES][12] = {
    {{2, OP_QUERY, "LRANGE K 0 -1"},
     {1, OP_QUERY, "LLEN K"},
     {2, OP_QUERY, "LINDEX K N"},
     {3, OP_UPDATE, "RPUSH K & E"},
     {3, OP_UPDATE, "LPUSH K & E"},
     {1, OP_UPDATE, "LPOP K S"},
     {1, OP_UPDATE, "RPOP K S"},
     {1, OP_UPDATE, "LTRIM K S N"},
     {1, OP_UPDATE, "LREM K 0 E"},
     {1, OP_UPDATE, "LINSERT K BEFORE E E"},
     {2, OP_UPDATE, "RPOPLPUSH K O"}},
    {{1, OP_QUERY, "HGETALL K"},
     {1, OP_QUERY, "HLEN K"},
     {2, OP_QUERY, "HGET K E"},
     {3, OP_UPDATE, "HSET K & E E"},
     {3, OP_UPDATE, "HDEL K & E"}},
    {{1, OP_QUERY, "SMEMBERS K"},
     {1, OP_QUERY, "SCARD K"},
     {1, OP_QUERY, "SISMEMBER K E"},
     {3, OP_UPDATE, "SADD K & E"},
     {2, OP_UPDATE, "SREM K & E"},
     {2, OP_UPDATE, "SMOVE K O E"}},
    {{2, OP_QUERY, "ZRANGE K 0 -1 WITHSCORES"},
     {1, OP_QUERY, "ZCARD K"},
     {2, OP_QUERY, "ZRANK K E"},
     {7, OP_UPDATE, "ZADD K & N E"},
     {2, OP_UPDATE, "ZREM K & E"},
     {2, OP_UPDATE, "ZPOPMIN K S"},
     {1, OP_UPDATE, "ZREMRANGEBYRANK K N N"}},
    {{3, OP_QUERY, "XRANGE K - +"},
     {1, OP_QUERY, "XLEN K"},
     {2, OP_QUERY, "XPENDING K g"},
     {16, OP_UPDATE, "XADD K 1-* E E"},
     {1, OP_UPDATE, "XTRIM K MAXLEN N"},
     {1, OP_UPDATE, "XDEL K & I"},
     {2, OP_UPDATE, "XGROUP CREATE K g 0 MKSTREAM"},
     {3, OP_UPDATE, "XREADGROUP GROUP g c COUNT S STREAMS K >"},
     {2, OP_UPDATE, "XACK K g & I"}}};

static const char *const keys[COLLECTION_KEYS] = {"list0", "list1", "hash2", "hash3",   "set4",
                                                  "set5",  "zset6", "zset7", "stream8", "stream9"};

static void fill_word(struct prng *prng, struct slice word, unsigned key,
                      struct collection_command *command, struct buffer *text) {
    switch (word.size == 1 ? word.data[0] : 0) {
    case 'K':
        buffer_put_text(text, command->key);
        break;
    case 'O':
        command->to = keys[key ^ 1];
        buffer_put_text(text, command->to);
        break;
    case 'E':
        buffer_printf(text, "#%u", (unsigned)prng_below(prng, ELEMENTS));
        break;
    case 'S':
        buffer_put_decimal(text, 1 + prng_below(prng, 6));
        break;
    case 'N':
        buffer_put_decimal(text, prng_below(prng, 60));
        break;
    case 'I':
        buffer_printf(text, "1-%u", (unsigned)prng_below(prng, 40));
        break;
    case 'T':
        command->ttl_ms = 50 + (int64_t)prng_below(prng, 1500);
        buffer_put_decimal(text, (uint64_t)command->ttl_ms);
        break;
    default:
        buffer_append_slice(text, word);
    }
}

static struct collection_command fill(struct prng *prng, const struct pattern *pattern,
                                      unsigned key) {
    struct collection_command command = {.kind = pattern->kind, .key = keys[key]};
    struct buffer text = {0};
    struct slice repeated = slice_of(pattern->text);
    struct slice words = slice_cut(&repeated, '&');
    (void)slice_cut(&repeated, ' ');
    for (uint64_t n = 2 + prng_below(prng, REPEATS_MAX); n > 0; n--, words = repeated) {
        while (words.size > 0) {
            buffer_put_text(&text, text.size > 0 ? " " : "");
            fill_word(prng, slice_cut(&words, ' '), key, &command, &text);
        }
    }
    ASSERT(text.size < sizeof command.text);
    slice_to_text(buffer_slice(&text), command.text, sizeof command.text);
    buffer_free(&text);
    return command;
}

struct collection_command collection_draw(struct prng *prng, unsigned type) {
    const struct pattern *pattern = prng_below(prng, 10) == 0 ? generic : typed[type];
    uint64_t total = 0;
    for (unsigned i = 0; pattern[i].weight > 0; i++) {
        total += pattern[i].weight;
    }
    for (uint64_t dice = prng_below(prng, total); dice >= pattern->weight; pattern++) {
        dice -= pattern->weight;
    }
    return fill(prng, pattern, 2 * type + (prng_below(prng, 4) == 0));
}

struct collection_command collection_read_all(unsigned key) {
    struct prng prng;
    prng_seed(&prng, 0);
    return fill(&prng, typed[key / 2], key);
}

void collection_invoke(struct history *history, const struct collection_command *command,
                       struct op *op) {
    struct texts *texts = &history->texts;
    op->workload = WORKLOAD_COLLECTIONS;
    op->kind = (uint8_t)command->kind;
    op->key = texts_add(texts, slice_of(command->key));
    op->other = command->to != NULL ? texts_add(texts, slice_of(command->to)) : 0;
    op->arg = command->ttl_ms;
    if (collection_is_short(command->kind)) {
        op->in = (struct value){VALUE_TEXT, .text = texts_add(texts, slice_of(command->text))};
    }
}

/* Elements sort like their numbers. One in sixteen is large enough to be stored in a blob file. */
static void put_element(struct buffer *out, unsigned number) {
    size_t padding = number % 16 == 5 ? 4100 + 17 * number : number * 37 % 200;
    buffer_printf(out, "%0*u", COMMON_PREFIX, number);
    buffer_reserve(out, padding);
    for (size_t i = 0; i < padding; i++) {
        out->data[out->size++] = (uint8_t)('a' + (number + i) % 23);
    }
}

void collection_expand(struct buffer *out, const char *text) {
    for (struct slice rest = slice_of(text); rest.size > 0;) {
        uint64_t number;
        buffer_append_slice(out, slice_cut(&rest, '#'));
        if (number_take_digits(&rest, &number)) {
            put_element(out, (unsigned)number);
        }
    }
    buffer_printf(out, "%s", "");
}

void collection_abbreviate(struct buffer *reply, struct slice value) {
    struct buffer element = {0};
    struct slice rest = value;
    uint64_t number = 0;
    buffer_put_text(reply, reply->size > 0 ? " " : "");
    if (value.size < COMMON_PREFIX) {
        buffer_append_slice(reply, value);
        return;
    }
    if (number_take_digits(&rest, &number) && number < ELEMENTS) {
        put_element(&element, (unsigned)number);
    }
    buffer_put_text(reply, slice_equal(buffer_slice(&element), value) ? "#" : "corrupt#");
    buffer_put_decimal(reply, number);
    buffer_free(&element);
}
