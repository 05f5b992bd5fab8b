cmake_minimum_required(VERSION 3.20)
project(invoke-kv VERSION 0.1.0 LANGUAGES C)

# As a subproject, build only the C library, which has fewer dependencies than the server.
if(NOT CMAKE_SOURCE_DIR STREQUAL CMAKE_CURRENT_SOURCE_DIR)
  add_subdirectory(client)
  return()
endif()

set(CMAKE_C_STANDARD 11)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release)
endif()

option(IKV_TESTS "Build the tests" ON)
option(IKV_WERROR "Treat compiler warnings as errors, as the presets do" OFF)
option(IKV_NEXT_RELEASE "Build packages that pass for the next release, to test upgrades" OFF)
option(IKV_WHOLE_SERVER "Optimize the server as a whole when it is linked, where gcc builds it" ON)
option(IKV_FUZZ "Build the libFuzzer targets (needs clang)" OFF)
set(IKV_SANITIZE "" CACHE STRING "Sanitizers to build with: address,undefined or thread")
set(IKV_DEBUG_INFO -g CACHE STRING "Debug option of release and sanitizer builds; -g1 is enough for backtraces")

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(UV REQUIRED IMPORTED_TARGET libuv>=1.44)
pkg_check_modules(SQLITE REQUIRED IMPORTED_TARGET sqlite3>=3.40)
# Older libraft is unsafe (raft/README.md): Debian 12 has 0.22 in bookworm-backports.
pkg_check_modules(RAFT REQUIRED IMPORTED_TARGET raft>=0.22)
# raft/core/libraft.c writes private fields, whose meaning can change in any version.
set(IKV_TESTED_RAFT 0.22.1)
if(NOT RAFT_VERSION STREQUAL IKV_TESTED_RAFT)
  message(FATAL_ERROR "libraft ${RAFT_VERSION} is not tested with invoke-kv; install ${IKV_TESTED_RAFT}")
endif()
pkg_check_modules(CMOCKA IMPORTED_TARGET cmocka)
pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto>=3.0)
pkg_check_modules(HIREDIS REQUIRED IMPORTED_TARGET hiredis>=0.14)
pkg_check_modules(OPENSSL REQUIRED IMPORTED_TARGET openssl>=3.0)
pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET zlib)
pkg_check_modules(EXPAT REQUIRED IMPORTED_TARGET expat>=2.4)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash>=0.8)
# libcurl is optional. Without it, the programs refuse s3:// targets.
pkg_check_modules(CURL libcurl>=7.85)

include(CheckLibraryExists)
check_library_exists("${SQLITE_LINK_LIBRARIES}" sqlite3_preupdate_hook "" IKV_HAS_PREUPDATE_HOOK)
if(NOT IKV_HAS_PREUPDATE_HOOK)
  message(FATAL_ERROR "SQLite must be built with SQLITE_ENABLE_PREUPDATE_HOOK, as Debian's package is")
endif()

# Use the hardening options that the compiler and the target support.
# tests/integration/security/test_hardening.py checks the resulting program.
include(CheckCCompilerFlag)
include(CheckCSourceCompiles)
include(CheckPIESupported)
check_pie_supported(LANGUAGES C)
check_c_compiler_flag(-fstack-clash-protection IKV_HAS_STACK_CLASH)
check_c_compiler_flag(-fcf-protection IKV_HAS_CF_PROTECTION)
set(CMAKE_REQUIRED_FLAGS "-O2 -Werror -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3")
check_c_source_compiles("#include <string.h>\nint main(void) { return 0; }" IKV_HAS_FORTIFY_3)
unset(CMAKE_REQUIRED_FLAGS)

# IKV_RELEASE is the version of the packages and programs. It comes from the commit, unless this build
# imitates the next release (tests/next). It is compiled into one generated file, so that a new commit
# rebuilds little. Tests and the simulator use PROJECT_VERSION instead; see base/version.h.
if(IKV_NEXT_RELEASE)
  set(IKV_RELEASE 99.0.0)
