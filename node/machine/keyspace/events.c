#include "node/machine/keyspace/events.h"

#include "base/assert.h"
#include "base/fair_share.h"
#include "base/limits.h"
#include "node/machine/catalog/notifications.h"

enum { RECORD_INDEX = 0x80, RECORD_PROJECT = 0x81, RECORD_MUTED = 0x82, RECORD_DATABASE = 0x83 };
enum {
    INDEX_SIZE = 1 + 8,
    PROJECT_HEADER_SIZE = 1 + 2,
    MUTED_SIZE = 1 + 2,
    DATABASE_SIZE = 1 + 1,
    EVENT_HEADER_SIZE = 1 + 4
};

void machine_events_free(struct machine_events *events) {
    buffer_free(&events->bytes);
}

/* The events of a small batch fit without a reallocation. */
enum { FIRST_CAPACITY = 512 };

static void put_event(struct buffer *bytes, enum machine_event_kind kind, struct slice key) {
    buffer_put_u8(bytes, (uint8_t)kind);
    buffer_put_bytes(bytes, key);
}

static void put_muted(struct buffer *bytes, uint16_t muted) {
    if (muted != 0) {
        buffer_put_u8(bytes, RECORD_MUTED);
        buffer_put_u16(bytes, muted);
    }
}

static void put_database(struct buffer *bytes, uint8_t database) {
    if (database != 0) {
        buffer_put_u8(bytes, RECORD_DATABASE);
        buffer_put_u8(bytes, database);
    }
}

static void put_index(struct machine_events *events) {
    buffer_put_u8(&events->bytes, RECORD_INDEX);
    buffer_put_u64(&events->bytes, events->index);
    events->last_index = events->index;
}

void machine_event_put_project(struct buffer *bytes, struct slice name) {
    buffer_put_u8(bytes, RECORD_PROJECT);
    buffer_put_u16(bytes, (uint16_t)name.size);
    buffer_append_slice(bytes, name);
}

static void put_project(struct machine_events *events, struct slice name) {
    events->project_at = events->bytes.size + PROJECT_HEADER_SIZE;
    events->project_size = name.size;
    machine_event_put_project(&events->bytes, name);
}

/* Whether this is the last recorded project. Compares names, because an ID could be reused. */
static bool is_last_project(const struct machine_events *events, struct slice name) {
    return events->bytes.size > 0 &&
           slice_equal(name,
                       slice_make(events->bytes.data + events->project_at, events->project_size));
}

static void discard_all(struct machine_events *events) {
    buffer_free(&events->bytes);
    events->lost = true;
}

static uint16_t muted_of(const struct project *project, enum machine_event_kind kind) {
    return (uint16_t)(project->owner->muted |
                      ((kind & MACHINE_EVENT_FOR_WATCHES) != 0 ? NOTIFY_ALL : 0) |
                      ((kind & MACHINE_EVENT_FOR_SUBSCRIBERS) != 0 ? MUTED_FOR_WATCHES : 0));
}

/* Returns the maximum size of an event's records. */
static size_t max_event_size(const struct project *project, enum machine_event_kind kind,
                             struct slice key) {
    return INDEX_SIZE + PROJECT_HEADER_SIZE + project->owner->name_size +
           (muted_of(project, kind) != 0 ? MUTED_SIZE : 0) +
           (project->database != 0 ? DATABASE_SIZE : 0) + EVENT_HEADER_SIZE + key.size;
}

static bool fits(const struct machine_events *events, size_t size) {
    return size <= events->limit_bytes && events->bytes.size <= events->limit_bytes - size;
}

/* Whether `size` more bytes fit in the project's fair share. */
static bool fits_fair_share(const struct machine_events *events, struct project *project,
                            size_t size) {
    if (project->events_from != events->from) {
        project->events_from = events->from;
        project->events_bytes = 0;
    }
    return fits(events, size) &&
           fair_share_allows_transient(events->limit_bytes, events->bytes.size + size,
                                       project->events_bytes + size);
}

/* Whether the last record is already a MACHINE_EVENT_UNKNOWN for this entry and project. */
static bool ends_with_gap(const struct machine_events *events, struct slice name) {
    return events->bytes.size > 0 && events->last_index == events->index &&
           events->bytes.data[events->last_at] == MACHINE_EVENT_UNKNOWN &&
           is_last_project(events, name);
}

static void put(struct machine_events *events, struct project *project,
                enum machine_event_kind kind, struct slice key) {
    struct slice name = project_name(project->owner);
    size_t before = events->bytes.size;
    bool same_project = is_last_project(events, name);
    buffer_reserve(&events->bytes,
                   max_event_size(project, kind, key) + (before == 0 ? FIRST_CAPACITY : 0));
    if (before == 0 || events->last_index != events->index) {
        put_index(events);
    }
    if (!same_project) {
        put_project(events, name);
    }
    put_muted(&events->bytes, muted_of(project, kind));
    put_database(&events->bytes, project->database);
    events->last_at = events->bytes.size;
    put_event(&events->bytes, kind, key);
    project->owner->events_bytes += events->bytes.size - before;
}

