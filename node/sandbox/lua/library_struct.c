/* The formats and error messages are those of Redis 7 on x86-64, on every host. */
#include "node/sandbox/lua/library_struct.h"

#include <lauxlib.h>
#include <limits.h>
#include <lua.h>

#include "base/bytes.h"

enum { INTEGER_BYTES_MAX = 32, ALIGNMENT_DEFAULT = 8 };

/* ---- formats ---- */

enum field_kind {
    FIELD_SIGNED,
    FIELD_UNSIGNED,
    FIELD_REAL,
    FIELD_FILLER,
    FIELD_BYTES, /* The size 0 means that the size is variable. */
    FIELD_TERMINATED
};

struct field {
    enum field_kind kind;
    size_t size;
};

struct format {
    lua_State *lua;
    const char *rest;
    bool is_big_endian;
    size_t alignment;
};

static struct format format_begin(lua_State *lua) {
    return (struct format){.lua = lua, .rest = luaL_checkstring(lua, 1), .alignment = 1};
}

static size_t take_size(struct format *format, size_t otherwise) {
    size_t n_digits = strspn(format->rest, "0123456789"), size = 0;
    for (size_t i = 0; i < n_digits; i++) {
        size = size * 10 + (size_t)(*format->rest++ - '0');
        if (size > INT_MAX) {
            luaL_error(format->lua, "integral size overflow");
        }
    }
    return n_digits > 0 ? size : otherwise;
}

static void take_modifiers(struct format *format) {
    while (*format->rest != '\0' && strchr(" <>!", *format->rest) != NULL) {
        char letter = *format->rest++;
        if (letter == '!') {
            format->alignment = take_size(format, ALIGNMENT_DEFAULT);
        } else if (letter != ' ') {
            format->is_big_endian = letter == '>';
        }
        if (__builtin_popcountll(format->alignment) != 1) {
            luaL_error(format->lua, "alignment %d is not a power of 2", (int)format->alignment);
        }
    }
}

/* Returns false at the end of the format. */
static bool next_field(struct format *format, struct field *field) {
    static const struct field fields[UINT8_MAX + 1] = {
        ['b'] = {FIELD_SIGNED, 1},   ['B'] = {FIELD_UNSIGNED, 1},  ['h'] = {FIELD_SIGNED, 2},
        ['H'] = {FIELD_UNSIGNED, 2}, ['i'] = {FIELD_SIGNED, 4},    ['I'] = {FIELD_UNSIGNED, 4},
        ['l'] = {FIELD_SIGNED, 8},   ['L'] = {FIELD_UNSIGNED, 8},  ['T'] = {FIELD_UNSIGNED, 8},
        ['f'] = {FIELD_REAL, 4},     ['d'] = {FIELD_REAL, 8},      ['x'] = {FIELD_FILLER, 1},
        ['c'] = {FIELD_BYTES, 1},    ['s'] = {FIELD_TERMINATED, 1}};
    lua_State *lua = format->lua;
    take_modifiers(format);
    if (*format->rest == '\0') {
        return false;
    }
    char letter = *format->rest++;
    *field = fields[(uint8_t)letter];
    if (field->size == 0) {
        luaL_argerror(lua, 1, lua_pushfstring(lua, "invalid format option '%c'", letter));
    }
    if (strchr("iIc", letter) != NULL) {
        field->size = take_size(format, field->size);
    }
    if (field->kind != FIELD_BYTES && field->size > INTEGER_BYTES_MAX) {
        luaL_error(lua, "integral size %d is larger than limit of %d", (int)field->size,
                   INTEGER_BYTES_MAX);
    }
    return true;
}

/* Redis masks instead of dividing, which matters for integers of sizes such as 3. */
static size_t padding_before(const struct format *format, struct field field, size_t offset) {
    size_t unit = field.size < format->alignment ? field.size : format->alignment;
    size_t mask = unit > 0 && field.kind != FIELD_BYTES ? unit - 1 : 0;
    return (unit - (offset & mask)) & mask;
}

/* Returns the position of a number's byte, where byte 0 is the least significant. */
static size_t position_of(const struct format *format, struct field field, size_t byte) {
    return format->is_big_endian ? field.size - 1 - byte : byte;
}

/* ---- numbers ---- */

union real {
    float single;
    uint32_t single_bits;
    double number;
    uint64_t bits;
};

static uint64_t bits_of(struct field field, lua_Number number) {
    if (field.kind == FIELD_REAL) {
        const union real narrow = {.single = (float)number}, wide = {.number = number};
        return field.size == sizeof(float) ? narrow.single_bits : wide.bits;
    }
    if (number >= 0) {
        return number < 0x1p64 ? (uint64_t)number : 0;
    }
    return (uint64_t)(number >= -0x1p63 ? (int64_t)number : INT64_MIN);
}

static lua_Number number_of(struct field field, uint64_t bits) {
    if (field.kind == FIELD_REAL) {
        const union real narrow = {.single_bits = (uint32_t)bits}, wide = {.bits = bits};
        return field.size == sizeof(float) ? (lua_Number)narrow.single : wide.number;
    }
    if (field.kind == FIELD_UNSIGNED || field.size == 0) {
        return (lua_Number)bits;
    }
    uint64_t sign = field.size < sizeof bits ? UINT64_C(1) << (8 * field.size - 1) : 0;
    return (lua_Number)(int64_t)((bits ^ sign) - sign);
}

/* ---- struct.pack() ---- */

