# invoke-kvd as the next release might be: the linker takes node/process/release.c from the library only when
# nobody else has what is in it.
add_executable(invoke-kvd-next ${PROJECT_SOURCE_DIR}/node/main.c release.c)
target_link_libraries(invoke-kvd-next PRIVATE sandbox node)

# One that is two levels on, too far for this release to work with.
add_executable(invoke-kvd-far ${PROJECT_SOURCE_DIR}/node/main.c release.c)
target_compile_definitions(invoke-kvd-far PRIVATE LEVELS_AHEAD=2)
target_link_libraries(invoke-kvd-far PRIVATE sandbox node)
