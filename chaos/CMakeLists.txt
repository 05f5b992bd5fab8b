# Programs of the chaos runs: build/chaos/chaos-*.
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR})
foreach(part fs wire workload check)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${part}/CMakeLists.txt)
    add_subdirectory(${part})
  endif()
endforeach()

# Servers with the deliberate bugs of the simulator's list: `ninja chaos-bug-NAME`. The objects with the
# bug take the place of the library's.
foreach(bug ${BUGS})
  if(BUG_TEST_${bug} MATCHES "^(sim$|scenario/)")
    bug_sources(${bug} mutants)
    add_executable(chaos-bug-${bug} EXCLUDE_FROM_ALL ${PROJECT_SOURCE_DIR}/node/main.c ${mutants})
    target_link_libraries(chaos-bug-${bug} PRIVATE sandbox node)
  endif()
endforeach()
