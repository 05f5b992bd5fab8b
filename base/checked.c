#include "base/checked.h"

bool checks_enabled(void) {
    return false;
}
