/* Converts between Lua and RESP values; see redis.io/docs/interact/programmability/lua-api. */
#include <stdio.h>
#include <stdlib.h>

#include "base/limits.h"
#include "node/sandbox/lua/interpreter_internal.h"
#include "protocol/resp.h"

enum { NUMBER_TEXT = 32, STACK_STEP = 8 };

void values_push_field(lua_State *lua, const char *field, struct slice text) {
    lua_createtable(lua, 0, 1);
    lua_pushlstring(lua, (const char *)text.data, text.size);
    lua_setfield(lua, -2, field);
}

/* ---- from RESP ---- */

/* Consumes a line and returns it without the CRLF. */
static struct slice take_line(struct reader *reply) {
    const uint8_t *end =
        reply->rest.size > 0 ? memchr(reply->rest.data, '\r', reply->rest.size) : NULL;
    ASSERT(end != NULL);
    struct slice line = reader_take(reply, (size_t)(end - reply->rest.data));
    (void)reader_take(reply, 2);
    ASSERT(line.data != NULL);
    return line;
}

/* The CRLF after the line ends the number. */
static long long number_in(struct slice line) {
    return strtoll((const char *)line.data, NULL, 10);
}

static void push_null(lua_State *lua, int version) {
    if (version == 2) {
        lua_pushboolean(lua, 0);
    } else {
        lua_pushnil(lua);
    }
}

static void push_array(lua_State *lua, struct reader *reply, long long count, int version) {
    luaL_checkstack(lua, STACK_STEP, "reply is nested too deep");
    lua_createtable(lua, (int)count, 0);
    for (long long i = 1; i <= count; i++) {
        values_push(lua, reply, version);
        lua_rawseti(lua, -2, (int)i);
    }
}

/* A map becomes {map = {key = value}}, and a set becomes {set = {member = true}}. */
static void push_pairs(lua_State *lua, struct reader *reply, long long count, bool is_map) {
    luaL_checkstack(lua, STACK_STEP, "reply is nested too deep");
    lua_createtable(lua, 0, 1);
    lua_createtable(lua, 0, (int)count);
    for (long long i = 0; i < count; i++) {
        values_push(lua, reply, 3);
        if (is_map) {
            values_push(lua, reply, 3);
        } else {
            lua_pushboolean(lua, 1);
        }
        lua_rawset(lua, -3);
    }
    lua_setfield(lua, -2, is_map ? "map" : "set");
}

/* Handles only the RESP types that key commands return. */
void values_push(lua_State *lua, struct reader *reply, int version) {
    uint8_t type = reader_u8(reply);
    struct slice line = take_line(reply);
    long long size = type == '$' || type == '*' ? number_in(line) : 0;
    if (type == '+') {
        values_push_field(lua, "ok", line);
    } else if (type == '-') {
        values_push_field(lua, "err", line);
    } else if (type == ':') {
        lua_pushnumber(lua, (lua_Number)number_in(line));
    } else if (type == ',') {
        lua_createtable(lua, 0, 1);
        lua_pushnumber(lua, strtod((const char *)line.data, NULL));
        lua_setfield(lua, -2, "double");
    } else if (type == '%' || type == '~') {
        push_pairs(lua, reply, number_in(line), type == '%');
    } else if (type == '_' || size < 0) {
        push_null(lua, version);
    } else if (type == '$') {
        struct slice bytes = reader_take(reply, (size_t)size);
        (void)reader_take(reply, 2);
        lua_pushlstring(lua, (const char *)bytes.data, bytes.size);
    } else {
        ASSERT(type == '*');
        push_array(lua, reply, size, version);
    }
}

/* ---- to RESP ---- */

static struct slice string_at(lua_State *lua, int index) {
    size_t size;
    const char *text = lua_tolstring(lua, index, &size);
    return slice_make(text, size);
}

/* Appends the rest of a line, replacing line breaks in `text` with spaces. */
static void finish_line(struct buffer *out, struct slice text) {
    size_t start = out->size;
    buffer_append_slice(out, text);
    for (size_t i = start; i < out->size; i++) {
        if (out->data[i] == '\r' || out->data[i] == '\n') {
            out->data[i] = ' ';
        }
    }
    buffer_append(out, "\r\n", 2);
}

static void write_line(struct buffer *out, char type, struct slice text) {
    buffer_put_u8(out, (uint8_t)type);
    finish_line(out, text);
}

static void write_boolean(lua_State *lua, struct buffer *out, bool value, int version) {
    int own = interpreter_of(lua)->version;
    if (own == 3 && version == 3) {
        write_line(out, '#', slice_of(value ? "t" : "f"));
    } else if (own == 3 || value) {
        resp_write_integer(out, value);
    } else {
        resp_write_null(out, version);
    }
}

/* The array ends at the first nil. */
static void write_array(lua_State *lua, struct buffer *out, int version) {
    int count = 0;
    for (bool more = true; more; count += more) {
        lua_rawgeti(lua, -1, count + 1);
        more = !lua_isnil(lua, -1);
        lua_pop(lua, 1);
    }
    resp_write_array(out, (size_t)count);
    for (int i = 1; i <= count; i++) {
        lua_rawgeti(lua, -1, i);
        values_write(lua, out, version);
    }
}

