# Each fuzz_NAME.c defines LLVMFuzzerTestOneInput(); its corpus is tests/fuzz/corpus/NAME/.
file(GLOB FUZZ_TARGETS CONFIGURE_DEPENDS fuzz_*.c)
foreach(source ${FUZZ_TARGETS})
  get_filename_component(program ${source} NAME_WE)
  string(REPLACE "fuzz_" "" name ${program})
  add_executable(${program} ${source})
  target_link_options(${program} PRIVATE -fsanitize=fuzzer)
  if(name MATCHES "^cli_")
    target_link_libraries(${program} PRIVATE ikv_cli ikv_client formats backup base)
  elseif(name MATCHES "^chaos_")
    target_link_libraries(${program} PRIVATE ikv_chaos_check base)
  elseif(name MATCHES "^lua_")
    target_include_directories(${program} SYSTEM PRIVATE ${LUA_HEADERS})
    target_link_libraries(${program} PRIVATE sandbox)
  else()
    target_link_libraries(${program} PRIVATE node)
  endif()
  set(corpus ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${name})
  # New inputs are saved in the build tree, so the corpus in the source tree stays unchanged.
  add_test(NAME fuzz/${name}
           COMMAND sh -c "mkdir -p found-${name} && ./${program} -max_total_time=\${FUZZ_SECONDS:-15} \
-rss_limit_mb=2048 -timeout=10 -artifact_prefix=found-${name}/ found-${name} ${corpus}")
  set_tests_properties(fuzz/${name} PROPERTIES LABELS fuzz)
endforeach()
# This target uses the fixtures of the unit tests.
target_link_libraries(fuzz_budget PRIVATE PkgConfig::CMOCKA)
