/* Makes Lua hash every byte of a long string.
 *
 * Lua 5.1 interns all strings, but hashes at most 31 bytes of each. Similar keys and job payloads
 * then collide, and reading many of them takes quadratic time. Lua has no hook for this, so the
 * linker redirects its internal luaS_newlstr(), and this module depends on three private structs.
 * Lua 5.1 has had no release since 5.1.5. */
#pragma once

struct lua_State;

/* Aborts unless the library's structs have the expected layout. */
void string_hash_check_layout(struct lua_State *lua);
