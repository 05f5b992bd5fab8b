# Programs of the chaos runs: build/chaos/chaos-*.
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR})
foreach(part fs wire workload check)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${part}/CMakeLists.txt)
    add_subdirectory(${part})
  endif()
endforeach()

# `ninja chaos-bug-NAME` builds a server with a mutant from tests/sim/bugs.py. The mutated objects override
# those in the libraries.
foreach(bug ${BUGS})
  if(BUG_TEST_${bug} MATCHES "^(sim$|scenario/)")
    bug_sources(${bug} mutants)
    add_executable(chaos-bug-${bug} EXCLUDE_FROM_ALL ${PROJECT_SOURCE_DIR}/node/main.c ${mutants})
    target_link_libraries(chaos-bug-${bug} PRIVATE sandbox node)
    # clang-tidy analyzes a file once for each of its compile commands.
    set_target_properties(chaos-bug-${bug} PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
  endif()
endforeach()
