# chaos-workload: clients through libinvokekv and over plain RESP connections.
file(GLOB WORKLOAD_SOURCES CONFIGURE_DEPENDS *.c)
add_executable(chaos-workload ${WORKLOAD_SOURCES})
target_link_libraries(chaos-workload PRIVATE ikv_flags ikv_chaos_check protocol invokekv_static)
