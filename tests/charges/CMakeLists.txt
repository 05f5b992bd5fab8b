# The program behind `bench/run charges`. The test only checks that every command has a form.
add_executable(bench-charges charges.c)
target_link_libraries(bench-charges PRIVATE unit_test node)
add_test(NAME unit/charge_forms COMMAND bench-charges ${CMAKE_CURRENT_SOURCE_DIR}/forms.txt)