void machine_event_record(struct machine_events *events, struct project *project,
                          enum machine_event_kind kind, struct slice key) {
    if (events == NULL || events->lost || events->index <= events->after || project->is_staged) {
        return;
    }
    if (events->bytes.size == 0) {
        events->from = events->index;
    }
    if (fits_fair_share(events, project->owner, max_event_size(project, kind, key))) {
        put(events, project, kind, key);
    } else if (ends_with_gap(events, project_name(project->owner))) {
        return;
    } else if (fits(events, max_event_size(project, MACHINE_EVENT_UNKNOWN, (struct slice){0}))) {
        put(events, project->owner, MACHINE_EVENT_UNKNOWN, (struct slice){0});
    } else {
        discard_all(events);
    }
}

void machine_event_copy(struct buffer *bytes, const struct machine_event *event, bool with_index) {
    if (with_index) {
        buffer_put_u8(bytes, RECORD_INDEX);
        buffer_put_u64(bytes, event->index);
    }
    put_muted(bytes, event->muted);
    put_database(bytes, event->database);
    put_event(bytes, event->kind, event->key);
}

bool machine_event_next(struct slice bytes, struct machine_event_cursor *cursor,
                        struct machine_event *event) {
    ASSERT(cursor->offset <= bytes.size);
    uint16_t muted = 0;
    uint8_t database = 0;
    while (cursor->offset < bytes.size) {
        const uint8_t *record = bytes.data + cursor->offset;
        if (record[0] == RECORD_INDEX) {
            cursor->index = bytes_get_u64(record + 1);
            cursor->offset += INDEX_SIZE;
        } else if (record[0] == RECORD_PROJECT) {
            cursor->project_size = bytes_get_u16(record + 1);
            cursor->project_at = cursor->offset + PROJECT_HEADER_SIZE;
            cursor->offset += PROJECT_HEADER_SIZE + cursor->project_size;
        } else if (record[0] == RECORD_MUTED) {
            muted = bytes_get_u16(record + 1);
            cursor->offset += MUTED_SIZE;
        } else if (record[0] == RECORD_DATABASE) {
            database = record[1];
            cursor->offset += DATABASE_SIZE;
        } else {
            uint32_t key_size = bytes_get_u32(record + 1);
            *event = (struct machine_event){
                .index = cursor->index,
                .kind = (enum machine_event_kind)record[0],
                .project = slice_make(bytes.data + cursor->project_at, cursor->project_size),
                .key = slice_make(record + EVENT_HEADER_SIZE, key_size),
                .muted = muted,
                .database = database,
            };
            cursor->offset += EVENT_HEADER_SIZE + key_size;
            ASSERT(cursor->offset <= bytes.size);
            return true;
        }
    }
    return false;
}

bool machine_message_decode(struct slice key, struct slice *channel, struct slice *message) {
    struct reader reader = reader_make(key);
    *channel = reader_bytes(&reader);
    *message = reader_bytes(&reader);
    return reader_done(&reader);
}

bool machine_channel_is_reserved(struct slice name) {
    return slice_has_prefix(name, "__keyspace@") || slice_has_prefix(name, "__keyevent@");
}

static bool is_valid_event(uint8_t kind, struct slice key) {
    struct slice channel, message;
    switch (kind) {
    case MACHINE_EVENT_REVOKED:
        return key.size == sizeof(uint64_t);
    case MACHINE_EVENT_MESSAGE:
    case MACHINE_EVENT_SHARDED_MESSAGE:
        return machine_message_decode(key, &channel, &message);
    default:
        return kind >= MACHINE_EVENT_SET && kind < MACHINE_EVENT_END;
    }
}

bool machine_events_are_valid(struct slice bytes, uint64_t last) {
    struct reader reader = reader_make(bytes);
    uint64_t index = 0;
    bool has_project = false;
    while (reader.rest.size > 0 && !reader.failed) {
        uint8_t kind = reader_u8(&reader);
        if (kind == RECORD_INDEX) {
            index = reader_u64(&reader);
            continue;
        }
        if (kind == RECORD_PROJECT) {
            has_project = reader_take(&reader, reader_u16(&reader)).size <= LIMIT_PROJECT_NAME;
            continue;
        }
        if (kind == RECORD_MUTED) {
            (void)reader_u16(&reader);
            continue;
        }
        if (kind == RECORD_DATABASE && reader_u8(&reader) < LIMIT_DATABASES) {
            continue;
        }
        if (!is_valid_event(kind, reader_bytes(&reader)) || !has_project || index == 0 ||
            index > last) {
            return false;
        }
    }
    return reader_done(&reader);
}
