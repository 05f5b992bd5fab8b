#include "tests/unit/test.h"

#include <stdlib.h>

#include "base/assert.h"

enum { TESTS_MAX = 128 };

static struct CMUnitTest tests[TESTS_MAX]; /* cmocka skips entries without a name */
static unsigned n_tests;

void tests_add(const struct CMUnitTest *test) {
    ASSERT(n_tests < TESTS_MAX);
    tests[n_tests++] = *test;
}

int tests_run(CMFixtureFunction setup, CMFixtureFunction teardown) {
    return cmocka_run_group_tests(tests, setup, teardown);
}

uint64_t tests_seed(void) {
    const char *text = getenv("IKV_TEST_SEED");
    unsigned long long seed = text != NULL ? strtoull(text, NULL, 10) : 1;
    print_message("IKV_TEST_SEED=%llu\n", seed);
    return seed;
}

unsigned tests_rounds(unsigned gate, unsigned soak) {
    return getenv("IKV_TEST_SEED") != NULL ? soak : gate;
}

__attribute__((weak)) int main(void) {
    return tests_run(NULL, NULL);
}
