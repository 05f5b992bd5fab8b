# bench-bare: build/bench/bare/bench-bare.
file(GLOB BARE_SOURCES CONFIGURE_DEPENDS *.c)
add_executable(bench-bare ${BARE_SOURCES} ${PROJECT_SOURCE_DIR}/bench/load/dialect_redis.c)
target_link_libraries(bench-bare PRIVATE ikv_flags protocol)
