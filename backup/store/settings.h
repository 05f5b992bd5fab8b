/* /etc/invoke-kv/backup.conf: where backups go and how long they stay, as base/settings_text.h
 * reads it. Both the timer of the package and `invoke-kvd restore` take it. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

/* A zeroed struct is valid. Texts are owned, and NULL when the file does not say them. */
struct backup_settings {
    char *target; /* NULL: no backups are made */
    char *key_file;
    char *credentials;
    char *client;       /* configuration of invoke-kv, for a way into the cluster */
    char *scratch;      /* directory where backups are made and proved */
    uint64_t rate;      /* bytes a second that may go to and come from nodes and target */
    unsigned at_minute; /* of the day, by the host's clock: from then on one is due */
    unsigned keep_daily;
    unsigned keep_weekly;
    unsigned keep_monthly;
    unsigned keep_archive_days; /* 0: as long as the oldest backup */
};

/* The message names `name` and the line. The caller frees the settings, after a failure too, when
 * they still have `target` and `client`, as far as the file can be read. */
enum error_code backup_settings_parse(const char *name, struct slice file,
                                      struct backup_settings *settings, struct error *error);
enum error_code backup_settings_read(const char *path, struct backup_settings *settings,
                                     struct error *error);
void backup_settings_free(struct backup_settings *settings);
