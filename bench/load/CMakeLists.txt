# bench-load: build/bench/load/bench-load.
file(GLOB LOAD_SOURCES CONFIGURE_DEPENDS *.c)
add_executable(bench-load ${LOAD_SOURCES} ${PROJECT_SOURCE_DIR}/client/cli/histogram.c)
target_link_libraries(bench-load PRIVATE ikv_flags protocol m)
add_subdirectory(spread)
