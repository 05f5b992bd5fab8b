/* Replaces the sandbox in builds without Lua. */
#include "node/sandbox/sandbox.h"

#include <stdlib.h>

int sandbox_main(void) {
    return EXIT_FAILURE;
}
