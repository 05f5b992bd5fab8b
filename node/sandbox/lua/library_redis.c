/* Implements the `redis` table of the scripting API. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "node/sandbox/lua/interpreter_internal.h"

enum { NUMBER_TEXT = 32, FEW_ARGS = 32 };

/* ---- redis.call() and redis.pcall() ---- */

int library_error(lua_State *lua, const char *text, bool raises) {
    char line[256];
    snprintf(line, sizeof line, "ERR %s", text);
    values_push_field(lua, "err", slice_of(line));
    return raises ? lua_error(lua) : 1;
}

/* Most numbers are counts and timestamps, for which printf() would dominate the cost of a call. */
static void push_number_text(lua_State *lua, lua_Number number) {
    char text[NUMBER_TEXT];
    if (fabs(number) >= 1 && fabs(number) < 1e17 && number == (lua_Number)(int64_t)number) {
        size_t at = sizeof text;
        for (int64_t rest = (int64_t)fabs(number); rest > 0; rest /= 10) {
            text[--at] = (char)('0' + rest % 10);
        }
        if (number < 0) {
            text[--at] = '-';
        }
        lua_pushlstring(lua, text + at, sizeof text - at);
    } else {
        snprintf(text, sizeof text, "%.17g", number);
        lua_pushstring(lua, text);
    }
}

static int calling_line(lua_State *lua) {
    lua_Debug place;
    return lua_getstack(lua, 1, &place) != 0 && lua_getinfo(lua, "l", &place) != 0
               ? place.currentline
               : 0;
}

/* Converts the arguments to strings in place, so that the Lua stack keeps the slices alive. */
static bool take_args(lua_State *lua, struct slice *argv, int argc) {
    for (int i = 0; i < argc; i++) {
        if (lua_type(lua, i + 1) == LUA_TNUMBER) {
            push_number_text(lua, lua_tonumber(lua, i + 1));
            lua_replace(lua, i + 1);
        }
        if (lua_type(lua, i + 1) != LUA_TSTRING) {
            return false;
        }
        size_t size;
        const char *bytes = lua_tolstring(lua, i + 1, &size);
        argv[i] = slice_make(bytes, size);
    }
    return true;
}

static int call(lua_State *lua, bool raises) {
    struct interpreter *interpreter = interpreter_of(lua);
    int argc = lua_gettop(lua);
    if (argc == 0) {
        return library_error(lua, "Please specify at least one argument for this redis lib call",
                             raises);
    }
    /* Use garbage-collected memory, so that a Lua error cannot leak it. */
    struct slice few[FEW_ARGS];
    struct slice *argv =
        argc <= FEW_ARGS ? few : lua_newuserdata(lua, (size_t)argc * sizeof argv[0]);
    if (!take_args(lua, argv, argc)) {
        return library_error(lua, "Lua redis lib command arguments must be strings or integers",
                             raises);
    }
    struct reader reply = reader_make(stage_call(interpreter->stage, argv, (unsigned)argc,
                                                 interpreter->version, calling_line(lua)));
    bool failed = reply.rest.data[0] == '-';
    values_push(lua, &reply, interpreter->version);
    return failed && raises ? lua_error(lua) : 1;
}

static int redis_call(lua_State *lua) {
    return call(lua, true);
}

static int redis_pcall(lua_State *lua) {
    return call(lua, false);
}

/* ---- the rest of `redis` ---- */

static int push_reply(lua_State *lua, const char *field) {
    if (lua_gettop(lua) != 1 || lua_type(lua, 1) != LUA_TSTRING) {
        return library_error(lua, "wrong number or type of arguments", false);
    }
    size_t size;
    const char *text = lua_tolstring(lua, 1, &size);
    values_push_field(lua, field, slice_make(text, size));
    return 1;
}

static int redis_status_reply(lua_State *lua) {
    return push_reply(lua, "ok");
}

/* Strips a leading '-'. Otherwise adds the code ERR to a message that is a single word. */
static int redis_error_reply(lua_State *lua) {
    if (lua_gettop(lua) == 1 && lua_type(lua, 1) == LUA_TSTRING) {
        const char *text = lua_tostring(lua, 1);
        if (text[0] == '-') {
            lua_pushstring(lua, text + 1);
            lua_replace(lua, 1);
        } else if (strchr(text, ' ') == NULL) {
            lua_pushfstring(lua, "ERR %s", text);
            lua_replace(lua, 1);
        }
    }
    return push_reply(lua, "err");
}

