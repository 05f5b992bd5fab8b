file(GLOB_RECURSE PROTOCOL_SOURCES CONFIGURE_DEPENDS *.c)
add_library(protocol STATIC ${PROTOCOL_SOURCES})
target_link_libraries(protocol PUBLIC base)
