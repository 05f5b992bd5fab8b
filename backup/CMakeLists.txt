# Backup formats and targets. libcurl is loaded when an s3:// target is opened, so that nobody
# else pays for its two dozen libraries; its headers are enough to build.
file(GLOB_RECURSE BACKUP_SOURCES CONFIGURE_DEPENDS *.c)
add_library(backup STATIC ${BACKUP_SOURCES})
target_link_libraries(backup PUBLIC protocol os PRIVATE PkgConfig::EXPAT ${CMAKE_DL_LIBS})
if(CURL_FOUND)
  target_compile_definitions(backup PRIVATE STORE_HAS_CURL)
  target_include_directories(backup PRIVATE ${CURL_INCLUDE_DIRS})
endif()
