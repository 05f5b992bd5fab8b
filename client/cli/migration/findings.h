/* Reports what will not work as before the import. With --json, the functions also add their
 * findings to the object in cli->out. */
#pragma once

#include "client/cli/migration/migration.h"

/* Covers data that is skipped or changed, and in a dry run also how the source is used. */
void findings_report(struct migration *migration, bool in_json);
/* Prints only the skipped keys. */
void findings_report_skipped(const struct migration *migration);
/* Compares the size that a dry run has found with the quota. Returns an exit code. */
int findings_check_quota(struct migration *migration);
