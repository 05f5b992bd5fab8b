# First, so that ctest begins with its long tests.
# Threads of the simulator are fibers, which ThreadSanitizer and libFuzzer do not know.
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
