# The shared and static libinvokekv. Both contain the parts of base/ and protocol/ that they use, and export
# only ikv_*.
#
# This folder can be built with the whole project, alone (cmake -S client), or as a subproject
# (add_subdirectory, FetchContent). The last two need only hiredis and OpenSSL.
cmake_minimum_required(VERSION 3.20)
if(NOT TARGET ikv_flags)
  file(STRINGS include/invoke_kv.h CLIENT_VERSION REGEX "define IKV_VERSION_(MAJOR|MINOR|PATCH) ")
  string(REGEX REPLACE "[^0-9;]" "" CLIENT_VERSION "${CLIENT_VERSION}")
  string(REPLACE ";" "." CLIENT_VERSION "${CLIENT_VERSION}")
  project(invokekv VERSION ${CLIENT_VERSION} LANGUAGES C)
  set(CLIENT_ALONE ON)
  include(cmake/alone.cmake)
endif()
include(GNUInstallDirs)
get_filename_component(CLIENT_ROOT ${CMAKE_CURRENT_SOURCE_DIR} DIRECTORY)

file(GLOB CLIENT_SOURCES CONFIGURE_DEPENDS src/*.c)
set(CLIENT_BASE_SOURCES base/assert base/bytes base/hash_table base/mem base/number base/prng
                        base/redact base/utf8 protocol/frame protocol/slot protocol/slot_map
                        protocol/health/reason protocol/commands/table)
list(TRANSFORM CLIENT_BASE_SOURCES PREPEND ${CLIENT_ROOT}/)
list(TRANSFORM CLIENT_BASE_SOURCES APPEND .c)

# The library reports the version of the release. PROJECT_VERSION is that of its interface.
if(CLIENT_ALONE)
  execute_process(COMMAND ${CLIENT_ROOT}/scripts/lib/version
                  OUTPUT_VARIABLE IKV_RELEASE OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
  if(NOT IKV_RELEASE) # The script needs bash, which the library itself does not.
    set(IKV_RELEASE ${PROJECT_VERSION})
  endif()
endif()
list(FILTER CLIENT_SOURCES EXCLUDE REGEX "/version\\.c$")
list(APPEND CLIENT_BASE_SOURCES src/version.c)
set_source_files_properties(src/version.c PROPERTIES
  COMPILE_OPTIONS "-UIKV_VERSION;-DIKV_VERSION=\"${IKV_RELEASE}\"")

# The unit tests link these objects, because they need the hidden symbols too.
add_library(ikv_client OBJECT ${CLIENT_SOURCES})
target_link_libraries(ikv_client PUBLIC ikv_flags PkgConfig::HIREDIS PkgConfig::OPENSSL
                                        Threads::Threads)
set_target_properties(ikv_client PROPERTIES C_VISIBILITY_PRESET hidden)
add_library(ikv_client_base OBJECT ${CLIENT_BASE_SOURCES})
target_link_libraries(ikv_client_base PUBLIC ikv_flags)
set_target_properties(ikv_client_base PROPERTIES C_VISIBILITY_PRESET hidden)

# The link fails if the version script names an undefined symbol.
add_library(invokekv_shared SHARED $<TARGET_OBJECTS:ikv_client> $<TARGET_OBJECTS:ikv_client_base>)
set_target_properties(invokekv_shared PROPERTIES
  OUTPUT_NAME invokekv VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR}
  LINKER_LANGUAGE C LINK_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/libinvokekv.map)
target_link_libraries(invokekv_shared PRIVATE ikv_flags PkgConfig::HIREDIS PkgConfig::OPENSSL
                                              Threads::Threads)
target_link_options(invokekv_shared PRIVATE -Wl,--no-undefined-version
  -Wl,--version-script=${CMAKE_CURRENT_SOURCE_DIR}/libinvokekv.map)
target_include_directories(invokekv_shared INTERFACE
  $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>
  $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/adapters>)

# The archive contains a single object, so that its hidden symbols can be made local.
set(CLIENT_ARCHIVE ${CMAKE_CURRENT_BINARY_DIR}/libinvokekv.a)
add_custom_command(
  OUTPUT ${CLIENT_ARCHIVE}
  COMMAND ${CMAKE_LINKER} -r -o invokekv.o $<TARGET_OBJECTS:ikv_client>
          $<TARGET_OBJECTS:ikv_client_base>
  COMMAND ${CMAKE_OBJCOPY} --localize-hidden invokekv.o
  COMMAND ${CMAKE_COMMAND} -E rm -f ${CLIENT_ARCHIVE}
  COMMAND ${CMAKE_AR} rcs ${CLIENT_ARCHIVE} invokekv.o
  DEPENDS ikv_client ikv_client_base $<TARGET_OBJECTS:ikv_client> $<TARGET_OBJECTS:ikv_client_base>
  WORKING_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}
  COMMAND_EXPAND_LISTS VERBATIM)
add_custom_target(invokekv_archive ALL DEPENDS ${CLIENT_ARCHIVE})
add_library(invokekv_static STATIC IMPORTED GLOBAL)
set_target_properties(invokekv_static PROPERTIES IMPORTED_LOCATION ${CLIENT_ARCHIVE})
target_include_directories(invokekv_static INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/include
                                                     ${CMAKE_CURRENT_SOURCE_DIR}/adapters)
target_link_libraries(invokekv_static INTERFACE PkgConfig::HIREDIS PkgConfig::OPENSSL
                                                Threads::Threads)
add_dependencies(invokekv_static invokekv_archive)

# A parent project uses the same target names that find_package(invokekv) defines.
add_library(invokekv::invokekv ALIAS invokekv_shared)
add_library(invokekv::static ALIAS invokekv_static)

include(cmake/install.cmake)
if(NOT CLIENT_ALONE)
  include(cmake/programs.cmake)
endif()
