#include "node/cluster/upgrade/timer_file.h"

#include "os/whole_file.h"

static const char name[] = "level";
static const char magic[] = "IKVLEVEL";

enum error_code upgrade_timer_load(const char *dir, const struct identity *identity, unsigned level,
                                   struct upgrade_timer *timer, struct error *error) {
    struct buffer bytes = {0};
    struct reader body;
    bool found = false;
    *timer = (struct upgrade_timer){.after_ms = UPGRADE_DEFAULT_AFTER_MS};
    enum error_code code = whole_file_load(dir, name, magic, &bytes, &body, &found, error);
    if (code == ERROR_NONE && found) {
        uint64_t boot = reader_u64(&body);
        bool is_same = reader_u32(&body) == level && boot + 1 == identity->boot;
        uint64_t known_ms = reader_u64(&body);
        uint64_t after_ms = reader_u64(&body);
        uint64_t setting = reader_u64(&body);
        if (reader_done(&body)) {
            *timer = (struct upgrade_timer){
                .known_ms = is_same ? known_ms : 0, .after_ms = after_ms, .setting = setting};
        } else {
            code = whole_file_malformed(dir, name, error);
        }
    }
    buffer_free(&bytes);
    return code;
}

enum error_code upgrade_timer_save(const char *dir, uint64_t boot, unsigned level,
                                   const struct upgrade_timer *timer, struct error *error) {
    struct buffer bytes = {0};
    whole_file_begin(&bytes, magic);
    buffer_put_u64(&bytes, boot);
    buffer_put_u32(&bytes, level);
    buffer_put_u64(&bytes, timer->known_ms);
    buffer_put_u64(&bytes, timer->after_ms);
    buffer_put_u64(&bytes, timer->setting);
    enum error_code code = whole_file_replace(dir, name, &bytes, error);
    buffer_free(&bytes);
    return code;
}
