/* The effects and replies of the commands in collection_commands.c, on plain arrays. */
#include "base/number.h"
#include "chaos/check/model.h"

enum { ITEMS_MAX = 2048, NUMBERS_MAX = 32 };
enum { DELETED = 1, PENDING = 2 };

/* Except in a list, items are sorted by `order` and then by `member`. */
struct item {
    uint16_t order; /* a score, or the sequence number of a stream entry */
    uint8_t member;
    uint8_t value;
    uint16_t flags; /* A deleted stream entry keeps its item while it is pending. */
};

/* The used part of this struct is interned as the value of a key. */
struct contents {
    uint16_t n;
    uint16_t next_id;
    uint16_t has_group;
    uint16_t next_delivery;
    struct item items[ITEMS_MAX + NUMBERS_MAX];
};

struct call {
    struct contents *key;
    struct contents *to;
    struct slice key_name;
    unsigned n;
    uint16_t numbers[NUMBERS_MAX]; /* the numeric arguments, elements and entry IDs */
    const char *shown;   /* the fields that the reply has for each item; see reply_item() */
    struct buffer reply; /* Each value is preceded by a space. */
};

static void reply_number(struct call *call, int number) {
    buffer_printf(&call->reply, " %d", number);
}

/* The letters stand for the member, value, score and entry ID. */
static void reply_item(struct call *call, struct item item) {
    for (const char *at = call->shown; *at != '\0' && (item.flags & DELETED) == 0; at++) {
        buffer_put_text(&call->reply, *at == 's' ? " " : *at == 'i' ? " 1-" : " #");
        buffer_put_decimal(&call->reply, *at == 'm'   ? item.member
                                         : *at == 'v' ? item.value
                                                      : item.order);
    }
}

/* Replies with the word unless the condition holds. */
static bool require(struct call *call, bool condition, const char *word) {
    if (!condition) {
        buffer_printf(&call->reply, " %s", word);
    }
    return condition;
}

static void insert(struct contents *key, unsigned at, struct item item) {
    memmove(&key->items[at + 1], &key->items[at], (key->n - at) * sizeof item);
    key->items[at] = item;
    key->n++;
}

static struct item take(struct contents *key, unsigned at) {
    struct item item = key->items[at];
    key->n--;
    memmove(&key->items[at], &key->items[at + 1], (key->n - at) * sizeof item);
    return item;
}

static int take_range(struct contents *key, unsigned first, unsigned end) {
    int n = 0;
    for (; first < key->n && first < end; end--, n++) {
        (void)take(key, first);
    }
    return n;
}

static unsigned find(const struct contents *key, unsigned member) {
    unsigned at = 0;
    while (at < key->n && key->items[at].member != member) {
        at++;
    }
    return at;
}

static int take_member(struct contents *key, unsigned member) {
    unsigned at = find(key, member);
    return take_range(key, at, at + 1);
}

/* Returns 1 if the member is new. */
static int put_sorted(struct contents *key, struct item item) {
    int added = 1 - take_member(key, item.member);
    unsigned at = 0;
    while (at < key->n &&
           (key->items[at].order << 8 | key->items[at].member) < (item.order << 8 | item.member)) {
        at++;
    }
    insert(key, at, item);
    return added;
}

static int count_flagged(const struct contents *key, unsigned flag) {
    int n = 0;
    for (unsigned i = 0; i < key->n; i++) {
        n += (key->items[i].flags & flag) != 0;
    }
    return n;
}

static struct item member_at(const struct call *call, unsigned i) {
    return (struct item){.member = (uint8_t)call->numbers[i]};
}

/* ---- all types ---- */

static void read_all(struct call *call) {
    for (unsigned i = 0; i < call->key->n; i++) {
        reply_item(call, call->key->items[i]);
    }
}

static void length(struct call *call) {
    reply_number(call, call->key->n - count_flagged(call->key, DELETED));
}

static void read_at(struct call *call, unsigned at) {
    if (require(call, at < call->key->n, "nil")) {
        reply_item(call, call->key->items[at]);
    }
}

static void pop_first(struct call *call) {
    for (unsigned i = 0; i < call->numbers[0] && call->key->n > 0; i++) {
        reply_item(call, take(call->key, 0));
    }
}

/* ---- lists ---- */

static void lindex(struct call *call) {
    read_at(call, call->numbers[0]);
}

static void lpush(struct call *call) {
    for (unsigned i = 0; i < call->n; i++) {
        insert(call->key, 0, member_at(call, i));
    }
    length(call);
}

static void rpush(struct call *call) {
    for (unsigned i = 0; i < call->n; i++) {
        insert(call->key, call->key->n, member_at(call, i));
    }
    length(call);
}

static void lpop(struct call *call) {
    (void)require(call, call->key->n > 0, "nil");
    pop_first(call);
}

static void rpop(struct call *call) {
    (void)require(call, call->key->n > 0, "nil");
    for (unsigned i = 0; i < call->numbers[0] && call->key->n > 0; i++) {
        reply_item(call, take(call->key, call->key->n - 1U));
    }
}

