/* Imports from a Redis URL or a dump: the options, the order of the steps and the report. */
#pragma once

#include "client/cli/transfer/import_file.h"

int import_redis(struct cli *cli, const struct arguments *arguments, const char *source,
                 const struct import_mode *mode);