/* Appends an argument, and returns its size. */
static size_t pack_value(const struct format *format, struct field field, int arg,
                         luaL_Buffer *out) {
    if (field.kind == FIELD_BYTES || field.kind == FIELD_TERMINATED) {
        size_t size;
        const char *text = luaL_checklstring(format->lua, arg, &size);
        if (field.kind == FIELD_TERMINATED) {
            size++; /* Lua terminates its strings. */
        } else if (field.size > 0) {
            luaL_argcheck(format->lua, size >= field.size, arg + 1, "string too short");
            size = field.size;
        }
        luaL_addlstring(out, text, size);
        return size;
    }
    uint8_t bytes[INTEGER_BYTES_MAX] = {0};
    uint64_t bits = bits_of(field, luaL_checknumber(format->lua, arg));
    for (size_t i = 0; i < field.size; i++, bits >>= 8) {
        bytes[position_of(format, field, i)] = (uint8_t)bits;
    }
    luaL_addlstring(out, (const char *)bytes, field.size);
    return field.size;
}

static int pack(lua_State *lua) {
    static const char zeros[INTEGER_BYTES_MAX] = {0};
    struct format format = format_begin(lua);
    size_t offset = 0;
    int arg = 1;
    luaL_Buffer out;
    lua_pushnil(lua); /* Otherwise a missing argument would be taken from the buffer's pieces. */
    luaL_buffinit(lua, &out);
    for (struct field field; next_field(&format, &field);) {
        bool has_value = field.kind != FIELD_FILLER;
        size_t n_zeros = has_value ? padding_before(&format, field, offset) : field.size;
        luaL_addlstring(&out, zeros, n_zeros);
        offset += n_zeros + (has_value ? pack_value(&format, field, ++arg, &out) : 0);
    }
    luaL_pushresult(&out);
    return 1;
}

/* ---- struct.unpack() ---- */

enum { UNPACK_ARGS = 3 };

static struct slice take_data(lua_State *lua, struct reader *data, size_t size) {
    struct slice bytes = reader_take(data, size);
    luaL_argcheck(lua, !data->failed, 2, "data string too short");
    return bytes;
}

/* The field `c0` replaces the previous value, which is its size. */
static size_t pop_size(lua_State *lua) {
    if (lua_gettop(lua) == UNPACK_ARGS || !lua_isnumber(lua, -1)) {
        luaL_error(lua, "format 'c0' needs a previous size");
    }
    lua_Number size = lua_tonumber(lua, -1);
    lua_pop(lua, 1);
    return size > -1 && size < INT_MAX ? (size_t)size : INT_MAX;
}

static void unpack_value(const struct format *format, struct field field, struct reader *data) {
    lua_State *lua = format->lua;
    if (field.kind == FIELD_TERMINATED) {
        field.size += strnlen((const char *)data->rest.data, data->rest.size);
        if (field.size > data->rest.size) {
            luaL_error(lua, "unfinished string in data");
        }
    } else if (field.kind == FIELD_BYTES && field.size == 0) {
        field.size = pop_size(lua);
    }
    struct slice bytes = take_data(lua, data, field.size);
    if (field.kind == FIELD_BYTES || field.kind == FIELD_TERMINATED) {
        lua_pushlstring(lua, (const char *)bytes.data,
                        bytes.size - (field.kind == FIELD_TERMINATED));
    } else if (field.kind != FIELD_FILLER) {
        uint64_t bits = 0;
        for (size_t i = bytes.size; i > 0; i--) {
            bits = bits << 8 | bytes.data[position_of(format, field, i - 1)];
        }
        lua_pushnumber(lua, number_of(field, bits));
    }
}

/* Returns the values, and then the position of the next byte. */
static int unpack(lua_State *lua) {
    struct format format = format_begin(lua);
    size_t size;
    const char *bytes = luaL_checklstring(lua, 2, &size);
    ASSERT(bytes != NULL);
    struct reader data = reader_make(slice_make(bytes, size));
    lua_Integer start = luaL_optinteger(lua, 3, 1);
    luaL_argcheck(lua, start != 0, 3, "offset must be 1 or greater");
    (void)take_data(lua, &data, (size_t)start - 1);
    lua_settop(lua, UNPACK_ARGS);
    for (struct field field; next_field(&format, &field);) {
        luaL_checkstack(lua, LUA_MINSTACK, "too many results");
        (void)take_data(lua, &data, padding_before(&format, field, size - data.rest.size));
        unpack_value(&format, field, &data);
    }
    lua_pushinteger(lua, (lua_Integer)(size - data.rest.size + 1));
    return lua_gettop(lua) - UNPACK_ARGS;
}

/* ---- struct.size() ---- */

static int measure(lua_State *lua) {
    struct format format = format_begin(lua);
    size_t size = 0;
    for (struct field field; next_field(&format, &field);) {
        luaL_argcheck(lua, field.kind != FIELD_TERMINATED, 1, "option 's' has no fixed size");
        luaL_argcheck(lua, field.kind != FIELD_BYTES || field.size > 0, 1,
                      "option 'c0' has no fixed size");
        size += padding_before(&format, field, size) + field.size;
    }
    lua_pushinteger(lua, (lua_Integer)size);
    return 1;
}

void library_push_struct(lua_State *lua) {
    static const luaL_Reg functions[] = {
        {"pack", pack}, {"unpack", unpack}, {"size", measure}, {NULL, NULL}};
    lua_newtable(lua);
    luaL_register(lua, NULL, functions);
}
