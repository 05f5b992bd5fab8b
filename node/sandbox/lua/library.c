/* The globals available to scripts: the Redis API and the subset of Lua that Redis allows. Scripts
 * see the globals and libraries only through proxy tables. A proxy reads from a shared
 * backing table that scripts cannot modify, so no change outlives a script. */
#include <math.h>

#include "node/sandbox/lua/interpreter_internal.h"
#include "node/sandbox/lua/library_struct.h"

#include <lua-bitop.h>
#include <lua-cjson.h>

enum { HEX_DIGITS = 8 };

/* ---- replacements for standard Lua functions ---- */

/* Bytecode, which starts with ESC, is rejected because it can break out of the interpreter. The
 * chunk name is kept on the stack because the garbage collector does not see the parser's
 * reference. */
bool library_load(lua_State *lua, struct slice text, const char *name) {
    if (text.size > 0 && text.data[0] == LUA_SIGNATURE[0]) {
        lua_pushliteral(lua, "precompiled code is not allowed");
        return false;
    }
    lua_pushstring(lua, name);
    int status = luaL_loadbuffer(lua, (const char *)text.data, text.size, name);
    lua_remove(lua, -2);
    return status == 0;
}

static int string_dump(lua_State *lua) {
    stage_note_limit(interpreter_of(lua)->stage);
    return luaL_error(lua, "string.dump is not supported, because bytecode cannot be loaded");
}

/* The generator of POSIX's drand48(). */
static lua_Number next_random(struct interpreter *interpreter) {
    interpreter->random = (interpreter->random * 0x5DEECE66DULL + 0xB) & 0xffffffffffffULL;
    return (lua_Number)((interpreter->random >> 17) % INT32_MAX) / (lua_Number)INT32_MAX;
}

static int math_random(lua_State *lua) {
    lua_Number random = next_random(interpreter_of(lua));
    int given = lua_gettop(lua);
    if (given == 0) {
        lua_pushnumber(lua, random);
        return 1;
    }
    if (given > 2) {
        return luaL_error(lua, "wrong number of arguments");
    }
    int low = given == 1 ? 1 : luaL_checkint(lua, 1);
    int high = luaL_checkint(lua, given);
    luaL_argcheck(lua, low <= high, given, "interval is empty");
    lua_pushnumber(lua, floor(random * ((lua_Number)high - low + 1)) + low);
    return 1;
}

static int math_randomseed(lua_State *lua) {
    interpreter_of(lua)->random = ((uint64_t)(uint32_t)luaL_checkint(lua, 1) << 16) | 0x330E;
    return 0;
}

/* As in Redis, pcall() returns the message of a Redis error table as a string. */
static int base_pcall(lua_State *lua) {
    luaL_checkany(lua, 1);
    int status = lua_pcall(lua, lua_gettop(lua) - 1, LUA_MULTRET, 0);
    if (status != 0 && lua_istable(lua, -1)) {
        lua_getfield(lua, -1, "err");
        if (lua_type(lua, -1) == LUA_TSTRING) {
            lua_replace(lua, -2);
        } else {
            lua_pop(lua, 1);
        }
    }
    lua_pushboolean(lua, status == 0);
    lua_insert(lua, 1);
    return lua_gettop(lua);
}

static int refuse_write(lua_State *lua) {
    return luaL_error(lua, "Attempt to modify a readonly table");
}

/* Pushes the backing table of the proxy at `index`. Returns false if the value is not a proxy. */
static bool push_backing_table(lua_State *lua, int index) {
    if (!lua_getmetatable(lua, index)) {
        return false;
    }
    lua_pushliteral(lua, "__newindex");
    lua_rawget(lua, -2);
    bool is_ours = lua_tocfunction(lua, -1) == refuse_write;
    lua_pop(lua, 1);
    if (!is_ours) {
        lua_pop(lua, 1);
        return false;
    }
    lua_pushliteral(lua, "__index");
    lua_rawget(lua, -2);
    lua_remove(lua, -2);
    return true;
}

static int base_rawset(lua_State *lua) {
    luaL_checktype(lua, 1, LUA_TTABLE);
    luaL_checkany(lua, 3);
    lua_settop(lua, 3);
    if (push_backing_table(lua, 1)) {
        return library_error(lua, "Attempt to modify a readonly table", true);
    }
    lua_rawset(lua, 1);
    return 1;
}

