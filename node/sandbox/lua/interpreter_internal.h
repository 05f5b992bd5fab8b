/* Shared by the files of the interpreter only. */
#pragma once

#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>

#include "node/sandbox/lua/block_pool.h"
#include "node/sandbox/lua/interpreter.h"

struct interpreter {
    lua_State *lua;
    struct stage *stage;
    struct block_pool pool;
    size_t memory; /* bytes allocated by Lua */
    size_t memory_max;
    unsigned n_functions; /* compiled scripts in the cache */
    int version;          /* RESP version of redis.call() replies; see redis.setresp() */
    uint64_t random;      /* state of math.random() */
    uint64_t seed;        /* seeds `random` for each script */
    /* The next script needs a new Lua state, for example after a library setting changed. */
    bool needs_reset;
    struct slice sha; /* of the running script */
};

static inline struct interpreter *interpreter_of(lua_State *lua) {
    void *interpreter;
    (void)lua_getallocf(lua, &interpreter);
    return interpreter;
}

/* values.c */

/* Converts a RESP reply to a Lua value and pushes it. An error becomes a table with the field
 * `err`. */
void values_push(lua_State *lua, struct reader *reply, int version);
/* Pops a Lua value and appends it to `out` in the given RESP version. */
void values_write(lua_State *lua, struct buffer *out, int version);
/* Pushes the table {field = text}. */
void values_push_field(lua_State *lua, const char *field, struct slice text);

/* library.c */

/* Creates the global functions and libraries. Call it once per Lua state. */
void library_open(lua_State *lua);
/* Installs the libraries in a script's globals table, which is on top of the stack. */
void library_install(lua_State *lua);
/* Whether a script has stored something in a library, which table.insert() allows. */
bool library_is_modified(lua_State *lua);
/* Compiles `text` and pushes the function. On failure, pushes the error message and returns
 * false. */
bool library_load(lua_State *lua, struct slice text, const char *name);

/* library_msgpack.c */

/* Pushes the table `cmsgpack`. */
void library_push_msgpack(lua_State *lua);

/* library_redis.c */

/* Pushes the table `redis`. */
void library_push_redis(lua_State *lua);
/* Pushes a Redis error table, and raises it if `raises` is set. A lua_CFunction should return the
 * result. */
int library_error(lua_State *lua, const char *text, bool raises);
