/* Combines a project's settings with this node's defaults. */
#pragma once

#include "node/sessions/host.h"
#include "protocol/project_settings.h"

int64_t session_setting_default(const struct session_host *host, enum project_setting_id id);
/* Returns the value in `record`, or else the default. A project's meter caches its record. */
int64_t session_setting(const struct session_host *host, enum project_setting_id id,
                        struct slice record, unsigned database);
