# invoke-kv, the command line. Everything but main() is an object library, for the tests.
include(GNUInstallDirs)

file(GLOB_RECURSE CLI_SOURCES CONFIGURE_DEPENDS *.c)
list(FILTER CLI_SOURCES EXCLUDE REGEX "/main\\.c$")
add_library(ikv_cli OBJECT ${CLI_SOURCES})
target_link_libraries(ikv_cli PUBLIC ikv_flags)
target_include_directories(ikv_cli SYSTEM PRIVATE ${XXHASH_INCLUDE_DIRS})

add_executable(invoke-kv main/main.c $<TARGET_OBJECTS:ikv_version>)
# The library's archive hides the TLS and URL functions that the import from Redis uses.
target_link_libraries(invoke-kv PRIVATE ikv_cli formats backup base ikv_client ikv_client_base)
# Debian 13 lacks the soname of Debian 12's hiredis. With a static copy, one package fits both releases.
if(HIREDIS_VERSION VERSION_LESS 1)
  find_library(HIREDIS_ARCHIVE libhiredis.a HINTS ${HIREDIS_LIBRARY_DIRS})
endif()
if(HIREDIS_ARCHIVE)
  target_link_libraries(invoke-kv PRIVATE ${HIREDIS_ARCHIVE})
  target_link_options(invoke-kv PRIVATE -Wl,--as-needed)
endif()

# The manual page and the completions come from the program's own table.
set(CLI_PAGES "")
function(cli_page file)
  add_custom_command(OUTPUT ${file} COMMAND invoke-kv ${ARGN} > ${file} DEPENDS invoke-kv VERBATIM)
  set(CLI_PAGES ${CLI_PAGES} ${CMAKE_CURRENT_BINARY_DIR}/${file} PARENT_SCOPE)
endfunction()
cli_page(invoke-kv.1 manual)
cli_page(invoke-kv.bash completion bash)
cli_page(_invoke-kv completion zsh)
cli_page(invoke-kv.fish completion fish)
add_custom_command(OUTPUT invoke-kv.1.gz COMMAND gzip -9nc invoke-kv.1 > invoke-kv.1.gz
                   DEPENDS invoke-kv.1 VERBATIM)
add_custom_target(cli_pages ALL DEPENDS ${CLI_PAGES} ${CMAKE_CURRENT_BINARY_DIR}/invoke-kv.1.gz)

install(TARGETS invoke-kv RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT cli)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/invoke-kv.1.gz
        DESTINATION ${CMAKE_INSTALL_MANDIR}/man1 COMPONENT cli)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/invoke-kv.bash RENAME invoke-kv
        DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions COMPONENT cli)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/_invoke-kv
        DESTINATION ${CMAKE_INSTALL_DATADIR}/zsh/vendor-completions COMPONENT cli)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/invoke-kv.fish
        DESTINATION ${CMAKE_INSTALL_DATADIR}/fish/vendor_completions.d COMPONENT cli)
