/* The legacy single-file format, with the rows in a table `kv` next to the metadata tables. Earlier
 * releases stored shards this way. Exports still use it, because every release and plain SQLite can
 * read it. */
#pragma once

#include "node/machine/persist/instance.h"

/* Converts the closed legacy database at options->path to the current format. Its rows stay in
 * place until compactions replace them. A crash leaves either the complete old database or the
 * complete new one. */
enum error_code legacy_format_convert(const struct machine_options *options, struct error *error);
/* Implements lsm_options.verify_legacy for the machine `data`. */
enum error_code legacy_format_verify_step(void *data, struct legacy_verify_step step, bool *is_done,
                                          struct error *error);
