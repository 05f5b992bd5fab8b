/* A project's settings: its notify-keyspace-events flags and its limits.
 *
 * They are packed into the quota of a hidden project without keys, whose name is
 * PROJECT_OF_SETTINGS followed by the owner's name. Digests, snapshots, splits and backups
 * therefore cover them. */
#pragma once

#include "node/machine/catalog/catalog.h"

enum project_state { PROJECT_ACTIVE, PROJECT_READ_ONLY, PROJECT_SUSPENDED };

enum {
    SETTING_DEFAULT = -1,   /* The project has no value of its own. */
    SETTING_UNCHANGED = -2, /* only as an argument of PROJECT_SET_LIMITS */
    SETTING_MAX = 1000000
};

struct project_settings {
    int64_t notifications;
    int64_t state; /* enum project_state */
    int64_t rate;
    int64_t connections;
};

/* Returns the hidden project's name, which the caller frees. */
struct buffer settings_holder_name(struct slice owner);
/* Returns the hidden project, or NULL if the owner has never changed a setting. */
struct project *settings_holder(const struct projects *projects, struct slice owner);
/* Returns the defaults if `holder` is NULL. */
struct project_settings settings_of(const struct project *holder);
void settings_store(struct catalog *catalog, struct project *holder,
                    const struct project_settings *settings);
/* If `holder` is such a hidden project, updates its owner's `muted` and `state`. The owner has the
 * lower ID, so it is always loaded first. */
void settings_activate(struct catalog *catalog, const struct project *holder);
/* Call this before the holder, which may be NULL, is removed. */
void settings_retire(struct catalog *catalog, const struct project *holder);