static int redis_sha1hex(lua_State *lua) {
    if (lua_gettop(lua) != 1) {
        return library_error(lua, "wrong number of arguments", true);
    }
    char sha[SCRIPT_SHA_SIZE];
    size_t size;
    const char *bytes = lua_tolstring(lua, 1, &size);
    script_hash(bytes != NULL ? slice_make(bytes, size) : (struct slice){0}, sha);
    lua_pushlstring(lua, sha, sizeof sha);
    return 1;
}

/* Only validates its arguments, because scripts must not write to the log of a shared server. */
static int redis_log(lua_State *lua) {
    if (lua_gettop(lua) < 2) {
        return library_error(lua, "redis.log() requires two arguments or more.", true);
    }
    if (lua_type(lua, 1) != LUA_TNUMBER) {
        return library_error(lua, "First argument must be a number (log level).", true);
    }
    lua_Number level = lua_tonumber(lua, 1);
    return level < 0 || level > 3 ? library_error(lua, "Invalid debug level.", true) : 0;
}

/* Checks only the command name. A client that may run a script may use every command that the
 * script is allowed. */
static int redis_acl_check_cmd(lua_State *lua) {
    struct slice argv[2];
    int argc = lua_gettop(lua) < 2 ? lua_gettop(lua) : 2; /* the command and subcommand */
    bool known;
    if (argc == 0) {
        return library_error(lua, "Please specify at least one argument for this redis lib call",
                             true);
    }
    if (!take_args(lua, argv, argc)) {
        return library_error(lua, "Lua redis lib command arguments must be strings or integers",
                             true);
    }
    bool allowed = stage_allows(interpreter_of(lua)->stage, argv, (unsigned)argc, &known);
    if (!known) {
        return library_error(lua, "Invalid command passed to redis.acl_check_cmd()", true);
    }
    lua_pushboolean(lua, allowed);
    return 1;
}

/* These two functions behave as in Redis when no debugger is attached. */
static int redis_breakpoint(lua_State *lua) {
    lua_pushboolean(lua, 0);
    return 1;
}

static int redis_debug(lua_State *lua) {
    (void)lua;
    return 0;
}

static int redis_setresp(lua_State *lua) {
    if (lua_gettop(lua) != 1) {
        return library_error(lua, "redis.setresp() requires one argument.", true);
    }
    lua_Number version = lua_tonumber(lua, 1);
    if (version != 2 && version != 3) {
        return library_error(lua, "RESP version must be 2 or 3.", true);
    }
    interpreter_of(lua)->version = (int)version;
    return 0;
}

/* A no-op, because a script's effects are always replicated in full. */
static int redis_replicate_commands(lua_State *lua) {
    lua_pushboolean(lua, 1);
    return 1;
}

static int redis_set_repl(lua_State *lua) {
    if (lua_gettop(lua) != 1) {
        return library_error(lua, "redis.set_repl() requires two arguments.", true);
    }
    lua_Number flags = lua_tonumber(lua, 1);
    return flags >= 0 && flags <= 3
               ? 0
               : library_error(lua,
                               "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or "
                               "REPL_NONE.",
                               true);
}

static const luaL_Reg redis_functions[] = {{"call", redis_call},
                                           {"pcall", redis_pcall},
                                           {"status_reply", redis_status_reply},
                                           {"error_reply", redis_error_reply},
                                           {"sha1hex", redis_sha1hex},
                                           {"log", redis_log},
                                           {"setresp", redis_setresp},
                                           {"replicate_commands", redis_replicate_commands},
                                           {"set_repl", redis_set_repl},
                                           {"acl_check_cmd", redis_acl_check_cmd},
                                           {"breakpoint", redis_breakpoint},
                                           {"debug", redis_debug},
                                           {NULL, NULL}};

void library_push_redis(lua_State *lua) {
    static const struct {
        const char *name;
        int value;
    } numbers[] = {{"LOG_DEBUG", 0},  {"LOG_VERBOSE", 1},
                   {"LOG_NOTICE", 2}, {"LOG_WARNING", 3},
                   {"REPL_NONE", 0},  {"REPL_AOF", 1},
                   {"REPL_SLAVE", 2}, {"REPL_REPLICA", 2},
                   {"REPL_ALL", 3},   {"REDIS_VERSION_NUM", 0x0007000f}};
    lua_newtable(lua);
    luaL_register(lua, NULL, redis_functions);
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        lua_pushinteger(lua, numbers[i].value);
        lua_setfield(lua, -2, numbers[i].name);
    }
    lua_pushliteral(lua, "7.0.15");
    lua_setfield(lua, -2, "REDIS_VERSION");
}