static int base_setmetatable(lua_State *lua) {
    luaL_checktype(lua, 1, LUA_TTABLE);
    luaL_argcheck(lua, lua_isnil(lua, 2) || lua_istable(lua, 2), 2, "nil or table expected");
    lua_settop(lua, 2);
    if (push_backing_table(lua, 1)) {
        return library_error(lua, "Attempt to modify a readonly table", true);
    }
    if (luaL_getmetafield(lua, 1, "__metatable")) {
        return luaL_error(lua, "cannot change a protected metatable");
    }
    lua_setmetatable(lua, 1);
    return 1;
}

static int base_rawget(lua_State *lua) {
    luaL_checktype(lua, 1, LUA_TTABLE);
    luaL_checkany(lua, 2);
    lua_settop(lua, 2);
    lua_pushvalue(lua, 2);
    lua_rawget(lua, 1);
    if (lua_isnil(lua, -1) && push_backing_table(lua, 1)) {
        lua_pushvalue(lua, 2);
        lua_rawget(lua, -2);
    }
    return 1;
}

static bool has_own(lua_State *lua, int table, int key) {
    lua_pushvalue(lua, key);
    lua_rawget(lua, table);
    bool has = !lua_isnil(lua, -1);
    lua_pop(lua, 1);
    return has;
}

/* Pushes the pair that comes after the key, if there is one. */
static bool push_next(lua_State *lua, int table, int key) {
    lua_pushvalue(lua, key);
    return lua_next(lua, table) != 0;
}

/* For a proxy, next() visits its own fields and then those of the backing table. */
static int base_next(lua_State *lua) {
    enum { TABLE = 1, KEY = 2, BACKING = 3 };
    luaL_checktype(lua, TABLE, LUA_TTABLE);
    lua_settop(lua, KEY);
    bool has_backing = push_backing_table(lua, TABLE);
    if (!has_backing || lua_isnil(lua, KEY) || has_own(lua, TABLE, KEY)) {
        if (push_next(lua, TABLE, KEY)) {
            return 2;
        }
        lua_pushnil(lua);
        lua_replace(lua, KEY);
    }
    if (has_backing && push_next(lua, BACKING, KEY)) {
        return 2;
    }
    lua_pushnil(lua);
    return 1;
}

static int base_pairs(lua_State *lua) {
    luaL_checktype(lua, 1, LUA_TTABLE);
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_pushvalue(lua, 1);
    lua_pushnil(lua);
    return 3;
}

/* Returns the results of load(): the function on top of the stack, or nil and the error message. */
static int return_load_result(lua_State *lua, bool is_good) {
    if (is_good) {
        return 1;
    }
    lua_pushnil(lua);
    lua_insert(lua, -2);
    return 2;
}

static int base_loadstring(lua_State *lua) {
    size_t size;
    const char *text = luaL_checklstring(lua, 1, &size);
    const char *name = luaL_optstring(lua, 2, text);
    return return_load_result(lua, library_load(lua, slice_make(text, size), name));
}

/* Fails load() with the message on top of the stack, converted to an error table as in Redis. */
static int refuse_reader(lua_State *lua) {
    if (lua_type(lua, -1) == LUA_TSTRING) {
        library_error(lua, lua_tostring(lua, -1), false);
    }
    return return_load_result(lua, false);
}

/* load() concatenates the pieces that a reader function returns, until it returns nil or "". */
static int base_load(lua_State *lua) {
    luaL_checktype(lua, 1, LUA_TFUNCTION);
    lua_settop(lua, 2);
    const char *name = luaL_optstring(lua, 2, "=(load)");
    luaL_Buffer pieces;
    luaL_buffinit(lua, &pieces);
    for (;;) {
        lua_pushvalue(lua, 1);
        if (lua_pcall(lua, 0, 1, 0) != 0) {
            return refuse_reader(lua);
        }
        if (lua_isnil(lua, -1) || (lua_isstring(lua, -1) && lua_objlen(lua, -1) == 0)) {
            lua_pop(lua, 1);
            break;
        }
        if (!lua_isstring(lua, -1)) {
            luaL_where(lua, 1);
            lua_pushliteral(lua, "reader function must return a string");
            lua_concat(lua, 2);
            return refuse_reader(lua);
        }
        luaL_addvalue(&pieces);
    }
    luaL_pushresult(&pieces);
    size_t size;
    const char *text = lua_tolstring(lua, -1, &size);
    return return_load_result(lua, library_load(lua, slice_make(text, size), name));
}

