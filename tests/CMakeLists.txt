# The simulator comes first, so that ctest starts its long tests early. Its threads are fibers, which
# ThreadSanitizer and libFuzzer do not support.
if(NOT IKV_FUZZ AND NOT IKV_SANITIZE MATCHES "thread")
  add_subdirectory(sim)
endif()
add_subdirectory(unit)
add_subdirectory(charges)
add_subdirectory(checked)
add_subdirectory(client)
add_subdirectory(integration)
add_subdirectory(next)
if(IKV_FUZZ)
  add_subdirectory(fuzz)
endif()
