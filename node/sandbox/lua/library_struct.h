/* The `struct` table of the scripting API, which converts between Lua values and binary records. */
#pragma once

struct lua_State;

void library_push_struct(struct lua_State *lua);
