# bench-rows: build/bench/rows/bench-rows.
add_executable(bench-rows rows.c)
target_link_libraries(bench-rows PRIVATE lsm)