/* Lua's own unpack() counts the results in an int, whose overflow corrupts memory. */
static int base_unpack(lua_State *lua) {
    luaL_checktype(lua, 1, LUA_TTABLE);
    int64_t from = luaL_optint(lua, 2, 1);
    int64_t to = lua_isnoneornil(lua, 3) ? (int64_t)lua_objlen(lua, 1) : luaL_checkint(lua, 3);
    if (from > to) {
        return 0;
    }
    if (to - from >= LUAI_MAXCSTACK || !lua_checkstack(lua, (int)(to - from) + 1)) {
        return luaL_error(lua, "too many results to unpack");
    }
    for (int64_t i = from; i <= to; i++) {
        lua_rawgeti(lua, 1, (int)i);
    }
    return (int)(to - from) + 1;
}

/* Clamps the digit count to eight, because the library mishandles INT_MIN. */
static int bit_tohex(lua_State *lua) {
    if (lua_isnumber(lua, 2)) {
        lua_Number digits = lua_tonumber(lua, 2);
        if (!(digits >= -HEX_DIGITS && digits <= HEX_DIGITS)) {
            lua_pushinteger(lua, digits < 0 ? -HEX_DIGITS : HEX_DIGITS);
            lua_replace(lua, 2);
        }
    }
    int given = lua_gettop(lua);
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, given, 1);
    return 1;
}

static int call_wrapped(lua_State *lua) {
    int given = lua_gettop(lua);
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, given, LUA_MULTRET);
    return lua_gettop(lua);
}

/* Wraps a function that changes library settings, so that the next script gets a new Lua state. */
static int call_and_require_reset(lua_State *lua) {
    interpreter_of(lua)->needs_reset = true;
    return call_wrapped(lua);
}

static int base_collectgarbage(lua_State *lua) {
    const char *option = luaL_optstring(lua, 1, "");
    bool is_setting = strcmp(option, "stop") == 0 || strncmp(option, "set", 3) == 0;
    return is_setting ? call_and_require_reset(lua) : call_wrapped(lua);
}

/* ---- libraries ---- */

static int refuse_read(lua_State *lua) {
    return luaL_error(lua, "Script attempted to access nonexistent global variable '%s'",
                      lua_isstring(lua, 2) ? lua_tostring(lua, 2) : luaL_typename(lua, 2));
}

/* Makes getmetatable() return an object that refuses assignments, instead of the metatable on top
 * of the stack. */
static void hide_metatable(lua_State *lua) {
    (void)lua_newuserdata(lua, 0);
    lua_createtable(lua, 0, 2);
    lua_pushcfunction(lua, refuse_write);
    lua_setfield(lua, -2, "__newindex");
    lua_pushboolean(lua, 0);
    lua_setfield(lua, -2, "__metatable");
    lua_setmetatable(lua, -2);
    lua_setfield(lua, -2, "__metatable");
}

/* Replaces the table on top of the stack with a metatable for read-only proxies of that table. */
static void make_metatable(lua_State *lua) {
    lua_createtable(lua, 0, 3);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, "__index");
    lua_pushcfunction(lua, refuse_write);
    lua_setfield(lua, -2, "__newindex");
    hide_metatable(lua);
}

static void open_library(lua_State *lua, const char *name, lua_CFunction open) {
    lua_pushcfunction(lua, open);
    lua_pushstring(lua, name);
    lua_call(lua, 1, 0);
}

/* Pops a library, and stores its proxy in both tables below it on the stack. */
static void add_library(lua_State *lua, const char *name) {
    make_metatable(lua);
    lua_newtable(lua);
    lua_insert(lua, -2);
    lua_setmetatable(lua, -2);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, -4, name);
    lua_setfield(lua, -2, name);
}

static void replace_function(lua_State *lua, const char *library, const char *name,
                             lua_CFunction function) {
    lua_getglobal(lua, library);
    lua_pushcfunction(lua, function);
    lua_setfield(lua, -2, name);
    lua_pop(lua, 1);
}

static void guard_bit(lua_State *lua) {
    lua_getglobal(lua, "bit");
    lua_getfield(lua, -1, "tohex");
    lua_pushcclosure(lua, bit_tohex, 1);
    lua_setfield(lua, -2, "tohex");
    lua_pop(lua, 1);
}

static void push_cjson(lua_State *lua) {
    static const char *const settings[] = {"decode_invalid_numbers", "decode_max_depth",
                                           "encode_invalid_numbers", "encode_keep_buffer",
                                           "encode_max_depth",       "encode_number_precision",
                                           "encode_sparse_array"};
    lua_pushcfunction(lua, luaopen_cjson);
    lua_call(lua, 0, 1);
    for (size_t i = 0; i < sizeof settings / sizeof settings[0]; i++) {
        lua_getfield(lua, -1, settings[i]);
        lua_pushcclosure(lua, call_and_require_reset, 1);
        lua_setfield(lua, -2, settings[i]);
    }
}