else()
  execute_process(COMMAND ${PROJECT_SOURCE_DIR}/scripts/lib/version
                  OUTPUT_VARIABLE IKV_RELEASE OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
endif()
file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/version.c CONTENT "#include \"base/version.h\"

const char *version_name(void) {
    return \"${IKV_RELEASE}\";
}
")
# Git appends to the reflog at each commit, also in a worktree. Depending on that file keeps the version
# current.
execute_process(COMMAND git rev-parse --git-path logs/HEAD WORKING_DIRECTORY ${PROJECT_SOURCE_DIR}
                OUTPUT_VARIABLE history OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
if(EXISTS "${PROJECT_SOURCE_DIR}/.git" AND history)
  get_filename_component(history "${history}" ABSOLUTE BASE_DIR ${PROJECT_SOURCE_DIR})
  if(EXISTS "${history}")
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${history})
  endif()
endif()

# Every target of the project uses these flags.
add_library(ikv_flags INTERFACE)
target_compile_definitions(ikv_flags INTERFACE _GNU_SOURCE IKV_VERSION="${PROJECT_VERSION}")
target_compile_options(ikv_flags INTERFACE
  -Wall -Wextra -Wshadow -Wconversion -Wstrict-prototypes -Wmissing-prototypes -Wvla -Wundef
  $<$<BOOL:${IKV_WERROR}>:-Werror>
  -fno-omit-frame-pointer -fstack-protector-strong
  $<$<BOOL:${IKV_HAS_STACK_CLASH}>:-fstack-clash-protection>
  $<$<BOOL:${IKV_HAS_CF_PROTECTION}>:-fcf-protection>)
target_link_options(ikv_flags INTERFACE -Wl,-z,relro,-z,now,-z,noexecstack -Wl,--build-id)
target_include_directories(ikv_flags INTERFACE ${PROJECT_SOURCE_DIR})
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND NOT IKV_SANITIZE)
  target_compile_options(ikv_flags INTERFACE -O2 ${IKV_DEBUG_INFO} -U_FORTIFY_SOURCE
                                             -D_FORTIFY_SOURCE=$<IF:$<BOOL:${IKV_HAS_FORTIFY_3}>,3,2>)
  # Link-time optimization saves the server a fifth of the CPU time of small commands. The other programs link
  # the same objects without it, which shortens the build.
  if(IKV_WHOLE_SERVER AND CMAKE_C_COMPILER_ID STREQUAL "GNU")
    set(is_part $<STREQUAL:$<TARGET_PROPERTY:TYPE>,STATIC_LIBRARY>)
    target_compile_options(ikv_flags INTERFACE
      $<${is_part}:-flto> $<${is_part}:-ffat-lto-objects> $<${is_part}:-fno-semantic-interposition>)
    target_link_options(ikv_flags INTERFACE
      $<IF:$<BOOL:$<TARGET_PROPERTY:IKV_WHOLE>>,-flto=auto,-fno-lto>)
  endif()
endif()
if(IKV_SANITIZE)
  target_compile_definitions(ikv_flags INTERFACE IKV_SANITIZED)
  target_compile_options(ikv_flags INTERFACE -O1 ${IKV_DEBUG_INFO} -fsanitize=${IKV_SANITIZE}
                                             -fno-sanitize-recover=all)
  target_link_options(ikv_flags INTERFACE -fsanitize=${IKV_SANITIZE})
endif()
if(IKV_FUZZ)
  target_compile_options(ikv_flags INTERFACE -fsanitize=fuzzer-no-link)
endif()
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
add_library(ikv_version OBJECT ${PROJECT_BINARY_DIR}/version.c)
target_link_libraries(ikv_version PRIVATE ikv_flags)

add_subdirectory(base)
# Static sanitizer runtimes, which are clang's default, start and run faster. The shared client library
# and its programs need the shared runtimes, and do not link `base`.
if(IKV_SANITIZE MATCHES "address" AND CMAKE_C_COMPILER_ID STREQUAL "GNU")
  target_link_options(base INTERFACE -static-libasan -static-libubsan)
endif()
add_subdirectory(os)
add_subdirectory(protocol)
add_subdirectory(backup)
add_subdirectory(formats)
add_subdirectory(raft)
add_subdirectory(node)
add_subdirectory(client)
if(IKV_TESTS AND NOT CMOCKA_FOUND)
  message(STATUS "Not building the tests and benchmarks: cmocka is not installed")
elseif(IKV_TESTS)
  include(tests/sim/bugs.cmake)
  add_subdirectory(chaos)
  add_subdirectory(bench/load)
  add_subdirectory(bench/bare)
  add_subdirectory(bench/rows)
  add_subdirectory(bench/slow_sync)
  enable_testing()
  add_subdirectory(tests)
endif()
add_subdirectory(packaging)
