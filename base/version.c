#include "base/version.h"

const char *version_name(void) {
    return IKV_VERSION;
}
