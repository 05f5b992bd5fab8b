/* Copies the source's changes in rounds, from the end of the scan to the end of the cutover. */
#pragma once

#include "client/cli/migration/migration.h"

/* Afterwards, the copy is exact if `late_keys` is empty. */
int follow_source(struct migration *migration);
/* Names the late keys and clients, and with `in_json` also adds them to the result object. */
void follow_report_writers(struct migration *migration, bool in_json);
