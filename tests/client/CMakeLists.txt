# Programs that tests/integration/clients/test_client_library.py runs against clusters.
file(GLOB CLIENT_PROGRAMS CONFIGURE_DEPENDS *.c)
foreach(source ${CLIENT_PROGRAMS})
  get_filename_component(name ${source} NAME_WE)
  add_executable(client_${name} ${source})
  target_link_libraries(client_${name} PRIVATE ikv_flags invokekv_shared)
endforeach()

target_link_libraries(client_beside_hiredis PRIVATE PkgConfig::HIREDIS)
