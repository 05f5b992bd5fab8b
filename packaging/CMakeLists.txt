# Debian packages, made by scripts/package: `cpack -G DEB` in a build with the prefix /usr.
include(GNUInstallDirs)
set(DEB ${CMAKE_CURRENT_SOURCE_DIR}/deb)
set(PAGES ${CMAKE_CURRENT_BINARY_DIR})
string(TIMESTAMP PAGE_DATE "%Y-%m-%d" UTC)

# The revision distinguishes packages of one version that were built for different Debian releases.
set(IKV_PACKAGE_RELEASE 1 CACHE STRING "Revision of the packages, such as 1+deb12")
set(IKV_PACKAGE_CONTACT "The authors of invoke-kv <invoke-kv@invalid>" CACHE STRING
    "Maintainer of the packages: who builds them")
file(CONFIGURE OUTPUT ${PAGES}/changelog.Debian CONTENT "invoke-kv (${IKV_RELEASE}-${IKV_PACKAGE_RELEASE}) unstable; urgency=medium

  * Release ${IKV_RELEASE}.

 -- ${IKV_PACKAGE_CONTACT}  Thu, 01 Jan 2026 00:00:00 +0000
" @ONLY)

# --- what is installed besides programs and libraries --------------------------------------------
install(TARGETS invoke-kvd RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT server)
install(FILES systemd/invoke-kv.service systemd/invoke-kv-archive.service
              systemd/invoke-kv-backup.service systemd/invoke-kv-backup.timer
        DESTINATION lib/systemd/system COMPONENT server)
install(FILES systemd/sysusers.conf RENAME invoke-kv.conf
        DESTINATION lib/sysusers.d COMPONENT server)
install(FILES systemd/tmpfiles.conf RENAME invoke-kv.conf
        DESTINATION lib/tmpfiles.d COMPONENT server)
install(FILES invoke-kvd.conf backup.conf DESTINATION ${CMAKE_INSTALL_FULL_SYSCONFDIR}/invoke-kv
        PERMISSIONS OWNER_READ OWNER_WRITE GROUP_READ WORLD_READ COMPONENT server)

# Manual pages. The configuration's page is generated from the server's description of its keys.
configure_file(man/invoke-kvd.8.in ${PAGES}/invoke-kvd.8 @ONLY)
configure_file(man/invoke-kvd.conf.5.in ${PAGES}/invoke-kvd.conf.5.head @ONLY)
add_custom_command(
  OUTPUT ${PAGES}/invoke-kvd.conf.5
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/man/make-config-page $<TARGET_FILE:invoke-kvd>
          ${PAGES}/invoke-kvd.conf.5.head > ${PAGES}/invoke-kvd.conf.5
  DEPENDS invoke-kvd man/make-config-page ${PAGES}/invoke-kvd.conf.5.head VERBATIM)
function(compressed file)
  get_filename_component(name ${file} NAME)
  add_custom_command(OUTPUT ${PAGES}/${name}.gz COMMAND gzip -9nc ${file} > ${PAGES}/${name}.gz
                     DEPENDS ${file} VERBATIM)
  set(COMPRESSED ${COMPRESSED} ${PAGES}/${name}.gz PARENT_SCOPE)
endfunction()
compressed(${PAGES}/invoke-kvd.8)
compressed(${PAGES}/invoke-kvd.conf.5)
compressed(${PAGES}/changelog.Debian)
add_custom_target(packaging_pages ALL DEPENDS ${COMPRESSED})
install(FILES ${PAGES}/invoke-kvd.8.gz DESTINATION ${CMAKE_INSTALL_MANDIR}/man8 COMPONENT server)
install(FILES ${PAGES}/invoke-kvd.conf.5.gz DESTINATION ${CMAKE_INSTALL_MANDIR}/man5 COMPONENT server)
# The runbook links to other pages of the manual, so the package includes them all.
install(DIRECTORY ${PROJECT_SOURCE_DIR}/docs/ DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/invoke-kv
        COMPONENT server FILES_MATCHING PATTERN "*.md")
install(FILES deb/README.Debian haproxy.cfg ${PROJECT_SOURCE_DIR}/monitoring/alerts.yml
              ${PROJECT_SOURCE_DIR}/monitoring/grafana-dashboard.json
        DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/invoke-kv COMPONENT server)

# --- packages -------------------------------------------------------------------------------------
set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_NAME invoke-kv)
set(CPACK_PACKAGE_VENDOR "invoke-kv")
set(CPACK_PACKAGE_CONTACT ${IKV_PACKAGE_CONTACT})
set(CPACK_PACKAGE_VERSION ${IKV_RELEASE})
set(CPACK_PACKAGE_DIRECTORY ${PROJECT_BINARY_DIR}/packages)
set(CPACK_PACKAGE_HOMEPAGE_URL "")
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_COMPONENTS_ALL server cli library client)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_RELEASE ${IKV_PACKAGE_RELEASE})
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_DEBIAN_PACKAGE_PRIORITY optional)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
# Strip the programs, and put their debug symbols in -dbgsym packages.
set(CPACK_DEBIAN_DEBUGINFO_PACKAGE ON)

set(CPACK_COMPONENT_SERVER_GROUP main)
set(CPACK_COMPONENT_CLI_GROUP main)
set(CPACK_COMPONENT_LIBRARY_GROUP library)
set(CPACK_COMPONENT_CLIENT_GROUP dev)

set(CPACK_DEBIAN_MAIN_PACKAGE_NAME invoke-kv)
set(CPACK_DEBIAN_MAIN_PACKAGE_SECTION database)
# The upper bound admits Debian's revisions of the tested libraft, but no snapshot such as 0.22.1+git20251204.
set(CPACK_DEBIAN_MAIN_PACKAGE_DEPENDS
    "systemd | systemd-standalone-sysusers, libraft0 (>= ${IKV_TESTED_RAFT}), libraft0 (<< ${IKV_TESTED_RAFT}+)")
