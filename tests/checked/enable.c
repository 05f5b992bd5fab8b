/* Replaces base/checked.c at link time. */
#include "base/checked.h"

bool checks_enabled(void) {
    return true;
}