static void ltrim(struct call *call) {
    (void)take_range(call->key, call->numbers[1] + 1U, call->key->n);
    (void)take_range(call->key, 0, call->numbers[0]);
    buffer_put_text(&call->reply, " OK");
}

static void lrem(struct call *call) {
    int n = 0;
    while (take_member(call->key, call->numbers[1]) > 0) {
        n++;
    }
    reply_number(call, n);
}

static void linsert(struct call *call) {
    unsigned at = find(call->key, call->numbers[0]);
    if (require(call, call->key->n > 0, "0") && require(call, at < call->key->n, "-1")) {
        insert(call->key, at, member_at(call, 1));
        length(call);
    }
}

static void rpoplpush(struct call *call) {
    if (require(call, call->key->n > 0, "nil")) {
        insert(call->to, 0, take(call->key, call->key->n - 1U));
        reply_item(call, call->to->items[0]);
    }
}

/* ---- hashes, sets and sorted sets ---- */

/* Here, `shown` lists the fields that the arguments have for each item. */
static void add_members(struct call *call) {
    unsigned width = (unsigned)strlen(call->shown);
    bool has_score = call->shown[0] == 's';
    int added = 0;
    for (unsigned i = 0; i + width <= call->n; i += width) {
        struct item item = member_at(call, i + has_score);
        item.order = has_score ? call->numbers[i] : 0;
        item.value = call->shown[1] == 'v' ? (uint8_t)call->numbers[i + 1] : 0;
        added += put_sorted(call->key, item);
    }
    reply_number(call, added);
}

static void remove_members(struct call *call) {
    int removed = 0;
    for (unsigned i = 0; i < call->n; i++) {
        removed += take_member(call->key, call->numbers[i]);
    }
    reply_number(call, removed);
}

static void hget(struct call *call) {
    read_at(call, find(call->key, call->numbers[0]));
}

static void sismember(struct call *call) {
    reply_number(call, find(call->key, call->numbers[0]) < call->key->n);
}

static void smove(struct call *call) {
    sismember(call);
    if (take_member(call->key, call->numbers[0]) > 0) {
        (void)put_sorted(call->to, member_at(call, 0));
    }
}

static void zrank(struct call *call) {
    unsigned at = find(call->key, call->numbers[0]);
    if (require(call, at < call->key->n, "nil")) {
        reply_number(call, (int)at);
    }
}

static void zremrangebyrank(struct call *call) {
    reply_number(call, take_range(call->key, call->numbers[0], call->numbers[1] + 1U));
}

/* ---- streams, with one group and one consumer ---- */

static void xadd(struct call *call) {
    struct item item = {call->key->next_id++, (uint8_t)call->numbers[0], (uint8_t)call->numbers[1],
                        0};
    insert(call->key, call->key->n, item);
    reply_item(call, item);
}

/* Sets one flag of the entries that the arguments name, and replies how many have changed. */
static void set_flag(struct call *call, unsigned flag, unsigned wanted) {
    int changed = 0;
    for (unsigned at = 0; at < call->key->n; at++) {
        struct item *item = &call->key->items[at];
        for (unsigned i = 0; i < call->n; i++) {
            if (item->order == call->numbers[i] && (item->flags & flag) != wanted) {
                item->flags ^= (uint16_t)flag;
                changed++;
            }
        }
    }
    reply_number(call, changed);
}

static void xdel(struct call *call) {
    set_flag(call, DELETED, DELETED);
}

static void xack(struct call *call) {
    set_flag(call, PENDING, 0);
}

static void xtrim(struct call *call) {
    int kept = 0, removed = 0;
    for (unsigned at = call->key->n; at-- > 0;) {
        struct item *item = &call->key->items[at];
        if ((item->flags & DELETED) == 0 && ++kept > call->numbers[0]) {
            item->flags |= DELETED;
            removed++;
        }
    }
    reply_number(call, removed);
}

static void xgroup(struct call *call) {
    buffer_put_text(&call->reply, call->key->has_group ? " BUSYGROUP" : " OK");
    call->key->has_group = 1;
}

static void xreadgroup(struct call *call) {
    struct contents *key = call->key;
    unsigned n = 0;
    for (unsigned at = 0; key->has_group && at < key->n && n < call->numbers[0]; at++) {
        struct item *item = &key->items[at];
        if (item->order < key->next_delivery || (item->flags & DELETED) != 0) {
            continue;
        }
        if (n++ == 0) {
            buffer_put_text(&call->reply, " ");
            buffer_append_slice(&call->reply, call->key_name);
        }
        item->flags |= PENDING;
        key->next_delivery = (uint16_t)(item->order + 1);
        reply_item(call, *item);
    }
    (void)require(call, n > 0, key->has_group ? "nil" : "NOGROUP");
}

