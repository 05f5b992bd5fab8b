/* Parses /etc/invoke-kv/backup.conf, which sets the backup target, schedule and retention in the
 * syntax of base/settings_text.h. Scheduled backups and `invoke-kvd restore` both read it. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

/* A zeroed struct is valid. The strings are owned, and are NULL if not set. */
struct backup_settings {
    char *target; /* NULL: no backups are made */
    char *key_file;
    char *credentials;
    char *client;       /* path of the client configuration for reaching the cluster */
    char *scratch;      /* directory in which backups are assembled and verified */
    uint64_t rate;      /* transfer limit in bytes per second */
    unsigned at_minute; /* local time of the daily backup, in minutes after midnight */
    unsigned keep_daily;
    unsigned keep_weekly;
    unsigned keep_monthly;
    unsigned keep_archive_days; /* 0: as long as the oldest backup */
    bool read_only;             /* the target is only a source of restores */
};

/* Errors include `name` and the line number. The caller must free the settings even on failure, in
 * which case `target` and `client` are still set if they could be parsed. */
enum error_code backup_settings_parse(const char *name, struct slice file,
                                      struct backup_settings *settings, struct error *error);
enum error_code backup_settings_read(const char *path, struct backup_settings *settings,
                                     struct error *error);
void backup_settings_free(struct backup_settings *settings);
