# Examples, the command line, and the Node.js addon, with the flags of the project.
file(GLOB EXAMPLES CONFIGURE_DEPENDS examples/*.c)
foreach(source ${EXAMPLES})
  get_filename_component(name ${source} NAME_WE)
  add_executable(example_${name} ${source})
  target_link_libraries(example_${name} PRIVATE ikv_flags invokekv_shared)
endforeach()
add_subdirectory(cli)

# client/nodejs/scripts/build.js builds the Node.js addon. If the Node.js headers are installed, its sources
# are also compiled here, to check them with this project's warnings.
find_path(NODE_API_INCLUDE_DIR node_api.h
  HINTS ${CMAKE_CURRENT_SOURCE_DIR}/nodejs/node_modules/node-api-headers/include
  PATH_SUFFIXES node nodejs/src)
if(NODE_API_INCLUDE_DIR)
  file(GLOB ADDON_SOURCES CONFIGURE_DEPENDS nodejs/src/*.c)
  add_library(ikv_nodejs_addon OBJECT ${ADDON_SOURCES})
  target_link_libraries(ikv_nodejs_addon PRIVATE ikv_flags)
  target_include_directories(ikv_nodejs_addon PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/include)
  target_include_directories(ikv_nodejs_addon SYSTEM PRIVATE ${NODE_API_INCLUDE_DIR})
endif()
