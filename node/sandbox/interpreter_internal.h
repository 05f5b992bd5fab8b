/* Shared by the files of the interpreter only. */
#pragma once

#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>

#include "node/sandbox/interpreter.h"

struct interpreter {
    lua_State *lua;
    struct stage *stage;
    size_t memory; /* of Lua, in bytes */
    size_t memory_max;
    unsigned n_functions; /* compiled and kept */
    int version;          /* of RESP for what commands answer the script: redis.setresp() */
    uint64_t random;      /* state of math.random() */
    uint64_t seed;        /* what the next script's begins with */
    bool is_spoilt;   /* settings of a library were changed: the next script needs a new state */
    struct slice sha; /* of the running script */
};

static inline struct interpreter *interpreter_of(lua_State *lua) {
    void *interpreter;
    (void)lua_getallocf(lua, &interpreter);
    return interpreter;
}

/* values.c */

/* Pushes what a reply in RESP becomes in Lua. An error becomes a table with the field `err`. */
void values_push(lua_State *lua, struct reader *reply, int version);
/* Pops a value and appends it for a client that speaks `version`. */
void values_write(lua_State *lua, struct buffer *out, int version);
/* Pushes a table with the text as its field. */
void values_push_field(lua_State *lua, const char *field, struct slice text);

/* library.c */

/* Makes what scripts find as globals, once for a state. */
void library_open(lua_State *lua);
/* Gives it to the table on top, a script's globals. */
void library_give(lua_State *lua);
/* Pushes the text as a function; false: why it is none. */
bool library_load(lua_State *lua, struct slice text, const char *name);

/* library_redis.c */

/* Pushes the table `redis`. */
void library_push_redis(lua_State *lua);
/* An error in Redis's form, raised or answered: for `return`. */
int library_error(lua_State *lua, const char *text, bool raises);
