file(GLOB_RECURSE LSM_SOURCES CONFIGURE_DEPENDS *.c)
add_library(lsm STATIC ${LSM_SOURCES})
target_link_libraries(lsm PUBLIC base os PkgConfig::SQLITE)
target_include_directories(lsm SYSTEM PRIVATE ${XXHASH_INCLUDE_DIRS})