static void xpending(struct call *call) {
    const struct contents *key = call->key;
    int n = 0, first = 0, last = 0;
    for (unsigned at = 0; at < key->n; at++) {
        if ((key->items[at].flags & PENDING) != 0) {
            last = key->items[at].order;
            first = n++ == 0 ? last : first;
        }
    }
    if (require(call, n > 0, key->has_group ? "0 nil nil nil" : "NOGROUP")) {
        buffer_printf(&call->reply, " %d 1-%d 1-%d c %d", n, first, last, n);
    }
}

/* ---- dispatch ---- */

static const struct {
    const char *name;
    void (*run)(struct call *call);
    const char *shown;
} commands[] = {
    {"LRANGE", read_all, "m"},
    {"LLEN", length, ""},
    {"LINDEX", lindex, "m"},
    {"RPUSH", rpush, ""},
    {"LPUSH", lpush, ""},
    {"LPOP", lpop, "m"},
    {"RPOP", rpop, "m"},
    {"LTRIM", ltrim, ""},
    {"LREM", lrem, ""},
    {"LINSERT", linsert, ""},
    {"RPOPLPUSH", rpoplpush, "m"},
    {"HGETALL", read_all, "mv"},
    {"HLEN", length, ""},
    {"HGET", hget, "v"},
    {"HSET", add_members, "mv"},
    {"HDEL", remove_members, ""},
    {"SMEMBERS", read_all, "m"},
    {"SCARD", length, ""},
    {"SISMEMBER", sismember, ""},
    {"SADD", add_members, "m"},
    {"SREM", remove_members, ""},
    {"SMOVE", smove, ""},
    {"ZRANGE", read_all, "ms"},
    {"ZCARD", length, ""},
    {"ZRANK", zrank, ""},
    {"ZADD", add_members, "sm"},
    {"ZREM", remove_members, ""},
    {"ZPOPMIN", pop_first, "ms"},
    {"ZREMRANGEBYRANK", zremrangebyrank, ""},
    {"XRANGE", read_all, "imv"},
    {"XLEN", length, ""},
    {"XPENDING", xpending, ""},
    {"XADD", xadd, "i"},
    {"XTRIM", xtrim, ""},
    {"XDEL", xdel, ""},
    {"XGROUP", xgroup, ""},
    {"XREADGROUP", xreadgroup, "imv"},
    {"XACK", xack, ""},
};

static bool run(struct call *call, struct slice text) {
    struct slice name = slice_cut(&text, ' ');
    while (text.size > 0 && call->n < NUMBERS_MAX) {
        struct slice word = slice_cut(&text, ' '), prefix;
        uint64_t number;
        (void)(slice_try_cut(&word, '#', &prefix) || slice_try_cut(&word, '-', &prefix));
        if (number_parse_range(word, 0, UINT16_MAX, &number)) {
            call->numbers[call->n++] = (uint16_t)number;
        }
    }
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        if (slice_equal_nocase(name, commands[i].name)) {
            call->shown = commands[i].shown;
            commands[i].run(call);
            return call->key->n <= ITEMS_MAX && call->to->n <= ITEMS_MAX;
        }
    }
    return false;
}

static void load(struct slice value, struct contents *key) {
    memset(key, 0, offsetof(struct contents, items));
    if (value.size > 0) {
        memcpy(key, value.data, value.size);
    }
}

static uint32_t store(struct texts *texts, struct contents *key) {
    for (unsigned at = key->n; at-- > 0;) {
        (void)take_range(key, at, at + (key->items[at].flags == DELETED));
    }
    size_t size = offsetof(struct contents, items) + key->n * sizeof key->items[0];
    bool exists = key->n > 0 || key->next_id > 0 || key->has_group;
    return exists ? texts_add(texts, slice_make(key, size)) : 0;
}

bool model_collection_step(struct texts *texts, const struct op *op, uint32_t *value,
                           uint32_t *other) {
    struct contents key, to;
    struct call call = {.key = &key, .to = &to, .key_name = texts_get(texts, op->key)};
    load(texts_get(texts, *value), &key);
    load(texts_get(texts, *other), &to);
    bool matches = run(&call, texts_get(texts, op->in.text));
    struct slice reply = buffer_slice(&call.reply);
    (void)slice_cut(&reply, ' ');
    matches = matches && (op->outcome == OUTCOME_UNKNOWN ||
                          slice_equal(reply, texts_get(texts, op->out.text)));
    if (matches && op->kind == OP_UPDATE) {
        *value = store(texts, &key);
        *other = store(texts, &to);
    }
    buffer_free(&call.reply);
    return matches;
}

void model_collection_describe(struct slice value, struct buffer *out) {
    struct contents key;
    load(value, &key);
    buffer_printf(out, "[%d:", key.n - count_flagged(&key, DELETED));
    struct call call = {.key = &key, .shown = key.next_id > 0 ? "i" : "m", .reply = *out};
    read_all(&call);
    *out = call.reply;
    buffer_put_text(out, "]");
}
