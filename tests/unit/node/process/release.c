/* Which releases work side by side. */
#include "node/process/release.h"
#include "tests/unit/test.h"

TEST(only_neighbours_run_side_by_side) {
    assert_true(release_is_compatible(1, 1));
    assert_true(release_is_compatible(1, 2));
    assert_true(release_is_compatible(2, 1));
    assert_false(release_is_compatible(1, 3));
    assert_false(release_is_compatible(3, 1));
    assert_false(release_is_compatible(0, UINT32_MAX));
}