# upgrade.yml reads the feature level to decide whether a cluster can be downgraded to this release.
if(IKV_NEXT_RELEASE)
  file(STRINGS ${PROJECT_SOURCE_DIR}/tests/next/release.c level REGEX "^#define RELEASE_LEVEL ")
else()
  file(STRINGS ${PROJECT_SOURCE_DIR}/node/machine/codec/state.h level REGEX "MACHINE_LEVEL_MAX = ")
endif()
if(NOT level MATCHES "([0-9]+)[^0-9]*$")
  message(FATAL_ERROR "the packages do not find the release's feature level")
endif()
set(PACKAGE_LEVEL ${CMAKE_MATCH_1})
set(CPACK_DEBIAN_MAIN_PACKAGE_PROVIDES "invoke-kv-level (= ${PACKAGE_LEVEL})")
# libcurl is loaded only for S3 targets.
set(CPACK_DEBIAN_MAIN_PACKAGE_RECOMMENDS "libcurl4")
set(CPACK_DEBIAN_MAIN_DESCRIPTION "replicated key-value store that speaks the Redis protocol
Three or more nodes agree on every write through Raft before it is
acknowledged: any one node of three can die at any moment, and nothing
acknowledged is lost.

This package has the server, invoke-kvd, and the command line, invoke-kv.")
set(CPACK_DEBIAN_MAIN_PACKAGE_CONTROL_EXTRA ${DEB}/postinst ${DEB}/conffiles)
# These maintainer scripts get the package's version and level, and the text of common.sh.
set(PACKAGE_VERSION ${IKV_RELEASE}-${IKV_PACKAGE_RELEASE})
file(READ ${DEB}/common.sh common)
foreach(name preinst prerm postrm)
  file(READ ${DEB}/${name} script)
  string(REPLACE "# shellcheck source=common.sh\n. ./common.sh\n" "\n${common}" script "${script}")
  file(CONFIGURE OUTPUT ${PAGES}/${name} CONTENT "${script}" @ONLY)
  list(APPEND CPACK_DEBIAN_MAIN_PACKAGE_CONTROL_EXTRA ${PAGES}/${name})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${DEB}/${name} ${DEB}/common.sh)
endforeach()

set(CPACK_DEBIAN_LIBRARY_PACKAGE_NAME libinvokekv${PROJECT_VERSION_MAJOR})
set(CPACK_DEBIAN_LIBRARY_PACKAGE_SECTION libs)
# Debian's own tools would generate these files from the soname. CPack adds scripts with a redundant call of
# ldconfig, which tidy.cmake removes.
file(CONFIGURE OUTPUT ${PAGES}/shlibs CONTENT
     "libinvokekv ${PROJECT_VERSION_MAJOR} libinvokekv${PROJECT_VERSION_MAJOR} (>= ${IKV_RELEASE})\n")
file(CONFIGURE OUTPUT ${PAGES}/triggers CONTENT "activate-noawait ldconfig\n")
set(CPACK_DEBIAN_LIBRARY_PACKAGE_CONTROL_EXTRA ${PAGES}/shlibs ${PAGES}/triggers)
set(CPACK_DEBIAN_LIBRARY_DESCRIPTION "client library of invoke-kv, a replicated key-value store
The library discovers shard leaders, follows failovers, and applies each write
at most once even if it is retried.

This package has the shared library.")

set(CPACK_DEBIAN_DEV_PACKAGE_NAME libinvokekv-dev)
set(CPACK_DEBIAN_DEV_PACKAGE_SECTION libdevel)
set(CPACK_DEBIAN_DEV_PACKAGE_DEPENDS
    "libinvokekv${PROJECT_VERSION_MAJOR} (= ${IKV_RELEASE}-${IKV_PACKAGE_RELEASE}), libhiredis-dev, libssl-dev")
set(CPACK_DEBIAN_DEV_DEBUGINFO_PACKAGE OFF)
set(CPACK_DEBIAN_DEV_DESCRIPTION "client library of invoke-kv, for development
The library discovers shard leaders, follows failovers, and applies each write
at most once even if it is retried.

This package has the headers, the static library, its manual page, and the
pkg-config and CMake configuration files.")

# Debian policy requires these files in every package.
foreach(pair "server;invoke-kv" "library;libinvokekv${PROJECT_VERSION_MAJOR}" "client;libinvokekv-dev")
  list(GET pair 0 component)
  list(GET pair 1 package)
  install(FILES deb/copyright ${PAGES}/changelog.Debian.gz
          DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/${package} COMPONENT ${component})
endforeach()

# One file of each library that is compiled into the programs. tidy.cmake derives Built-Using from them.
set(CPACK_IKV_EMBEDDED ${LUA_ARCHIVE} ${LUA_CJSON_ARCHIVE} ${LUA_BITOP_ARCHIVE} ${MSGPACK_ARCHIVE} ${HIREDIS_ARCHIVE}
                       ${XXHASH_INCLUDEDIR}/xxhash.h)
if(LLHTTP_SOURCE_DIR)
  list(APPEND CPACK_IKV_EMBEDDED ${LLHTTP_SOURCE_DIR}/llhttp.c)
endif()
list(FILTER CPACK_IKV_EMBEDDED EXCLUDE REGEX "-NOTFOUND$")
set(CPACK_POST_BUILD_SCRIPTS ${CMAKE_CURRENT_SOURCE_DIR}/deb/tidy.cmake)
include(CPack)
foreach(group main library dev)
  cpack_add_component_group(${group})
endforeach()
