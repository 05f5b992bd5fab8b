#include "base/mem.h"
#include "node/sandbox/lua/interpreter_internal.h"
#include "node/sandbox/lua/string_hash.h"
#include "node/scripts/shebang.h"
#include "protocol/resp.h"

enum {
    FUNCTIONS_MAX = 1000,
    ERROR_TEXT = 1024,
    IDLE_MEMORY = 8 << 20, /* see interpreter_trim() */
    GLOBALS = 2            /* size hint for a script's globals table */
};

static const char chunk_name[] = "@user_script";

/* ---- the state ---- */

static void *allocate(void *data, void *old, size_t old_size, size_t size) {
    struct interpreter *interpreter = data;
    bool fits =
        size <= old_size || size - old_size <= interpreter->memory_max - interpreter->memory;
    void *fresh = fits ? block_pool_resize(&interpreter->pool, old, old_size, size) : NULL;
    if (fresh != NULL || size == 0) {
        interpreter->memory += size - old_size;
    } else {
        stage_note_limit(interpreter->stage);
    }
    return fresh;
}

static int set_up(lua_State *lua) {
    string_hash_check_layout(lua);
    library_open(lua);
    lua_newtable(lua);
    lua_setfield(lua, LUA_REGISTRYINDEX, "functions");
    return 0;
}

static void open_state(struct interpreter *interpreter) {
    if (interpreter->lua != NULL) {
        lua_close(interpreter->lua);
        block_pool_reset(&interpreter->pool);
    }
    interpreter->memory = 0;
    interpreter->n_functions = 0;
    interpreter->needs_reset = false;
    interpreter->lua = lua_newstate(allocate, interpreter);
    if (interpreter->lua == NULL || lua_cpcall(interpreter->lua, set_up, NULL) != 0) {
        assert_fatal("cannot start Lua: %s", interpreter->lua != NULL
                                                 ? lua_tostring(interpreter->lua, -1)
                                                 : "out of memory");
    }
}

/* ---- errors ---- */

/* A Lua error handler that formats the message and its location as Redis does. */
static int describe_error(lua_State *lua) {
    const struct interpreter *interpreter = interpreter_of(lua);
    const char *text = "ERR unknown error";
    lua_Debug place = {0};
    if (lua_isstring(lua, 1)) {
        text = lua_pushfstring(lua, "ERR %s", lua_tostring(lua, 1));
    } else if (lua_istable(lua, 1)) {
        lua_pushliteral(lua, "err");
        lua_rawget(lua, 1);
        text = lua_type(lua, -1) == LUA_TSTRING ? lua_tostring(lua, -1) : text;
    } else if (lua_isnil(lua, 1)) {
        text = "ERR nil"; /* error() */
    }
    bool found = false;
    for (int level = 1; !found && lua_getstack(lua, level, &place) != 0; level++) {
        found = lua_getinfo(lua, "Sl", &place) != 0 && strcmp(place.what, "C") != 0;
    }
    lua_pushlstring(lua, (const char *)interpreter->sha.data, interpreter->sha.size);
    const char *sha = lua_tostring(lua, -1);
    if (found) {
        lua_pushfstring(lua, "%s script: %s, on %s:%d.", text, sha, place.source,
                        place.currentline);
    } else {
        lua_pushfstring(lua, "%s script: %s.", text, sha);
    }
    return 1;
}

/* Appends a RESP error. `text` must start with the error code. */
static void write_error(struct buffer *reply, const char *text) {
    buffer_put_u8(reply, '-');
    for (; text != NULL && *text != '\0'; text++) {
        buffer_put_u8(reply, (uint8_t)(*text == '\r' || *text == '\n' ? ' ' : *text));
    }
    buffer_append(reply, "\r\n", 2);
}

/* ---- running ---- */

struct work {
    const struct script_call *call;
    struct buffer *reply;
    bool has_compiled;
};

/* Parses and strips the shebang. Its newline stays, so that line numbers do not change. */
static bool take_shebang(struct slice *text, struct shebang *shebang, struct buffer *reply) {
    struct error error;
    if (shebang_read(*text, shebang, &error) != ERROR_NONE) {
        char line[ERROR_TEXT];
        snprintf(line, sizeof line, "ERR %s", error.message);
        write_error(reply, line);
        return false;
    }
    *text = slice_make(text->data + shebang->size, text->size - shebang->size);
    return true;
}

/* Pushes the script's function, compiling and caching it if necessary. On a compile error, appends
 * it to `reply` and returns false. */
static bool push_function(lua_State *lua, struct slice sha, struct slice text,
                          struct buffer *reply) {
    struct interpreter *interpreter = interpreter_of(lua);
    lua_getfield(lua, LUA_REGISTRYINDEX, "functions");
    lua_pushlstring(lua, (const char *)sha.data, sha.size);
    lua_rawget(lua, -2);
    if (lua_isfunction(lua, -1)) {
        return true;
    }
    lua_pop(lua, 1);
    if (!library_load(lua, text, chunk_name)) {
        write_error(reply, lua_pushfstring(lua, "ERR Error compiling script (new function): %s",
                                           lua_tostring(lua, -1)));
        return false;
    }
    lua_pushlstring(lua, (const char *)sha.data, sha.size);
    lua_pushvalue(lua, -2);
    lua_rawset(lua, -4);
    interpreter->n_functions++;
    return true;
}

