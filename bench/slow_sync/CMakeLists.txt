# bench/delays.py loads build/bench/slow_sync/libbench-slow-sync.so.
add_library(bench-slow-sync MODULE slow_sync.c)
target_link_libraries(bench-slow-sync PRIVATE ikv_flags Threads::Threads)
