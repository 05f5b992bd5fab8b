#include "node/sandbox/lua/string_hash.h"

#include <assert.h>
#include <lua.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/crc32c.h"

static_assert(LUA_VERSION_NUM == 501, "the structs below are those of Lua 5.1");

enum { FULLY_HASHED_BYTES = 31, WHITE_COLORS = 3, PHASE_SWEEP_STRINGS = 2 };

struct interned_string {
    struct interned_string *next;
    uint8_t type, color, keyword;
    unsigned hash;
    size_t size;
    char bytes[];
};

/* These are only the first fields of Lua's global state and of a coroutine's. */
struct shared_state {
    struct interned_string **buckets;
    uint32_t n_strings;
    unsigned n_buckets; /* a power of two */
    lua_Alloc allocate;
    void *allocate_data;
    uint8_t live_white;
    uint8_t collector_phase;
    unsigned next_swept_bucket;
};

struct coroutine_state {
    void *skipped[4];
    struct shared_state *shared;
};

struct interned_string *intern_sampled(lua_State *lua, const char *bytes,
                                       size_t size) __asm__("__real_luaS_newlstr");
struct interned_string *intern(lua_State *lua, const char *bytes,
                               size_t size) __asm__("__wrap_luaS_newlstr");

static struct shared_state *shared_state_of(lua_State *lua) {
    return ((struct coroutine_state *)(void *)lua)->shared;
}

static struct interned_string **bucket_of(const struct shared_state *shared, unsigned hash) {
    return &shared->buckets[hash & (shared->n_buckets - 1)];
}

static void rehash(const struct shared_state *shared, struct interned_string *string,
                   unsigned hash) {
    struct interned_string **link = bucket_of(shared, string->hash);
    while (*link != string) {
        link = &(*link)->next;
    }
    *link = string->next;
    string->hash = hash;
    string->next = *bucket_of(shared, hash);
    *bucket_of(shared, hash) = string;
}

/* The collector would wait for memory at every string of a large table. Reading the chains of its
 * next step side by side overlaps those waits. */
static void prefetch_for_sweep(const struct shared_state *shared) {
    enum { LARGE_TABLE = 1 << 15, STEP_BUCKETS = 256 };
    static unsigned first;
    if (shared->n_buckets < LARGE_TABLE || first == shared->next_swept_bucket) {
        return;
    }
    first = shared->next_swept_bucket;
    const volatile struct interned_string *strings[STEP_BUCKETS];
    unsigned n = 0;
    for (unsigned i = 0; i < STEP_BUCKETS; i++) {
        strings[n] = *bucket_of(shared, first + i);
        n += strings[n] != NULL;
    }
    while (n > 0) {
        for (unsigned i = 0; i < n; i++) {
            strings[i] = strings[i]->next;
        }
        unsigned n_chains = n;
        n = 0;
        for (unsigned i = 0; i < n_chains; i++) {
            strings[n] = strings[i];
            n += strings[n] != NULL;
        }
    }
}

struct interned_string *intern(lua_State *lua, const char *bytes, size_t size) {
    const struct shared_state *shared = shared_state_of(lua);
    if (shared->collector_phase == PHASE_SWEEP_STRINGS) {
        prefetch_for_sweep(shared);
    }
    if (size <= FULLY_HASHED_BYTES) {
        return intern_sampled(lua, bytes, size);
    }
    unsigned hash = crc32c(0, bytes, size);
    struct interned_string *string = *bucket_of(shared, hash);
    while (string != NULL && (string->hash != hash || string->size != size ||
                              memcmp(string->bytes, bytes, size) != 0)) {
        string = string->next;
    }
    if (string == NULL) {
        string = intern_sampled(lua, bytes, size);
        rehash(shared, string, hash);
    } else if ((string->color & ~shared->live_white & WHITE_COLORS) != 0) {
        string->color ^= WHITE_COLORS; /* The collector was about to free it. */
    }
    return string;
}

void string_hash_check_layout(lua_State *lua) {
    static const char text[] = "a string that is too long for Lua to hash completely";
    const struct shared_state *shared = shared_state_of(lua);
    void *data;
    lua_Alloc allocate = lua_getallocf(lua, &data);
    ASSERT(shared->allocate == allocate && shared->allocate_data == data);
    lua_pushstring(lua, text);
    const struct interned_string *string = intern(lua, text, sizeof text - 1);
    ASSERT(string->type == LUA_TSTRING && string->bytes == lua_tostring(lua, -1));
    lua_pop(lua, 1);
}