/* Encodes the table on top of the stack as a map, or its keys as a set. */
static void write_pairs(lua_State *lua, struct buffer *out, bool is_map, int version) {
    size_t count = 0;
    for (lua_pushnil(lua); lua_next(lua, -2) != 0; lua_pop(lua, 1)) {
        count++;
    }
    if (is_map) {
        resp_write_map(out, count, version);
    } else {
        resp_write_set(out, count, version);
    }
    for (lua_pushnil(lua); lua_next(lua, -2) != 0; lua_pop(lua, 1)) {
        lua_pushvalue(lua, -2);
        values_write(lua, out, version);
        if (is_map) {
            lua_pushvalue(lua, -1);
            values_write(lua, out, version);
        }
    }
}

static bool has_field(lua_State *lua, const char *name, int type) {
    lua_pushstring(lua, name);
    lua_rawget(lua, -2);
    if (lua_type(lua, -1) == type) {
        return true;
    }
    lua_pop(lua, 1);
    return false;
}

/* Encodes the table on top of the stack as a verbatim string. Returns false unless it has the
 * fields `format` and `string`. */
static bool write_verbatim(lua_State *lua, struct buffer *out, int version) {
    char head[NUMBER_TEXT];
    lua_pushliteral(lua, "format");
    lua_rawget(lua, -2);
    lua_pushliteral(lua, "string");
    lua_rawget(lua, -3);
    if (lua_type(lua, -1) != LUA_TSTRING || lua_type(lua, -2) != LUA_TSTRING) {
        return false;
    }
    struct slice text = string_at(lua, -1);
    if (version == 2) {
        resp_write_bulk(out, text);
        return true;
    }
    snprintf(head, sizeof head, "=%zu\r\n%-3.3s:", text.size + 4, lua_tostring(lua, -2));
    buffer_append_slice(out, slice_of(head));
    buffer_append_slice(out, text);
    buffer_append(out, "\r\n", 2);
    return true;
}

/* Tables with a special field represent the RESP types that Lua lacks. */
static void write_table(lua_State *lua, struct buffer *out, int version) {
    int table = lua_gettop(lua);
    if (has_field(lua, "err", LUA_TSTRING)) {
        write_line(out, '-', string_at(lua, -1));
    } else if (has_field(lua, "ok", LUA_TSTRING)) {
        write_line(out, '+', string_at(lua, -1));
    } else if (has_field(lua, "double", LUA_TNUMBER)) {
        resp_write_double(out, lua_tonumber(lua, -1), version);
    } else if (has_field(lua, "map", LUA_TTABLE)) {
        write_pairs(lua, out, true, version);
    } else if (has_field(lua, "set", LUA_TTABLE)) {
        write_pairs(lua, out, false, version);
    } else if (has_field(lua, "big_number", LUA_TSTRING)) {
        struct slice digits = string_at(lua, -1);
        if (version == 2) {
            buffer_printf(out, "$%zu\r\n", digits.size);
            finish_line(out, digits);
        } else {
            write_line(out, '(', digits);
        }
    } else if (!has_field(lua, "verbatim_string", LUA_TTABLE) ||
               !write_verbatim(lua, out, version)) {
        lua_settop(lua, table);
        write_array(lua, out, version);
    }
}

/* Truncates toward zero. Out-of-range values become INT64_MIN, as in Redis on x86. */
static int64_t integer_of(lua_Number number) {
    const lua_Number end = 9223372036854775808.0;
    return number >= -end && number < end ? (int64_t)number : INT64_MIN;
}

/* Lua's memory limit does not bound the reply, because a table can reference one value many
 * times. */
static void check_reply_size(lua_State *lua, const struct buffer *out) {
    if (out->size > LIMIT_REPLY_SIZE) {
        stage_note_limit(interpreter_of(lua)->stage);
        luaL_error(lua, "this script's reply has more than %d bytes", (int)LIMIT_REPLY_SIZE);
    }
}

void values_write(lua_State *lua, struct buffer *out, int version) {
    int top = lua_gettop(lua);
    if (!lua_checkstack(lua, STACK_STEP)) {
        resp_write_error(out, "ERR", "reached lua stack limit");
        lua_settop(lua, top - 1);
        return;
    }
    switch (lua_type(lua, -1)) {
    case LUA_TSTRING:
        resp_write_bulk(out, string_at(lua, -1));
        break;
    case LUA_TNUMBER:
        resp_write_integer(out, integer_of(lua_tonumber(lua, -1)));
        break;
    case LUA_TBOOLEAN:
        write_boolean(lua, out, lua_toboolean(lua, -1) != 0, version);
        break;
    case LUA_TTABLE:
        write_table(lua, out, version);
        break;
    default:
        resp_write_null(out, version);
    }
    check_reply_size(lua, out);
    lua_settop(lua, top - 1);
}
