/* This file is compiled again after every commit, so it contains nothing else. */
#include "client/include/invoke_kv.h"

const char *ikv_version(void) {
    return IKV_VERSION;
}
