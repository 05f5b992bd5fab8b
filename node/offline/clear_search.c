#include "node/offline/clear_search.h"

#include "formats/transfer/export.h"
#include "node/machine/codec/project_name.h"
#include "node/offline/apply_entry.h"

/* --- changed keys ----------------------------------------------------------------------------- */

static struct slice name_in_set(struct clear_search *search, unsigned database, struct slice key) {
    search->name.size = 0;
    buffer_put_u8(&search->name, (uint8_t)database);
    buffer_append_slice(&search->name, key);
    return buffer_slice(&search->name);
}

static void note_change(struct clear_search *search, unsigned database, struct slice key) {
    if (search->chosen.index == 0 || entries_is_internal_key(key)) {
        return;
    }
    search->has_too_many_changes |=
        key_set_memory(&search->changed) > CLEAR_SEARCH_CHANGED_BYTES_MAX;
    if (!search->has_too_many_changes) {
        key_set_add(&search->changed, name_in_set(search, database, key));
    }
}

bool clear_search_was_changed(struct clear_search *search, unsigned database, struct slice key) {
    return key_set_has(&search->changed, name_in_set(search, database, key));
}

/* --- clears ----------------------------------------------------------------------------------- */

static void choose(struct clear_search *search, struct found_clear clear) {
    search->chosen = clear;
    search->has_too_many_changes = false;
    key_set_free(&search->changed);
    search->changed = (struct key_set){0};
}

static uint64_t distance_ms(const struct clear_search *search, uint64_t wall_ms) {
    return wall_ms > search->near_ms ? wall_ms - search->near_ms : search->near_ms - wall_ms;
}

static bool is_better(const struct clear_search *search, uint64_t wall_ms) {
    uint64_t limit_ms = search->chosen.index != 0 ? distance_ms(search, search->chosen.wall_ms)
                                                  : CLEAR_SEARCH_TOLERANCE_MS;
    return search->near_ms == 0 || distance_ms(search, wall_ms) <= limit_ms;
}

static void note_clear(struct clear_search *search, uint32_t operation, unsigned databases) {
    if (search->chosen.index != 0 && search->chosen.wall_ms == search->wall_ms) {
        search->chosen.databases |= databases;
        return;
    }
    if (search->n_clears == 0 ||
        search->clears_ms[(search->n_clears - 1) % CLEAR_SEARCH_LISTED_MAX] != search->wall_ms) {
        search->clears_ms[search->n_clears++ % CLEAR_SEARCH_LISTED_MAX] = search->wall_ms;
    }
    if (is_better(search, search->wall_ms)) {
        choose(search, (struct found_clear){.index = search->index,
                                            .operation = operation,
                                            .wall_ms = search->wall_ms,
                                            .databases = databases});
    }
}

/* --- events ----------------------------------------------------------------------------------- */

static bool next_event(const struct clear_search *search, struct machine_event_cursor *cursor,
                       struct machine_event *event) {
    while (machine_event_next(buffer_slice(&search->events.bytes), cursor, event)) {
        if (slice_equal(event->project, search->project)) {
            return true;
        }
    }
    return false;
}

static bool names_key(const struct machine_event *event) {
    return event->kind != MACHINE_EVENT_CLEAR && event->kind != MACHINE_EVENT_REVOKED &&
           event->kind != MACHINE_EVENT_UNKNOWN && !machine_event_is_message(event);
}

/* A replay cannot stop within a transaction. The keys that one writes before it clears therefore
 * count as changed, or they would get an outdated value. */
static void consume_events(struct clear_search *search, uint32_t operation) {
    struct machine_event event;
    unsigned cleared = 0;
    for (struct machine_event_cursor cursor = {0}; next_event(search, &cursor, &event);) {
        cleared |= event.kind == MACHINE_EVENT_CLEAR ? 1U << event.database : 0;
    }
    if (cleared != 0) {
        note_clear(search, operation, cleared);
    }
    for (struct machine_event_cursor cursor = {0}; next_event(search, &cursor, &event);) {
        if (names_key(&event)) {
            note_change(search, event.database, event.key);
        }
    }
    search->events.bytes.size = 0;
}

