# CPack runs this script after it has built the packages. It makes two changes for which CPack has no option.
function(add_built_using control)
  execute_process(COMMAND dpkg-query --search ${CPACK_IKV_EMBEDDED}
                  OUTPUT_VARIABLE owners COMMAND_ERROR_IS_FATAL ANY)
  string(REGEX REPLACE ": [^\n]*\n" ";" owners "${owners}")
  execute_process(COMMAND dpkg-query --show [[--showformat=${source:Package} (= ${source:Version}), ]] ${owners}
                  OUTPUT_VARIABLE sources COMMAND_ERROR_IS_FATAL ANY)
  string(REGEX REPLACE ", $" "" sources "${sources}")
  file(READ ${control} fields)
  string(STRIP "${fields}" fields)
  file(WRITE ${control} "${fields}\nBuilt-Using: ${sources}\n")
endfunction()

foreach(package ${CPACK_PACKAGE_FILES})
  if(NOT package MATCHES "/(invoke-kv|libinvokekv[0-9]+)_[^/]*\\.deb$")
    continue()
  endif()
  set(tree ${package}.tree)
  execute_process(COMMAND dpkg-deb --raw-extract ${package} ${tree} COMMAND_ERROR_IS_FATAL ANY)
  if(package MATCHES "/invoke-kv_[^/]*$")
    add_built_using(${tree}/DEBIAN/control)
  else()
    # These scripts only call ldconfig, which the trigger in packaging/CMakeLists.txt does already.
    file(REMOVE ${tree}/DEBIAN/postinst ${tree}/DEBIAN/postrm)
  endif()
  execute_process(COMMAND dpkg-deb --root-owner-group --build ${tree} ${package}
                  OUTPUT_QUIET COMMAND_ERROR_IS_FATAL ANY)
  file(REMOVE_RECURSE ${tree})
endforeach()
