/* The eviction policies and messages of imports. Both functions return an exit code. */
#pragma once

#include "client/cli/cli.h"
#include "formats/transfer/evictions.h"

/* Prints nothing without evictions, an error if imported keys may be missing, and else a warning.
 */
int import_eviction_report(const struct cli *cli, const struct import_evictions *evictions,
                           bool is_dry);
/* Gives the project the policies of a list such as `1=allkeys-lru`, which may be empty. */
int import_eviction_set_policies(struct cli *cli, struct slice list);
