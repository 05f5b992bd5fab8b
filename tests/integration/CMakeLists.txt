# Each mutant that an integration test catches (tests/sim/bugs.py) gets a server and a command line, in the
# layout that run.py expects. The mutated objects override those in the libraries.
set(server ${PROJECT_SOURCE_DIR}/node/main.c)
set(cli ${PROJECT_SOURCE_DIR}/client/cli/main/main.c)
foreach(bug ${BUGS})
  if(BUG_TEST_${bug} MATCHES "^integration/")
    bug_sources(${bug} mutants)
    set(to ${PROJECT_BINARY_DIR}/bugs/${bug})
    if(BUG_FILES_${bug} MATCHES "^client/cli/")
      get_filename_component(file ${BUG_FILES_${bug}} NAME)
      add_executable(bug_${bug}_server EXCLUDE_FROM_ALL ${server})
      add_executable(bug_${bug}_cli EXCLUDE_FROM_ALL ${cli} ${mutants}
                     $<FILTER:$<TARGET_OBJECTS:ikv_cli>,EXCLUDE,/${file}\\.o$>)
    else()
      add_executable(bug_${bug}_server EXCLUDE_FROM_ALL ${server} ${mutants})
      add_executable(bug_${bug}_cli EXCLUDE_FROM_ALL ${cli} $<TARGET_OBJECTS:ikv_cli>)
    endif()
    target_link_libraries(bug_${bug}_server PRIVATE sandbox node)
    target_link_libraries(bug_${bug}_cli PRIVATE ikv_flags formats backup base ikv_client ikv_client_base)
    set_target_properties(bug_${bug}_server PROPERTIES OUTPUT_NAME invoke-kvd
                                                       RUNTIME_OUTPUT_DIRECTORY ${to}/node)
    set_target_properties(bug_${bug}_cli PROPERTIES OUTPUT_NAME invoke-kv
                                                    RUNTIME_OUTPUT_DIRECTORY ${to}/client/cli)
    # clang-tidy analyzes a file once for each of its compile commands.
    set_target_properties(bug_${bug}_server bug_${bug}_cli PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
    add_custom_target(bug_${bug} DEPENDS bug_${bug}_server bug_${bug}_cli)
  endif()
endforeach()
