file(GLOB OS_SOURCES CONFIGURE_DEPENDS *.c)
add_library(os STATIC ${OS_SOURCES})
target_link_libraries(os PUBLIC base)
# Programs that use waker_uv.c link libuv themselves.
target_include_directories(os PRIVATE ${UV_INCLUDE_DIRS})
