# A program that links these objects checks the server's invariants at every step. See base/checked.h.
file(GLOB CHECKED_SOURCES CONFIGURE_DEPENDS *.c)
add_library(ikv_checked OBJECT ${CHECKED_SOURCES})
target_link_libraries(ikv_checked PRIVATE ikv_flags)

# The test harnesses find the other programs relative to the server, so this one is built beside it.
add_executable(invoke-kvd-checked ${PROJECT_SOURCE_DIR}/node/main.c $<TARGET_OBJECTS:ikv_version>)
target_link_libraries(invoke-kvd-checked PRIVATE ikv_checked sandbox node)
set_target_properties(invoke-kvd-checked PROPERTIES
                      ENABLE_EXPORTS ON RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/node)
