/* Imports from a Redis URL or an RDB file: the options, the connection and the report. */
#pragma once

#include "client/cli/transfer/import_file.h"

int import_redis(struct cli *cli, const struct arguments *arguments, const char *source,
                 const struct import_mode *mode);
