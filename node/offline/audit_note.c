#include "node/offline/audit_note.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "node/process/audit_log.h"
#include "node/process/logging.h"
#include "os/clock.h"
#include "os/fs.h"
#include "os/whole_file.h"

static const char name[] = "audit";
static const char magic[] = "IKVAUDIT";

void audit_note_save(const struct config *config, const char *action) {
    const char *sudo_user = getenv("SUDO_USER");
    struct buffer bytes = {0};
    struct error error;
    char user[CREDENTIAL_NAME_MAX + 1];
    if (sudo_user != NULL) {
        snprintf(user, sizeof user, "sudo:%s", sudo_user);
    } else {
        snprintf(user, sizeof user, "uid:%u", (unsigned)getuid());
    }
    whole_file_begin(&bytes, magic);
    buffer_put_bytes(&bytes, slice_of(action));
    buffer_put_bytes(&bytes, slice_of(user));
    buffer_put_u64(&bytes, clock_wall_ms() / 1000);
    if (whole_file_replace(config->data_dir, name, &bytes, &error) != ERROR_NONE) {
        say_warn("cannot save an audit record", "reason=%s detail=%s", error.message,
                 "this offline command will be missing from the audit log");
    }
    buffer_free(&bytes);
}

static enum error_code publish(const struct config *config, struct reader *body,
                               struct error *error) {
    struct audit_record record = {.protocol = "local"};
    struct slice action = reader_bytes(body);
    struct slice user = reader_bytes(body);
    time_t seconds = (time_t)reader_u64(body);
    struct tm utc;
    if (!reader_done(body) || gmtime_r(&seconds, &utc) == NULL) {
        return whole_file_malformed(config->data_dir, name, error);
    }
    snprintf(record.action, sizeof record.action, "%.*s", (int)action.size,
             (const char *)action.data);
    snprintf(record.credential, sizeof record.credential, "%.*s", (int)user.size,
             (const char *)user.data);
    snprintf(record.target, sizeof record.target, "%s", config->cluster);
    (void)strftime(record.detail, sizeof record.detail, "%Y-%m-%dT%H:%M:%SZ", &utc);
    audit_log_write(NULL, &record);
    return ERROR_NONE;
}

void audit_note_publish(const struct config *config) {
    struct buffer bytes = {0};
    struct reader body;
    struct error error;
    char path[PATH_MAX];
    bool found = false;
    enum error_code code =
        whole_file_load(config->data_dir, name, magic, &bytes, &body, &found, &error);
    if (code == ERROR_NONE && found) {
        code = publish(config, &body, &error);
    }
    if (code != ERROR_NONE) {
        say_warn("cannot read a saved audit record", "reason=%s detail=%s", error.message,
                 "an earlier offline command is missing from the audit log");
    } else if (found && whole_file_path(path, config->data_dir, name, &error) == ERROR_NONE) {
        (void)fs_unlink(path); /* After a failure, the next start repeats the record. */
    }
    buffer_free(&bytes);
}
