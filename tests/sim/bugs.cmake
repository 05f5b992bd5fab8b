# Reads the mutants from bugs.py. BUGS lists their names, and BUG_TEST_<name> is the test that catches each.
find_package(Python3 REQUIRED COMPONENTS Interpreter)
set(BUGS_PY ${CMAKE_CURRENT_LIST_DIR}/bugs.py)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${BUGS_PY})
execute_process(COMMAND ${Python3_EXECUTABLE} ${BUGS_PY} sources
                OUTPUT_VARIABLE lines OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
string(REPLACE "\n" ";" lines "${lines}")
set(BUGS)
foreach(line ${lines})
  string(REPLACE " " ";" files "${line}")
  list(POP_FRONT files bug test)
  list(APPEND BUGS ${bug})
  set(BUG_TEST_${bug} ${test})
  set(BUG_FILES_${bug} ${files})
endforeach()

# Sets `variable` to the mutated source files of `bug`.
function(bug_sources bug variable)
  set(mutants)
  foreach(source ${BUG_FILES_${bug}})
    get_filename_component(file ${source} NAME)
    set(mutant ${CMAKE_CURRENT_BINARY_DIR}/bugs/${bug}/${file})
    add_custom_command(
      OUTPUT ${mutant}
      COMMAND ${Python3_EXECUTABLE} ${BUGS_PY} apply ${bug} ${PROJECT_SOURCE_DIR} ${source} ${mutant}
      DEPENDS ${PROJECT_SOURCE_DIR}/${source} ${BUGS_PY})
    list(APPEND mutants ${mutant})
  endforeach()
  set(${variable} ${mutants} PARENT_SCOPE)
endfunction()
