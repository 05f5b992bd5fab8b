# Requests that are derived from the command table, for the simulator and for unit/generated.
file(GLOB GENERATOR_SOURCES CONFIGURE_DEPENDS *.c)
add_library(ikv_generator OBJECT ${GENERATOR_SOURCES})
target_link_libraries(ikv_generator PRIVATE ikv_flags)
# See refusals.c.
target_link_options(ikv_generator INTERFACE LINKER:--wrap=request_check_begin)
