# Embeds the committed files of console/dist in the program. Each is compressed and then included by the
# assembler, so the build needs none of the console's tools.
find_program(GZIP gzip REQUIRED)
set(folder ${CMAKE_CURRENT_BINARY_DIR}/assets)
file(GLOB names RELATIVE ${PROJECT_SOURCE_DIR}/console/dist CONFIGURE_DEPENDS
     ${PROJECT_SOURCE_DIR}/console/dist/*)
set(declarations "")
set(rows "")
set(packed "")
set(number 0)
foreach(name ${names})
  set(source ${PROJECT_SOURCE_DIR}/console/dist/${name})
  set(target ${folder}/${name}.gz)
  add_custom_command(OUTPUT ${target} DEPENDS ${source} VERBATIM
                     COMMAND ${CMAKE_COMMAND} -E make_directory ${folder}
                     COMMAND sh -c "\"$1\" -9nc < \"$2\" > \"$3\"" sh ${GZIP} ${source} ${target})
  # A compiler cache may not see the assembler's inputs, so the source must change with them.
  file(SHA256 ${source} hash)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${source})
  string(APPEND declarations
         "/* ${hash} */\n"
         "extern const uint8_t asset_${number}[], asset_${number}_end[];\n"
         "__asm__(\".section .rodata\\n\"\n"
         "        \".global asset_${number}, asset_${number}_end\\n\"\n"
         "        \"asset_${number}: .incbin \\\"${target}\\\"\\n\"\n"
         "        \"asset_${number}_end: .byte 0\\n\"\n"
         "        \".previous\\n\");\n")
  string(APPEND rows "    {\"${name}\", asset_${number}, asset_${number}_end},\n")
  list(APPEND packed ${target})
  math(EXPR number "${number} + 1")
endforeach()
file(CONFIGURE OUTPUT ${folder}/assets_table.c @ONLY CONTENT
"#include \"node/http/server/assets.h\"

@declarations@
const struct asset_entry asset_table[] = {
@rows@    {0},
};
")
set_source_files_properties(${folder}/assets_table.c PROPERTIES OBJECT_DEPENDS "${packed}")
target_sources(node PRIVATE ${folder}/assets_table.c)