/* Hides the string metatable, which would expose the real string library. */
static void protect_strings(lua_State *lua) {
    lua_pushliteral(lua, "");
    (void)lua_getmetatable(lua, -1);
    hide_metatable(lua);
    lua_pop(lua, 2);
}

static void open_libraries(lua_State *lua) {
    open_library(lua, "", luaopen_base);
    open_library(lua, LUA_TABLIBNAME, luaopen_table);
    open_library(lua, LUA_STRLIBNAME, luaopen_string);
    open_library(lua, LUA_MATHLIBNAME, luaopen_math);
    open_library(lua, "bit", luaopen_bit);
    replace_function(lua, LUA_MATHLIBNAME, "random", math_random);
    replace_function(lua, LUA_MATHLIBNAME, "randomseed", math_randomseed);
    replace_function(lua, LUA_STRLIBNAME, "dump", string_dump);
    protect_strings(lua);
    guard_bit(lua);
}

/* Adds the libraries to the globals on top of the stack, and pushes a table of only the libraries.
 */
static void push_libraries(lua_State *lua) {
    static const char *const names[] = {LUA_TABLIBNAME, LUA_STRLIBNAME, LUA_MATHLIBNAME,
                                        LUA_COLIBNAME, "bit"};
    lua_newtable(lua);
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        lua_getglobal(lua, names[i]);
        add_library(lua, names[i]);
    }
    push_cjson(lua);
    add_library(lua, "cjson");
    library_push_msgpack(lua);
    add_library(lua, "cmsgpack");
    library_push_struct(lua);
    add_library(lua, "struct");
    library_push_redis(lua);
    add_library(lua, "redis");
}

static void push_functions(lua_State *lua) {
    static const char *const functions[] = {
        "assert", "collectgarbage", "error",    "gcinfo", "getmetatable", "ipairs",  "rawequal",
        "select", "tonumber",       "tostring", "type",   "xpcall",       "_VERSION"};
    static const luaL_Reg own[] = {{"pcall", base_pcall},
                                   {"unpack", base_unpack},
                                   {"rawset", base_rawset},
                                   {"rawget", base_rawget},
                                   {"next", base_next},
                                   {"loadstring", base_loadstring},
                                   {"load", base_load},
                                   {"setmetatable", base_setmetatable},
                                   {NULL, NULL}};
    lua_newtable(lua);
    for (size_t i = 0; i < sizeof functions / sizeof functions[0]; i++) {
        lua_getglobal(lua, functions[i]);
        lua_setfield(lua, -2, functions[i]);
    }
    luaL_register(lua, NULL, own);
    lua_getfield(lua, -1, "next");
    lua_pushcclosure(lua, base_pairs, 1);
    lua_setfield(lua, -2, "pairs");
    lua_getfield(lua, -1, "collectgarbage");
    lua_pushcclosure(lua, base_collectgarbage, 1);
    lua_setfield(lua, -2, "collectgarbage");
}

void library_open(lua_State *lua) {
    open_libraries(lua);
    push_functions(lua);
    push_libraries(lua);
    lua_setfield(lua, LUA_REGISTRYINDEX, "libraries");
    /* Reading an undefined global raises an error instead of returning nil. */
    lua_createtable(lua, 0, 1);
    lua_pushcfunction(lua, refuse_read);
    lua_setfield(lua, -2, "__index");
    lua_setmetatable(lua, -2);
    make_metatable(lua);
    lua_setfield(lua, LUA_REGISTRYINDEX, "globals");
}

void library_install(lua_State *lua) {
    lua_getfield(lua, LUA_REGISTRYINDEX, "globals");
    lua_getfield(lua, -1, "__index");
    lua_pushvalue(lua, -3);
    lua_setfield(lua, -2, "_G");
    lua_pop(lua, 1);
    lua_setmetatable(lua, -2);
}

bool library_is_modified(lua_State *lua) {
    int top = lua_gettop(lua);
    bool is_modified = false;
    lua_getfield(lua, LUA_REGISTRYINDEX, "libraries");
    for (lua_pushnil(lua); !is_modified && lua_next(lua, -2) != 0; lua_pop(lua, 1)) {
        lua_pushnil(lua);
        is_modified = lua_next(lua, -2) != 0;
    }
    lua_settop(lua, top);
    return is_modified;
}