static void push_words(lua_State *lua, const char *name, struct slice encoded, uint32_t n) {
    struct reader words = reader_make(encoded);
    lua_pushstring(lua, name);
    lua_createtable(lua, (int)n, 0);
    for (uint32_t i = 0; i < n; i++) {
        struct slice word = reader_bytes(&words);
        lua_pushlstring(lua, (const char *)word.data, word.size);
        lua_rawseti(lua, -2, (int)i + 1);
    }
    lua_rawset(lua, -3);
}

/* Creates fresh globals for the function on top of the stack and for any code that it loads. */
static void set_fresh_globals(lua_State *lua, const struct script_call *call) {
    lua_createtable(lua, 0, GLOBALS);
    push_words(lua, "KEYS", call->keys, call->n_keys);
    push_words(lua, "ARGV", call->args, call->n_args);
    library_install(lua);
    lua_pushvalue(lua, -1);
    lua_replace(lua, LUA_GLOBALSINDEX);
    lua_setfenv(lua, -2);
}

static int run(lua_State *lua) {
    struct work *work = lua_touserdata(lua, 1);
    const struct script_call *call = work->call;
    struct stage *stage = interpreter_of(lua)->stage;
    struct slice text = call->text;
    struct shebang shebang;
    if (!take_shebang(&text, &shebang, work->reply)) {
        return 0;
    }
    if (!push_function(lua, call->sha, text, work->reply)) {
        return 0;
    }
    work->has_compiled = true;
    if ((call->flags & SCRIPT_CALL_LOAD) != 0) {
        resp_write_bulk(work->reply, call->sha);
        return 0;
    }
    if (shebang.size > 0 && !shebang.no_writes && stage_is_read_only(stage)) {
        write_error(work->reply,
                    "ERR Can not execute a script with write flag using *_ro command.");
        return 0;
    }
    if (shebang.no_writes) {
        stage_forbid_writes(stage);
    }
    set_fresh_globals(lua, call);
    lua_pushcfunction(lua, describe_error);
    lua_insert(lua, -2);
    int status = lua_pcall(lua, 0, 1, -2);
    if (status == LUA_ERRMEM || library_is_modified(lua)) {
        interpreter_of(lua)->needs_reset = true;
    }
    if (status == LUA_ERRMEM) {
        write_error(work->reply, "ERR this script needs too much memory");
    } else if (status != 0) {
        write_error(work->reply, lua_tostring(lua, -1));
    } else {
        values_write(lua, work->reply, (call->flags & SCRIPT_CALL_RESP3) != 0 ? 3 : 2);
    }
    return 0;
}

static void begin(struct interpreter *interpreter, struct slice sha) {
    if (interpreter->needs_reset || interpreter->n_functions >= FUNCTIONS_MAX) {
        open_state(interpreter);
    }
    interpreter->sha = sha;
    interpreter->version = 2;
    interpreter->seed = interpreter->seed * 6364136223846793005ULL + 1442695040888963407ULL;
    interpreter->random = interpreter->seed >> 16;
}

/* Runs `function` in protected mode. Lua can run out of memory anywhere, even while the reply is
 * encoded. */
static void run_protected(struct interpreter *interpreter, lua_CFunction function,
                          struct work *work) {
    lua_State *lua = interpreter->lua;
    size_t start = work->reply->size;
    if (lua_cpcall(lua, function, work) != 0) {
        char text[ERROR_TEXT];
        snprintf(text, sizeof text, "ERR %s", lua_tostring(lua, -1));
        work->reply->size = start;
        write_error(work->reply, text);
        interpreter->needs_reset = true;
    }
    lua_settop(lua, 0);
}

bool interpreter_run(struct interpreter *interpreter, const struct script_call *call,
                     struct buffer *reply) {
    struct work work = {.call = call, .reply = reply};
    begin(interpreter, call->sha);
    run_protected(interpreter, run, &work);
    return work.has_compiled;
}

void interpreter_seed(struct interpreter *interpreter, uint64_t seed) {
    interpreter->seed = seed;
}

bool interpreter_trim(struct interpreter *interpreter) {
    bool is_large = interpreter->memory > IDLE_MEMORY || interpreter->pool.used_bytes > IDLE_MEMORY;
    if (is_large) {
        open_state(interpreter);
    }
    return is_large;
}

struct interpreter *interpreter_new(struct stage *stage, size_t memory_max) {
    struct interpreter *interpreter = mem_zalloc(1, sizeof *interpreter);
    interpreter->stage = stage;
    interpreter->memory_max = memory_max;
    block_pool_init(&interpreter->pool);
    open_state(interpreter);
    return interpreter;
}
