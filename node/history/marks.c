#include "node/history/marks.h"

#include <stdio.h>

#include "base/crc32c.h"
#include "base/plural.h"
#include "base/utf8.h"

enum {
    CLOCK_STEP_S = 5, /* tolerance for rounding and clock adjustments in start times */
    FRESH_S = 60      /* a newly seen node gets a start event only below this uptime */
};

const char *mark_name(enum mark_kind kind) {
    static const char *const names[] = {
        "none",          "started",       "down",           "up",    "leads",       "disk_full",
        "disk_has_room", "backup_failed", "archive_failed", "level", "quarantined", "rebuilt"};
    _Static_assert(sizeof names / sizeof names[0] == MARK_KINDS, "a name for each");
    return names[kind];
}

unsigned marks_count_leads(const struct node_info *info) {
    unsigned n = 0;
    for (unsigned i = 0; i < info->n_shard_entries; i++) {
        n += node_info_shard(info, i)->leads;
    }
    return n;
}

struct emitter {
    marks_emit_fn emit;
    void *data;
    struct mark mark;
};

/* Text that does not fit ends after a whole word, with an ellipsis. A single word that would take
 * away more than half of the text, such as a path, is cut between two characters instead. */
static void copy_shortened(char to[MARK_TEXT_MAX + 1], const char *text) {
    static const char ellipsis[] = "\xE2\x80\xA6";
    if (strlen(text) <= MARK_TEXT_MAX) {
        slice_to_text(slice_of(text), to, MARK_TEXT_MAX + 1);
        return;
    }
    size_t size = utf8_valid_size(slice_make(text, MARK_TEXT_MAX - strlen(ellipsis)));
    const char *space = memrchr(text, ' ', size + 1);
    if (space != NULL && space - text >= MARK_TEXT_MAX / 2) {
        size = (size_t)(space - text);
    }
    memcpy(to, text, size);
    memcpy(to + size, ellipsis, sizeof ellipsis);
}

static void emit(struct emitter *emitter, enum mark_kind kind, uint64_t value, const char *text) {
    struct mark mark = emitter->mark;
    mark.kind = kind;
    mark.value = value;
    copy_shortened(mark.text, text);
    emitter->emit(emitter->data, &mark);
}

static void compare_start(struct seen *seen, const struct node_info *info, uint64_t wall_ms,
                          struct emitter *emitter) {
    uint64_t started_s = wall_ms / 1000 - info->uptime_s;
    if (started_s <= seen->started_s + (uint64_t)CLOCK_STEP_S) {
        return;
    }
    if (seen->started_s != 0 || info->uptime_s < FRESH_S) {
        struct emitter earlier = *emitter;
        earlier.mark.at_ms = started_s * 1000;
        emit(&earlier, MARK_STARTED, 0, info->version);
    }
    seen->started_s = (uint32_t)started_s;
}

static void compare_time(uint64_t *seen_ms, uint64_t reported_ms, enum mark_kind kind,
                         const struct emitter *emitter) {
    if (reported_ms == 0 || reported_ms == *seen_ms) {
        return;
    }
    /* The other node's clock may be ahead, and queries omit marks in the future. */
    struct emitter earlier = *emitter;
    earlier.mark.at_ms = reported_ms < earlier.mark.at_ms ? reported_ms : earlier.mark.at_ms;
    emit(&earlier, kind, 0, "");
    *seen_ms = reported_ms;
}

static void compare_few_leads(struct seen *seen, const struct node_info *info,
                              struct emitter *emitter) {
    uint64_t leads = 0;
    for (unsigned i = 0; i < LIMIT_FEW_SHARDS; i++) {
        leads |= (uint64_t)node_info_shard(info, i)->leads << i;
    }
    if ((leads & ~seen->leads) != 0) {
        emit(emitter, MARK_BECAME_LEADER, leads & ~seen->leads, "");
    }
    seen->leads = leads;
}

static void compare_many_leads(struct seen *seen, const struct node_info *info,
                               struct emitter *emitter) {
    unsigned n = marks_count_leads(info);
    char text[MARK_TEXT_MAX + 1];
    if (n > seen->leads) {
        snprintf(text, sizeof text, "%s", COUNTED(n, "shard"));
        emit(emitter, MARK_BECAME_LEADER, 0, text);
    }
    seen->leads = n;
}

static bool is_known_failure(const struct seen *seen, uint32_t sum) {
    unsigned i = 0;
    while (i < seen->n_backup_failures && seen->backup_failures[i] != sum) {
        i++;
    }
    return i < seen->n_backup_failures;
}

/* Reports repeat a backup failure while it lasts, so only new failures create a mark. */
static void compare_backup_failures(struct seen *seen, const struct node_info *info,
                                    struct emitter *emitter) {
    uint32_t sums[INFO_BACKUP_FAILURES] = {0};
    for (unsigned i = 0; i < info->n_backup_failures; i++) {
        const struct backup_failure_info *failure = &info->backup_failures[i];
        bool is_archive = strcmp(failure->task, "archive") == 0;
        char text[sizeof failure->host + sizeof ": " + sizeof failure->reason];
        sums[i] = crc32c(is_archive, failure->host, strlen(failure->host));
        if (!is_known_failure(seen, sums[i])) {
            struct slice reason = reason_strip_tag(failure->reason);
            snprintf(text, sizeof text, "%s: %.*s", failure->host, (int)reason.size,
                     (const char *)reason.data);
            emit(emitter, is_archive ? MARK_ARCHIVE_FAILED : MARK_BACKUP_FAILED, 0, text);
        }
    }
    memcpy(seen->backup_failures, sums, info->n_backup_failures * sizeof sums[0]);
    seen->n_backup_failures = info->n_backup_failures;
}

void marks_detect_events(struct seen *seen, const struct node_info *info, bool is_self,
                         uint64_t wall_ms, marks_emit_fn tell_mark, void *data) {
    struct emitter emitter = {
        .emit = tell_mark, .data = data, .mark = {.at_ms = wall_ms, .node = info->id}};
    compare_start(seen, info, wall_ms, &emitter);
    if (seen->is_down) {
        emit(&emitter, MARK_UP, 0, "");
        seen->is_down = false;
    }
    if (info->n_shards > LIMIT_FEW_SHARDS) {
        compare_many_leads(seen, info, &emitter);
    } else {
        compare_few_leads(seen, info, &emitter);
    }
    if (info->disk_is_full != seen->is_disk_full) {
        emit(&emitter, info->disk_is_full ? MARK_DISK_FULL : MARK_DISK_HAS_SPACE, 0, "");
        seen->is_disk_full = info->disk_is_full;
    }
    compare_time(&seen->quarantined_at_ms, info->quarantined_at_ms, MARK_QUARANTINED, &emitter);
    compare_time(&seen->rebuilt_at_ms, info->rebuilt_at_ms, MARK_REBUILT, &emitter);
    if (is_self && info->level > seen->level) {
        emit(&emitter, MARK_LEVEL, info->level, "");
        seen->level = (uint32_t)info->level;
    }
    if (is_self) {
        compare_backup_failures(seen, info, &emitter);
    }
}
