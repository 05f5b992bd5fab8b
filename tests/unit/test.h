/* TEST(name) { ... } defines and registers a unit test. Tests run in source order. test.c provides
 * main(), unless the program has its own that calls tests_run(). */
#pragma once

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define TEST(name) TEST_WITH(name, NULL, NULL)

/* `setup` runs before the test and can store a fixture in `*state`. `teardown` runs after it. */
#define TEST_WITH(name, setup, teardown)                                                           \
    static void test_##name(void **state);                                                         \
    __attribute__((constructor)) static void add_##name(void) {                                    \
        tests_add(&(struct CMUnitTest){#name, test_##name, setup, teardown, NULL});                \
    }                                                                                              \
    static void test_##name(void **state __attribute__((unused)))

void tests_add(const struct CMUnitTest *test);

/* Returns how many failed. Both functions may be NULL; they run before the first test and after the
 * last one. */
int tests_run(CMFixtureFunction setup, CMFixtureFunction teardown);

/* Prints and returns the seed of a randomized test: IKV_TEST_SEED, or 1 if that is not set. */
uint64_t tests_seed(void);

/* Returns `soak` if IKV_TEST_SEED is set, as it is in scripts/soak, and otherwise `gate`. */
unsigned tests_rounds(unsigned gate, unsigned soak);
