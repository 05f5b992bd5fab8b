# The deterministic simulator runs the server's own code on simulated machines. Its objects replace libuv, and
# the linker redirects calls of the operating system to them.
set(SIM_WRAPPED
  malloc calloc realloc free
  open close read pread write pwrite pwritev fsync fdatasync sync_file_range ftruncate fallocate flock fstat stat
  access mkdir rmdir rename link unlink statvfs opendir readdir closedir
  clock_gettime usleep getrandom getpid getrusage _Exit
  pthread_create pthread_join sched_yield pthread_mutex_init pthread_mutex_destroy pthread_mutex_lock
  pthread_mutex_unlock pthread_cond_init pthread_cond_destroy pthread_cond_signal
  pthread_cond_wait
  # These server functions expose peer messages and log resets (messages.h), state machine jobs (held.h) and
  # the results of splits (splits.c).
  peers_send log_reset workers_submit workers_long_steps job_run apply_split
  # A holder of the memory permit that is stuck, for scenarios/large_writes.c.
  memory_permit_reclaim
  # The recount after an entry, see platform/inspection.c.
  entry_check_run
  # checks/results.c compares the results of writes.
  machine_apply_until_full router_fail router_finish)
set(SIM_LINK_OPTIONS)
foreach(function ${SIM_WRAPPED})
  list(APPEND SIM_LINK_OPTIONS "LINKER:--wrap=${function}")
endforeach()

file(GLOB_RECURSE SIM_SOURCES CONFIGURE_DEPENDS *.c)
file(GLOB SCENARIO_SOURCES scenarios/*.c)
add_library(sim_objects OBJECT ${SIM_SOURCES})
# Scenarios spend their time in the server, so optimizing them takes longer than it saves.
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  set_source_files_properties(${SCENARIO_SOURCES} PROPERTIES COMPILE_OPTIONS -Og)
endif()
# The fortified longjmp() refuses to change stacks.
set_source_files_properties(platform/kernel.c PROPERTIES COMPILE_OPTIONS "-U_FORTIFY_SOURCE")
target_link_libraries(sim_objects PUBLIC ikv_flags PkgConfig::RAFT PkgConfig::SQLITE)
target_include_directories(sim_objects PUBLIC ${UV_INCLUDE_DIRS})

# Libraries are linked by file name, so that they do not bring in the real libuv. A function that the
# simulator lacks then causes a link error.
function(add_simulator name)
  add_executable(${name} ${ARGN} $<TARGET_OBJECTS:sim_objects>
                 $<TARGET_OBJECTS:ikv_chaos_check> $<TARGET_OBJECTS:ikv_checked>)
  add_dependencies(${name} node lsm machine consensus backup protocol os base)
  target_link_options(${name} PRIVATE ${SIM_LINK_OPTIONS})
  target_link_libraries(${name} PRIVATE
    ikv_generator ikv_flags $<TARGET_FILE:node> $<TARGET_FILE:machine> $<TARGET_FILE:lsm> $<TARGET_FILE:consensus>
    $<TARGET_FILE:backup> $<TARGET_FILE:protocol> $<TARGET_FILE:os> $<TARGET_FILE:base>
    PkgConfig::RAFT PkgConfig::SQLITE PkgConfig::EXPAT PkgConfig::OPENSSL Threads::Threads ${CMAKE_DL_LIBS} m)
endfunction()

# `ninja bug_NAME` builds the simulator with a mutant. The mutated objects override those in the libraries.
set(SIM_BUG "" CACHE STRING "Build `sim` with this deliberate bug (tests/sim/bugs.py sources)")
set(mutants)
if(SIM_BUG)
  bug_sources(${SIM_BUG} mutants)
endif()
add_simulator(sim ${mutants})
foreach(bug ${BUGS})
  if(BUG_TEST_${bug} MATCHES "^(sim$|scenario/)")
    bug_sources(${bug} mutants)
    add_simulator(bug_${bug} ${mutants})
    set_target_properties(bug_${bug} PROPERTIES EXCLUDE_FROM_ALL ON)
    # Debug information dominates the link time. To debug a mutant, use SIM_BUG.
    target_link_options(bug_${bug} PRIVATE LINKER:--strip-debug)
  endif()
endforeach()

# This test fails if a mutant no longer matches the source text that it replaces.
add_test(NAME sim/bugs COMMAND ${Python3_EXECUTABLE} ${BUGS_PY} check ${PROJECT_SOURCE_DIR})

# A seed must always produce the same output, and seeds that once failed must pass.
add_test(NAME sim/replay COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/check-replay $<TARGET_FILE:sim>)
add_test(NAME sim/regressions
         COMMAND sim --list ${CMAKE_CURRENT_SOURCE_DIR}/regressions.txt)
# Each line of seeds.txt is one test, so that no processor is idle while the last ones run.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS seeds.txt)
file(STRINGS seeds.txt seed_lines REGEX "^--")
set(seed_tests)
foreach(line ${seed_lines})
  string(REGEX REPLACE "#.*" "" line "${line}")
  separate_arguments(arguments UNIX_COMMAND "${line}")
  string(REGEX REPLACE "[- ,]+" "_" name "${line}")
  string(REGEX REPLACE "^_|_$" "" name "${name}")
  add_test(NAME sim/seeds/${name} COMMAND sim ${arguments})
  list(APPEND seed_tests sim/seeds/${name})
endforeach()
# Each file of scenarios is one test, so that they run in parallel and have separate timeouts.
set(scenario_tests)
foreach(source ${SCENARIO_SOURCES})
  get_filename_component(name ${source} NAME_WE)
  file(STRINGS ${source} scenarios REGEX "SCENARIO")
  if(scenarios)
    add_test(NAME sim/scenarios/${name} COMMAND sim --scenarios ${name}.c)
    list(APPEND scenario_tests sim/scenarios/${name})
  endif()
endforeach()
set_tests_properties(sim/replay sim/regressions ${seed_tests} ${scenario_tests} PROPERTIES TIMEOUT 900
                     ENVIRONMENT "ASAN_OPTIONS=detect_leaks=0:detect_stack_use_after_return=0")
# For scripts/test --full. These few files take most of the time of all scenarios.
set(long_scenarios failure_paths machine_crashes operations places pubsub quorum_loss rows splits)
list(TRANSFORM long_scenarios PREPEND sim/scenarios/)
set_tests_properties(sim/replay sim/regressions ${seed_tests} ${long_scenarios} PROPERTIES LABELS long TIMEOUT 1800)
