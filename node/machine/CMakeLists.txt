file(GLOB_RECURSE MACHINE_SOURCES CONFIGURE_DEPENDS *.c ${PROJECT_SOURCE_DIR}/node/tree/*.c)
add_library(machine STATIC ${MACHINE_SOURCES})
target_link_libraries(machine PUBLIC lsm protocol PkgConfig::SQLITE PkgConfig::CRYPTO m)
