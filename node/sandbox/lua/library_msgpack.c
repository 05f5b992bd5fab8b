/* Implements the `cmsgpack` table of the scripting API with msgpack-c. */
#include <float.h>
#include <math.h>
#include <msgpack.h>

#include "node/sandbox/lua/interpreter_internal.h"

enum {
    PACK_DEPTH = 16, /* As in Redis, deeper tables become nil, which also ends cycles. */
    STACK_STEP = 4
};

/* A Lua error skips all cleanup, so this memory is static and is released by the next call. */
static struct buffer packed;
static msgpack_unpacked unpacked;

/* ---- encoding Lua values ---- */

/* Lua's memory limit does not bound the output, because a table can contain a string many times. */
static int append(void *data, const char *bytes, size_t size) {
    if (packed.size + size > interpreter_of(data)->memory_max) {
        buffer_free(&packed);
        stage_note_limit(interpreter_of(data)->stage);
        return luaL_error(data, "not enough memory");
    }
    buffer_append(&packed, bytes, size);
    return 0;
}

static void pack_number(msgpack_packer *packer, lua_Number number) {
    if (number >= (double)INT64_MIN && number < -(double)INT64_MIN && number == floor(number)) {
        msgpack_pack_int64(packer, (int64_t)number);
    } else if (isinf(number) ||
               (fabs(number) <= (double)FLT_MAX && (double)(float)number == number)) {
        msgpack_pack_float(packer, (float)number);
    } else {
        msgpack_pack_double(packer, number);
    }
}

/* Counts the keys of the table on top of the stack, and returns true if they are 1 to *count. */
static bool is_sequence(lua_State *lua, size_t *count) {
    bool has_only_indexes = true;
    lua_Number highest = 0;
    for (lua_pushnil(lua); lua_next(lua, -2) != 0; lua_pop(lua, 1)) {
        lua_Number index = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
        has_only_indexes = has_only_indexes && index >= 1 && index == floor(index);
        highest = index > highest ? index : highest;
        ++*count;
    }
    return has_only_indexes && highest == (lua_Number)*count;
}

static void pack_value(lua_State *lua, msgpack_packer *packer, int depth);

static void pack_table(lua_State *lua, msgpack_packer *packer, int depth) {
    size_t count = 0;
    luaL_checkstack(lua, STACK_STEP, "table is nested too deep");
    if (is_sequence(lua, &count)) {
        msgpack_pack_array(packer, count);
        for (size_t i = 1; i <= count; i++) {
            lua_rawgeti(lua, -1, (int)i);
            pack_value(lua, packer, depth);
        }
        return;
    }
    msgpack_pack_map(packer, count);
    for (lua_pushnil(lua); lua_next(lua, -2) != 0;) {
        lua_pushvalue(lua, -2);
        pack_value(lua, packer, depth);
        pack_value(lua, packer, depth);
    }
}

/* Pops a value and packs it. */
static void pack_value(lua_State *lua, msgpack_packer *packer, int depth) {
    int type = lua_type(lua, -1);
    if (type == LUA_TSTRING) {
        size_t size;
        const char *bytes = lua_tolstring(lua, -1, &size);
        msgpack_pack_str(packer, size);
        msgpack_pack_str_body(packer, bytes, size);
    } else if (type == LUA_TNUMBER) {
        pack_number(packer, lua_tonumber(lua, -1));
    } else if (type == LUA_TBOOLEAN) {
        (lua_toboolean(lua, -1) ? msgpack_pack_true : msgpack_pack_false)(packer);
    } else if (type == LUA_TTABLE && depth < PACK_DEPTH) {
        pack_table(lua, packer, depth + 1);
    } else {
        msgpack_pack_nil(packer);
    }
    lua_pop(lua, 1);
}

static int pack(lua_State *lua) {
    int given = lua_gettop(lua);
    msgpack_packer packer;
    luaL_argcheck(lua, given > 0, 0, "MessagePack pack needs input.");
    msgpack_packer_init(&packer, lua, append);
    packed.size = 0;
    for (int i = 1; i <= given; i++) {
        lua_pushvalue(lua, i);
        pack_value(lua, &packer, 0);
    }
    lua_pushlstring(lua, (const char *)packed.data, packed.size);
    buffer_free(&packed);
    return 1;
}

/* ---- unpacking ---- */

static const char bad_format[] = "Bad data format in input.";

