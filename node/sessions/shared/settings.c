#include "node/sessions/shared/settings.h"

int64_t session_setting_default(const struct session_host *host, enum project_setting_id id) {
    const int64_t defaults[PROJECT_SETTING_COUNT] = {
#define FIXED(value) (value)
#define CONFIGURED(field) (int64_t) host->limits.field
#define PROJECT_SETTING(id_, level, name, option, values, default_, ...) (default_),
#define CUSTOM_SETTING(...) SETTING_UNSET,
#include "protocol/project_settings.def"
    };
    return defaults[id];
}

int64_t session_setting(const struct session_host *host, enum project_setting_id id,
                        struct slice record, unsigned database) {
    int64_t value = setting_get(&project_settings[id], record, database);
    return value != SETTING_UNSET ? value : session_setting_default(host, id);
}
