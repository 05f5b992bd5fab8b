# bench-spread: build/bench/load/spread/bench-spread.
add_executable(bench-spread main.c ${PROJECT_SOURCE_DIR}/client/cli/histogram.c)
target_link_libraries(bench-spread PRIVATE ikv_flags protocol invokekv_static)
