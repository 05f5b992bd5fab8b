file(GLOB_RECURSE RAFT_SOURCES CONFIGURE_DEPENDS *.c)
add_library(consensus STATIC ${RAFT_SOURCES})
target_link_libraries(consensus PUBLIC base os PkgConfig::UV PkgConfig::RAFT)
