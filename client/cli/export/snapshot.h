/* Exports a project as of one log entry. It backs up the project's shard into a temporary
 * directory, from which invoke-kvd reads the keys. */
#pragma once

#include "client/cli/commands.h"
#include "formats/transfer/export.h"

/* Passes the keys that --prefix and --db select to the exporter. Returns an exit code. */
int snapshot_export(struct cli *cli, const struct arguments *arguments, struct exporter *exporter);
