# This server imitates the next release. Its release.c overrides node/process/release.c, because the linker
# takes an object from a library only for undefined symbols.
add_executable(invoke-kvd-next ${PROJECT_SOURCE_DIR}/node/main.c release.c)
target_link_libraries(invoke-kvd-next PRIVATE sandbox node)

# This server is two feature levels ahead, which makes it incompatible with the current release.
add_executable(invoke-kvd-far ${PROJECT_SOURCE_DIR}/node/main.c release.c)
target_compile_definitions(invoke-kvd-far PRIVATE LEVELS_AHEAD=2)
target_link_libraries(invoke-kvd-far PRIVATE sandbox node)