/* msgpack-c limits the depth to 32. */
static void push_object(lua_State *lua, const msgpack_object *object) {
    const msgpack_object_union *value = &object->via;
    luaL_checkstack(lua, STACK_STEP, "too many values to unpack");
    switch (object->type) {
    case MSGPACK_OBJECT_NIL:
        lua_pushnil(lua);
        break;
    case MSGPACK_OBJECT_BOOLEAN:
        lua_pushboolean(lua, value->boolean);
        break;
    case MSGPACK_OBJECT_POSITIVE_INTEGER:
        lua_pushnumber(lua, (lua_Number)value->u64);
        break;
    case MSGPACK_OBJECT_NEGATIVE_INTEGER:
        lua_pushnumber(lua, (lua_Number)value->i64);
        break;
    case MSGPACK_OBJECT_FLOAT32:
    case MSGPACK_OBJECT_FLOAT64:
        lua_pushnumber(lua, value->f64);
        break;
    case MSGPACK_OBJECT_STR:
        lua_pushlstring(lua, value->str.ptr, value->str.size);
        break;
    case MSGPACK_OBJECT_ARRAY:
        lua_createtable(lua, (int)value->array.size, 0);
        for (uint32_t i = 0; i < value->array.size; i++) {
            push_object(lua, &value->array.ptr[i]);
            lua_rawseti(lua, -2, (int)i + 1);
        }
        break;
    case MSGPACK_OBJECT_MAP:
        lua_createtable(lua, 0, (int)value->map.size);
        for (uint32_t i = 0; i < value->map.size; i++) {
            push_object(lua, &value->map.ptr[i].key);
            push_object(lua, &value->map.ptr[i].val);
            lua_rawset(lua, -3);
        }
        break;
    default: /* Redis knows neither binary strings nor extensions. */
        luaL_error(lua, bad_format);
    }
}

/* Pushes up to `limit` values of the first argument, and advances *offset. Returns their number. */
static int push_values(lua_State *lua, lua_Integer limit, size_t *offset) {
    size_t size;
    const char *bytes = luaL_checklstring(lua, 1, &size);
    int n = 0;
    for (; n < limit && *offset < size; n++) {
        msgpack_unpack_return status = msgpack_unpack_next(&unpacked, bytes, size, offset);
        if (status == MSGPACK_UNPACK_NOMEM_ERROR) { /* This includes the limit on the depth. */
            stage_note_limit(interpreter_of(lua)->stage);
        }
        if (status != MSGPACK_UNPACK_SUCCESS) {
            luaL_error(lua,
                       status == MSGPACK_UNPACK_CONTINUE ? "Missing bytes in input." : bad_format);
        }
        push_object(lua, &unpacked.data);
    }
    msgpack_unpacked_destroy(&unpacked);
    return n;
}

static int unpack(lua_State *lua) {
    size_t offset = 0;
    return push_values(lua, INT_MAX, &offset);
}

/* Returns the offset of the next value, or -1 at the end, and then the values. */
static int unpack_from(lua_State *lua, lua_Integer limit, lua_Integer from) {
    size_t size;
    size_t offset = (size_t)from;
    (void)luaL_checklstring(lua, 1, &size);
    if (from < 0 || limit < 0) {
        return luaL_error(lua, "Invalid request to unpack with offset of %d and limit of %d.",
                          (int)from, (int)limit);
    }
    if (offset > size) {
        return luaL_error(lua, "Start offset %d greater than input length %d.", (int)from,
                          (int)size);
    }
    if (limit == 0 && from == 0) {
        return unpack(lua);
    }
    int n = push_values(lua, limit, &offset);
    lua_pushinteger(lua, offset < size ? (lua_Integer)offset : -1);
    lua_insert(lua, -n - 1);
    return n + 1;
}

static int unpack_one(lua_State *lua) {
    return unpack_from(lua, 1, luaL_optinteger(lua, 2, 0));
}

static int unpack_limit(lua_State *lua) {
    return unpack_from(lua, luaL_checkinteger(lua, 2), luaL_optinteger(lua, 3, 0));
}

void library_push_msgpack(lua_State *lua) {
    static const luaL_Reg functions[] = {{"pack", pack},
                                         {"unpack", unpack},
                                         {"unpack_one", unpack_one},
                                         {"unpack_limit", unpack_limit},
                                         {NULL, NULL}};
    lua_newtable(lua);
    luaL_register(lua, NULL, functions);
}
