# The process that runs scripts. Lua and its libraries are linked statically, so a host does not need them. If
# they are missing at build time, the server refuses scripts with an error.
find_library(LUA_ARCHIVE liblua5.1.a)
find_library(LUA_CJSON_ARCHIVE liblua5.1-cjson.a)
find_library(LUA_BITOP_ARCHIVE liblua5.1-bitop.a)
find_library(MSGPACK_ARCHIVE NAMES libmsgpack-c.a libmsgpackc.a)
find_path(MSGPACK_HEADERS msgpack.h)
find_path(LUA_HEADERS lua-cjson.h PATH_SUFFIXES lua5.1)
if(LUA_ARCHIVE AND LUA_CJSON_ARCHIVE AND LUA_BITOP_ARCHIVE AND LUA_HEADERS AND MSGPACK_ARCHIVE
   AND MSGPACK_HEADERS)
  file(GLOB SANDBOX_SOURCES CONFIGURE_DEPENDS *.c lua/*.c)
  list(FILTER SANDBOX_SOURCES EXCLUDE REGEX "/without_lua.c$")
  add_library(sandbox STATIC ${SANDBOX_SOURCES})
  target_include_directories(sandbox SYSTEM PRIVATE ${LUA_HEADERS} ${MSGPACK_HEADERS})
  target_link_libraries(sandbox PUBLIC node ${LUA_CJSON_ARCHIVE} ${LUA_BITOP_ARCHIVE} ${LUA_ARCHIVE}
                        ${MSGPACK_ARCHIVE} m)
  # See lua/string_hash.h. Link-time optimization does not see the calls that the linker redirects.
  target_link_options(sandbox INTERFACE LINKER:--wrap=luaS_newlstr,--undefined=__wrap_luaS_newlstr)
  set_source_files_properties(lua/string_hash.c PROPERTIES COMPILE_OPTIONS -fno-lto)
else()
  message(WARNING "Building without Lua, so this server will refuse scripts (EVAL). Scripts need the "
                  "static libraries of Lua 5.1, lua-cjson, LuaBitOp and msgpack-c; see docs/building.md.")
  add_library(sandbox STATIC without_lua.c)
  target_link_libraries(sandbox PUBLIC ikv_flags)
endif()
