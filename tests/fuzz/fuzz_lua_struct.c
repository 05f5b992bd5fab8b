/* Lua's `struct` library. The input is a format, a newline and data. Values that were unpacked from
 * a format of fixed size must pack to that size. */
#include <lauxlib.h>
#include <lua.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "node/sandbox/lua/library_struct.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Replaces the values above the library with the function's results for the format and them. */
static bool call(lua_State *lua, const char *name, struct slice format) {
    lua_getfield(lua, 1, name);
    lua_insert(lua, 2);
    lua_pushlstring(lua, (const char *)format.data, format.size);
    lua_insert(lua, 3);
    return lua_pcall(lua, lua_gettop(lua) - 2, LUA_MULTRET, 0) == 0 && lua_checkstack(lua, 2);
}

static void start_with(lua_State *lua, struct slice text) {
    lua_settop(lua, 1);
    lua_pushlstring(lua, (const char *)text.data, text.size);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct slice bytes = slice_make(data, size);
    struct slice format = slice_cut(&bytes, '\n');
    lua_State *lua = luaL_newstate();
    library_push_struct(lua);
    lua_Integer fixed_size = call(lua, "size", format) ? lua_tointeger(lua, -1) : -1;
    start_with(lua, bytes);
    if (call(lua, "unpack", format)) {
        lua_Integer used = lua_tointeger(lua, -1) - 1;
        ASSERT((size_t)used <= bytes.size);
        bool is_packed = call(lua, "pack", format);
        ASSERT(fixed_size < 0 ||
               (is_packed && used == fixed_size && lua_objlen(lua, -1) == (size_t)used));
    }
    start_with(lua, bytes);
    lua_pushinteger(lua, size > 0 ? data[size - 1] - 8 : 0);
    (void)call(lua, "unpack", format);
    start_with(lua, bytes);
    (void)call(lua, "pack", format);
    lua_close(lua);
    return 0;
}
