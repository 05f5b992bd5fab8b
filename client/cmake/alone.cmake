# Provides the settings of the top-level CMakeLists.txt when the library is built alone.
if(NOT CMAKE_BUILD_TYPE AND NOT CMAKE_CONFIGURATION_TYPES)
  set(CMAKE_BUILD_TYPE Release)
endif()
set(CMAKE_C_STANDARD 11)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)

find_package(PkgConfig REQUIRED)
# These targets must be visible wherever the static library is linked, also outside this folder.
if(NOT TARGET Threads::Threads)
  find_package(Threads REQUIRED)
  set_target_properties(Threads::Threads PROPERTIES IMPORTED_GLOBAL TRUE)
endif()
pkg_check_modules(HIREDIS REQUIRED IMPORTED_TARGET GLOBAL hiredis>=0.14)
pkg_check_modules(OPENSSL REQUIRED IMPORTED_TARGET GLOBAL openssl>=3.0)

add_library(ikv_flags INTERFACE)
target_compile_definitions(ikv_flags INTERFACE _GNU_SOURCE IKV_VERSION="${PROJECT_VERSION}")
get_filename_component(CLIENT_ROOT ${CMAKE_CURRENT_SOURCE_DIR} DIRECTORY)
target_include_directories(ikv_flags INTERFACE ${CLIENT_ROOT})
