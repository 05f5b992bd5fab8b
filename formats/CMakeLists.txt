# The import and export file formats, which the command line and the server share.
file(GLOB_RECURSE FORMATS_SOURCES CONFIGURE_DEPENDS *.c)
add_library(formats STATIC ${FORMATS_SOURCES})
target_link_libraries(formats PUBLIC os PRIVATE m)
target_include_directories(formats SYSTEM PRIVATE ${XXHASH_INCLUDE_DIRS})