/* --- operations ------------------------------------------------------------------------------- */

/* Returns the arguments that are nested commands: see node/machine/codec/command.h. */
static struct reader nested_commands(const struct command *command) {
    struct reader args = reader_make(command->args);
    if (command_is_script_effects(command->kind)) {
        (void)command_next_arg(&args);
    }
    if (command_has_trait(command->kind, TRAIT_WATCHES)) {
        for (uint64_t n = 2 * bytes_get_u64(command_next_arg(&args).data); n > 0; n--) {
            (void)command_next_arg(&args);
        }
    }
    return args;
}

/* Whether the command has run nested ones, rather than failed its condition. */
static bool has_run_nested(const struct command *command, const struct result_view *result) {
    if (command->kind == COMMAND_TRANSACTION) {
        return result->kind == RESULT_RESULTS;
    }
    if (command->kind == COMMAND_ATOMIC) {
        return result->kind == RESULT_ARRAY;
    }
    return command_is_script_effects(command->kind) && result->kind != RESULT_SCRIPT_CONFLICT;
}

static bool expires_at_once(const struct clear_search *search, const struct command *command) {
    uint64_t now_ms = command->expiry_mode == COMMAND_EXPIRY_AT ? search->batch.time_ms : 0;
    return command->expiry_mode != COMMAND_EXPIRY_NONE && command->expiry_ms <= now_ms;
}

/* Whether the command would have removed its first key, had that existed. */
static bool removes_first_key(const struct clear_search *search, const struct command *command,
                              const struct result_view *result) {
    switch (command->kind) {
    case COMMAND_GETDEL:
        return true;
    case COMMAND_SET:
        return expires_at_once(search, command) &&
               (command->flags & (COMMAND_FLAG_NX | COMMAND_CONDITIONS)) == 0;
    case COMMAND_EXPIRE:
        return expires_at_once(search, command) && command->flags == 0;
    case COMMAND_GETEX:
        return expires_at_once(search, command);
    case COMMAND_BITOP:
    case COMMAND_SCOMBINE_STORE:
    case COMMAND_ZCOMBINE_STORE:
    case COMMAND_ZRANGESTORE:
        return result->kind == RESULT_INTEGER && result->integer == 0;
    default:
        return false;
    }
}

static void note_deletions(struct clear_search *search, const struct command *command,
                           uint32_t n_keys) {
    for (struct reader keys = reader_make(command->args); n_keys > 0; n_keys--) {
        struct slice key = command_next_arg(&keys);
        if (slice_equal(key, search->marker) && search->marker_ms == 0) {
            search->marker_ms = search->batch.time_ms;
        }
        note_change(search, project_database(command->project), key);
    }
}

static void examine_command(struct clear_search *search, const struct command *command,
                            const struct result_view *result);

/* Whether the rest of the transaction applies to the keys of a replacement, not to live ones. */
static bool turns_to_staged_keys(const struct command *command) {
    struct reader args = reader_make(command->args);
    return command->kind == COMMAND_STAGE && bytes_get_u64(command_next_arg(&args).data) != 0 &&
           bytes_get_u64(command_next_arg(&args).data) == STAGE_USE;
}

/* Only the commands of a transaction have results of their own. */
static void examine_nested(struct clear_search *search, const struct command *outer,
                           const struct result_view *outer_result) {
    bool is_transaction = outer->kind == COMMAND_TRANSACTION;
    struct reader results = reader_make(outer_result->data);
    (void)reader_u32(&results); /* the count */
    for (struct reader nested = nested_commands(outer); nested.rest.size > 0;) {
        const struct command command = command_view(command_next_arg(&nested));
        if (turns_to_staged_keys(&command) || (is_transaction && results.rest.size == 0)) {
            return;
        }
        const struct result_view result = is_transaction ? result_next(&results) : *outer_result;
        examine_command(search, &command, &result);
    }
}

