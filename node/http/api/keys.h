/* What requests about one key (api_key.c), about many (api_keys.c) and about files share. */
#pragma once

#include "node/http/api/api.h"

enum {
    KEYS_SHOWN_MAX = 1024 * 1024,      /* bytes of a value that JSON holds; others have /value */
    KEYS_OBJECT_MAX = 8 * 1024 * 1024, /* bytes of JSON with values */
};

#define KEYS_TTL(...) API_FIELD("ttl_ms", NUMBER, __VA_ARGS__, .most = UINT64_C(1) << 53)

/* Of an answer. */
#define KEYS_FACTS                                                                                 \
    API_FIELD("size", NUMBER, "size of the value in bytes"), API_FIELD("version", NUMBER, NULL),   \
        API_FIELD("ttl_ms", NUMBER, NULL, .may_be_null = true)

/* --- what is known of a key --- */

struct key_facts {
    int64_t size;
    int64_t left_ms; /* negative: for ever */
    int64_t version; /* 0: there is no such key */
};

/* Without its value. False, with the reply written: not even whether it is there. */
bool key_look_at(struct exchange *exchange, struct slice key, struct key_facts *facts);
/* An object with it, without its end; `value` NULL: left out. */
void key_put(struct buffer *out, struct slice key, const struct slice *value,
             const struct key_facts *facts);

/* --- a change of a key --- */

struct key_change {
    struct slice key;
    struct slice value;
    bool has_ttl;    /* else the key keeps what it has */
    uint64_t ttl_ms; /* 0: for ever */
    bool has_version;
    uint64_t version;
    bool must_exist;
    bool has_tags; /* the condition came as If-Match or If-None-Match */
};

enum { KEY_SET_WORDS = 9 };
/* The words of a SET, and how many; those that are numbers stand in `numbers`. */
unsigned key_set_words(const struct key_change *change, struct slice words[KEY_SET_WORDS],
                       struct api_word numbers[2]);

/* --- many keys --- */

/* Reads keys one after the other, and asks for many at a time: a round trip for each would cost
 * more than all else. */
struct key_reading {
    struct exchange *exchange;
    struct buffer keys; /* key_reading_add() */
    size_t at;          /* of the next one */
    uint64_t value_max; /* larger values are left out */
    unsigned n_answers; /* that have come and are not told */
    struct slice answers;
    bool goes_singly; /* a value has grown, and left no room for others */
    bool has_failed;  /* the reply says why */
};

struct key_read {
    struct slice key;
    bool has_value;
    struct slice value;
    struct key_facts facts; /* of the same moment as the value */
};

/* `size`: bytes that its value has had lately. */
void key_reading_add(struct key_reading *reading, struct slice key, uint64_t size);
/* The next one, valid until the next call. False at the end, or when it has failed. */
bool key_reading_next(struct key_reading *reading, struct key_read *read);
void key_reading_free(struct key_reading *reading);
