# The component `library` has the shared library, and `client` has the development files.
include(CMakePackageConfigHelpers)
set(CLIENT_CMAKE_DIR ${CMAKE_INSTALL_LIBDIR}/cmake/invokekv)

install(TARGETS invokekv_shared LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}
        COMPONENT library NAMELINK_COMPONENT client)
install(FILES ${CLIENT_ARCHIVE} DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT client)
install(FILES include/invoke_kv.h adapters/invoke_kv_uv.h
        DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT client)

configure_package_config_file(cmake/invokekv-config.cmake.in invokekv-config.cmake
  INSTALL_DESTINATION ${CLIENT_CMAKE_DIR} PATH_VARS CMAKE_INSTALL_LIBDIR CMAKE_INSTALL_INCLUDEDIR)
write_basic_package_version_file(invokekv-config-version.cmake
  VERSION ${PROJECT_VERSION} COMPATIBILITY SameMajorVersion)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/invokekv-config.cmake
              ${CMAKE_CURRENT_BINARY_DIR}/invokekv-config-version.cmake
        DESTINATION ${CLIENT_CMAKE_DIR} COMPONENT client)

# The prefix can still change at installation. A package is staged in a temporary directory, so it uses the
# configured prefix instead.
set(PC_IN ${CMAKE_CURRENT_SOURCE_DIR}/invokekv.pc.in)
set(PC_OUT ${CMAKE_CURRENT_BINARY_DIR}/invokekv.pc)
install(CODE "
  set(PREFIX \"\${CMAKE_INSTALL_PREFIX}\")
  if(PREFIX MATCHES /_CPack_Packages/)
    set(PREFIX \"${CMAKE_INSTALL_PREFIX}\")
  endif()
  get_filename_component(PREFIX \"\${PREFIX}\" ABSOLUTE)
  get_filename_component(LIBDIR \"${CMAKE_INSTALL_LIBDIR}\" ABSOLUTE BASE_DIR \"\${PREFIX}\")
  get_filename_component(INCLUDEDIR \"${CMAKE_INSTALL_INCLUDEDIR}\" ABSOLUTE BASE_DIR \"\${PREFIX}\")
  set(IKV_RELEASE \"${IKV_RELEASE}\")
  configure_file(\"${PC_IN}\" \"${PC_OUT}\" @ONLY)" COMPONENT client)
install(FILES ${PC_OUT} DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT client)

# The manual page.
configure_file(man/libinvokekv.3.in libinvokekv.3 @ONLY)
set(CLIENT_PAGE ${CMAKE_CURRENT_BINARY_DIR}/libinvokekv.3)
add_custom_command(OUTPUT ${CLIENT_PAGE}.gz COMMAND gzip -9nc ${CLIENT_PAGE} > ${CLIENT_PAGE}.gz
                   DEPENDS ${CLIENT_PAGE} VERBATIM)
add_custom_target(invokekv_page ALL DEPENDS ${CLIENT_PAGE}.gz)
install(FILES ${CLIENT_PAGE}.gz DESTINATION ${CMAKE_INSTALL_MANDIR}/man3 COMPONENT client)