static void examine_command(struct clear_search *search, const struct command *command,
                            const struct result_view *result) {
    if (result->kind == RESULT_ERROR) {
        return;
    }
    if (command->kind == COMMAND_ONCE) {
        const struct command write = command_view(command_unwrap_once(command));
        examine_command(search, &write, result);
    } else if (command->kind == COMMAND_DELETE) {
        note_deletions(search, command, command->n_args);
    } else if (removes_first_key(search, command, result)) {
        note_deletions(search, command, 1);
    } else if (command->kind == COMMAND_PROJECT_DELETE) {
        /* The next project with this name may belong to another tenant. */
        choose(search, (struct found_clear){0});
        search->n_clears = 0;
    } else if (has_run_nested(command, result)) {
        examine_nested(search, command, result);
    }
}

static void examine_operation(void *data, uint32_t operation, const struct result *result) {
    struct clear_search *search = data;
    struct slice bytes = {0};
    for (; search->n_consumed < operation; search->n_consumed++) {
        bytes = command_batch_next_bytes(&search->batch);
    }
    consume_events(search, operation);
    if (result->kind != RESULT_ERROR && slice_equal(command_project(bytes), search->project)) {
        const struct command command = command_view(bytes);
        const struct result_view view = result_view_of(result);
        examine_command(search, &command, &view);
    }
}

/* --- entries ---------------------------------------------------------------------------------- */

enum error_code clear_search_examine(void *data, struct machine *machine, unsigned shard,
                                     const struct machine_entry *entry, bool *is_last,
                                     struct error *error) {
    struct clear_search *search = data;
    const struct operation_listener listener = {.data = search, .on_result = examine_operation};
    *is_last = false;
    if (entry->kind == MACHINE_COMMANDS) {
        enum error_code code = command_batch_decode(entry->payload, &search->batch, error);
        if (code != ERROR_NONE) {
            return code;
        }
        search->wall_ms = search->batch.time_ms + (uint64_t)search->batch.lag_ms;
    }
    search->index = entry->index;
    search->n_consumed = 0;
    search->events.limit_bytes = SIZE_MAX / 1024; /* The budget of a request limits its events. */
    machine_record_events(machine, &search->events);
    enum error_code code = offline_apply_entry(machine, shard, entry, NULL, &listener, error);
    machine_record_events(machine, NULL);
    consume_events(search, 0); /* those of expiries in an entry without operations */
    return code;
}

/* Copies a batch with only its first operations. */
static enum error_code truncate_batch(struct slice payload, uint32_t n_kept, struct buffer *out,
                                      struct error *error) {
    struct command_batch batch;
    enum error_code code = command_batch_decode(payload, &batch, error);
    if (code != ERROR_NONE) {
        return code;
    }
    for (uint32_t i = 0; i < n_kept; i++) {
        (void)command_batch_next_bytes(&batch);
    }
    size_t end = command_batch_size_without_wall(payload);
    buffer_append(out, payload.data, COMMAND_BATCH_HEADER_SIZE - sizeof(uint16_t));
    buffer_put_u16(out, (uint16_t)n_kept);
    buffer_append(out, payload.data + COMMAND_BATCH_HEADER_SIZE,
                  end - batch.rest.rest.size - COMMAND_BATCH_HEADER_SIZE);
    buffer_append(out, payload.data + end, payload.size - end);
    return ERROR_NONE;
}

/* Writes that were acknowledged together with the clear can precede it in its entry. */
enum error_code clear_search_stop_before(void *data, struct machine *machine, unsigned shard,
                                         const struct machine_entry *entry, bool *is_last,
                                         struct error *error) {
    const struct found_clear *clear = &((const struct clear_search *)data)->chosen;
    struct machine_entry kept = *entry;
    struct buffer truncated = {0};
    enum error_code code = ERROR_NONE;
    *is_last = entry->index == clear->index;
    if (*is_last) {
        code = truncate_batch(entry->payload, clear->operation - 1, &truncated, error);
        kept.payload = buffer_slice(&truncated);
    }
    code =
        code == ERROR_NONE ? offline_apply_entry(machine, shard, &kept, NULL, NULL, error) : code;
    buffer_free(&truncated);
    return code;
}

void clear_search_reset(struct clear_search *search) {
    key_set_free(&search->changed);
    buffer_free(&search->name);
    machine_events_free(&search->events);
    *search = (struct clear_search){
        .project = search->project, .marker = search->marker, .near_ms = search->near_ms};
}
