# The folders mirror the source tree. Each test_NAME.c is a cmocka program, which ctest runs as unit/NAME.
# Any other C file belongs to the program that is named after its folder.
file(GLOB_RECURSE UNIT_SOURCES CONFIGURE_DEPENDS *.c)
add_library(unit_test STATIC test.c)
target_link_libraries(unit_test PUBLIC protocol PkgConfig::CMOCKA)
# Most of these programs link the whole server, which lld does several times faster.
include(CheckLinkerFlag)
check_linker_flag(C -fuse-ld=lld IKV_HAS_LLD)
target_link_options(unit_test INTERFACE $<$<BOOL:${IKV_HAS_LLD}>:-fuse-ld=lld>)

# These longer tests start no thread and do not depend on real time. ThreadSanitizer skips them, and
# scripts/test runs them at low priority, which is why their timeout is longer.
set(ONE_THREAD bit_flips check_histories client_model machine machine_model machine_read once_bounds rows rows_blobs
               rows_file rows_tombstones expiry failed_allocations generated group_rules long_steps page_sweeps
               rollback value_turns wire)

# Builds the program for the test NAME. Additional sources override objects in the libraries.
function(add_unit_program program name)
  set(parts ${UNIT_SOURCES})
  list(FILTER parts INCLUDE REGEX "/${name}/[^/]*$")
  list(FILTER parts EXCLUDE REGEX "/test_[^/]*$")
  set(main ${UNIT_SOURCES})
  list(FILTER main INCLUDE REGEX "/test_${name}\\.c$")
  add_executable(${program} ${main} ${parts} ${ARGN})
  target_link_libraries(${program} PRIVATE unit_test)
  if(name MATCHES "^client_")
    target_link_libraries(${program} PRIVATE ikv_client PkgConfig::UV)
    target_include_directories(${program} PRIVATE ${PROJECT_SOURCE_DIR}/client/include)
  elseif(name MATCHES "^cli_")
    target_link_libraries(${program} PRIVATE ikv_cli ikv_client formats backup)
  elseif(name MATCHES "^check_")
    target_link_libraries(${program} PRIVATE ikv_chaos_check)
  elseif(name STREQUAL "generated")
    target_link_libraries(${program} PRIVATE ikv_checked ikv_generator node)
  elseif(name STREQUAL "entry_check")
    target_link_libraries(${program} PRIVATE ikv_checked node)
  elseif(name MATCHES "^rows")
    target_link_libraries(${program} PRIVATE lsm)
  else()
    target_link_libraries(${program} PRIVATE node)
  endif()
  # These tests also show that a corrupt file fails none of the storage engine's assertions.
  if(name MATCHES "^(rows|bit_flips)")
    target_sources(${program} PRIVATE ${PROJECT_SOURCE_DIR}/tests/checked/enable.c)
  endif()
  if(name MATCHES "^sim_")
    string(REPLACE "sim_" "" part ${name})
    file(GLOB part_source ${PROJECT_SOURCE_DIR}/tests/sim/*/${part}.c)
    list(FILTER part_source EXCLUDE REGEX "/scenarios/[^/]*$")
    target_sources(${program} PRIVATE ${part_source})
  endif()
  target_compile_definitions(${program} PRIVATE SOURCE_DIR="${PROJECT_SOURCE_DIR}")
endfunction()

file(GLOB_RECURSE UNIT_TESTS CONFIGURE_DEPENDS test_*.c)
foreach(source ${UNIT_TESTS} base process protocol)
  get_filename_component(name ${source} NAME_WE)
  string(REPLACE "test_" "" name ${name})
  add_unit_program(test_${name} ${name})
  add_test(NAME unit/${name} COMMAND test_${name})
  set_tests_properties(unit/${name} PROPERTIES TIMEOUT 600)
  if(name IN_LIST ONE_THREAD)
    set_tests_properties(unit/${name} PROPERTIES LABELS one-thread TIMEOUT 1800)
  elseif((CMAKE_BUILD_TYPE STREQUAL "Release" OR IKV_SANITIZE) AND source IN_LIST UNIT_TESTS)
    # Optimizing a short test takes longer than running it. The libraries that it tests stay optimized.
    set_source_files_properties(${source} PROPERTIES COMPILE_OPTIONS -Og)
  endif()
  # scripts/soak repeats every test that takes a seed.
  if(source IN_LIST UNIT_TESTS)
    file(STRINGS ${source} takes_seed REGEX "tests_seed|IKV_TEST_SEED")
    if(takes_seed)
      set_property(TEST unit/${name} APPEND PROPERTY LABELS seeded)
    endif()
  endif()
endforeach()
target_link_options(test_client_addresses PRIVATE LINKER:--wrap=getaddrinfo,--wrap=freeaddrinfo)
target_link_options(test_client_model PRIVATE LINKER:--wrap=clock_gettime,--wrap=connect,--wrap=epoll_wait,--wrap=send
                    LINKER:--wrap=malloc,--wrap=calloc,--wrap=realloc,--wrap=strdup,--wrap=free)
target_link_options(test_client_requests PRIVATE LINKER:--wrap=clock_gettime)
target_link_options(test_client_routes PRIVATE LINKER:--wrap=clock_gettime)
# These long tests start first even if ctest has no timings yet, so that none runs alone at the end.
set_tests_properties(unit/client_requests unit/machine_model unit/page_sweeps unit/rows PROPERTIES COST 100)
# For scripts/test --full.
set_tests_properties(unit/machine_replace PROPERTIES LABELS long TIMEOUT 1800)
set_property(TEST unit/check_histories unit/machine_model unit/page_sweeps unit/rows APPEND PROPERTY LABELS long)

# This server runs the cases of tests/conversations in one process.
add_executable(conversation_server ${PROJECT_SOURCE_DIR}/tests/conversations/server.c)
target_link_libraries(conversation_server PRIVATE ikv_checked unit_test node)
add_test(NAME unit/conversations
         COMMAND ${CMAKE_COMMAND} -E env PYTHONPATH=${PROJECT_SOURCE_DIR}/tests/integration
                 ${Python3_EXECUTABLE} -m harness.conversations $<TARGET_FILE:conversation_server>)
set_tests_properties(unit/conversations PROPERTIES TIMEOUT 600 LABELS one-thread)

# These programs contain the mutants of tests/sim/bugs.py that unit tests catch.
foreach(bug ${BUGS})
  if(BUG_TEST_${bug} MATCHES "^unit/(.*)")
    set(name ${CMAKE_MATCH_1})
    bug_sources(${bug} mutants)
    add_unit_program(bug_${bug} ${name} ${mutants})
    set_target_properties(bug_${bug} PROPERTIES EXCLUDE_FROM_ALL ON EXPORT_COMPILE_COMMANDS OFF)
  endif()
endforeach()
