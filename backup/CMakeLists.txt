# Backup formats and targets. libcurl depends on two dozen libraries, so it is loaded only when an s3://
# target is opened. The build needs only its headers.
file(GLOB_RECURSE BACKUP_SOURCES CONFIGURE_DEPENDS *.c)
add_library(backup STATIC ${BACKUP_SOURCES})
target_link_libraries(backup PUBLIC protocol os PRIVATE PkgConfig::EXPAT ${CMAKE_DL_LIBS})
if(CURL_FOUND)
  target_compile_definitions(backup PRIVATE STORE_HAS_CURL)
  target_include_directories(backup PRIVATE ${CURL_INCLUDE_DIRS})
endif()
