#include "node/machine/exec/stage.h"

#include "node/machine/catalog/evictor.h"
#include "node/machine/keyspace/key_walk.h"
#include "node/machine/keyspace/savepoint.h"

/* Replicas must agree on these two. The slack is for temporary keys, and ends with the commit. */
enum { LEASE_MS = 15 * 60 * 1000, SLACK_BYTES = 64 << 10 };
/* Watchers of a larger replacement get a gap instead of an event for each key. */
enum { ANNOUNCED_KEYS = 32 << 10, ANNOUNCED_BYTES = 64 << 20 };

/* ---- the lease ---- */

struct lease {
    struct key row;
    uint64_t id;
    bool overdraws;
};

static struct project *find_database(const struct operation *op, unsigned number) {
    struct project *each = operation_owner(op);
    while (each != NULL && each->database != number) {
        each = each->next_database;
    }
    return each;
}

static bool find_lease(const struct operation *op, uint64_t id, struct lease *lease) {
    struct operation lookup = *op;
    struct buffer value = {0};
    lookup.project = find_database(op, DATABASE_OF_LEASE);
    lease->row = keyspace_get(&lookup, slice_of("lease"), &value);
    struct reader reader = reader_make(buffer_slice(&value));
    lease->id = reader_u64(&reader);
    lease->overdraws = reader_u8(&reader) != 0;
    buffer_free(&value);
    return lease->row.exists && lease->id == id;
}

static bool require_lease(struct operation *op, uint64_t id, struct lease *lease) {
    return find_lease(op, id, lease) || OP_REFUSE(op, REFUSAL_STAGE_MISSING);
}

static void renew_lease(struct operation *op, const struct lease *lease) {
    struct project *holder = keyspace_in_database(op, DATABASE_OF_LEASE).project;
    uint8_t value[sizeof lease->id + 1];
    const struct key row = {.size = sizeof value,
                            .expires_at_ms = op->context->now_ms + LEASE_MS,
                            .version = op->context->index};
    bytes_put_u64(value, lease->id);
    value[sizeof lease->id] = lease->overdraws;
    if (holder != NULL && operation_may_continue(op)) {
        row_put(op->context->keyspace, holder, &lease->row, &row, slice_make(value, sizeof value),
                0);
    }
}

static void discard(const struct operation *op) {
    keyspace_clear_staged(op->context->keyspace, operation_owner(op));
}

void apply_stage(struct operation *op) {
    uint64_t id = next_number(op);
    uint64_t action = next_number(op);
    struct lease lease;
    bool exists = find_lease(op, id, &lease);
    if (action == STAGE_BEGIN) {
        discard(op);
        renew_lease(op, &(struct lease){.row.name = lease.row.name, .id = id});
        return;
    }
    if (action != STAGE_USE) {
        result_set_integer(op->result, exists);
    } else if (!exists) {
        OP_REFUSE(op, REFUSAL_STAGE_MISSING);
    }
    if (exists && action == STAGE_ABORT) {
        discard(op);
    } else if (exists) {
        lease.overdraws |= action == STAGE_OVERDRAW;
        renew_lease(op, &lease);
    }
}

/* ---- the quota ---- */

enum { ALL_DATABASES = (1 << LIMIT_DATABASES) - 1 };

/* Returns the project's usage after replacing the databases whose bits are set. */
static uint64_t future_bytes(const struct project *owner, unsigned replaced) {
    uint64_t bytes = 0;
    for (const struct project *each = owner; each != NULL && each->database != DATABASE_OF_LEASE;
         each = each->next_database) {
        bool is_replaced = (replaced >> each->database % LIMIT_DATABASES & 1) != 0;
        bytes += is_replaced == each->is_staged ? each->used_bytes : 0;
    }
    return bytes;
}

/* Returns the size of the caches that remain, and that can make room for the replacement. */
static uint64_t evictable_bytes(const struct project *owner, unsigned replaced) {
    uint64_t bytes = 0;
    for (const struct project *each = owner; each != NULL; each = project_next_live(each)) {
        bool is_cache = project_has_policy(each) && !owner->evictor->is_exhausted;
        bytes += is_cache && (replaced >> each->database & 1) == 0 ? each->used_bytes : 0;
    }
    return bytes;
}

/* Like any write, a replacement may stay above the quota if it does not increase the usage. One
 * that does not fit is discarded, which bounds the size of the staged keys. */
static bool check_quota(struct operation *op, const struct lease *lease, unsigned replaced,
                        uint64_t slack) {
    const struct project *owner = operation_owner(op);
    uint64_t evictable = evictable_bytes(owner, replaced);
    uint64_t bytes = future_bytes(owner, replaced) - evictable;
    if (lease->overdraws || bytes <= owner->quota + slack ||
        bytes <= project_total_bytes(owner) - evictable + slack) {
        return true;
    }
    const struct project_label label = project_label(op->command->project);
    discard(op);
    return OP_REFUSE(op, REFUSAL_STAGE_QUOTA, .name = slice_of(label.text),
                     .numbers = {bytes, owner->quota});
}

/* ---- staging ---- */

uint64_t stage_after(uint64_t id, const struct command *command) {
    if (id != 0 || command->kind != COMMAND_STAGE) {
        return id;
    }
    struct reader args = reader_make(command->args);
    uint64_t named = bytes_get_u64(command_next_arg(&args).data);
    return bytes_get_u64(command_next_arg(&args).data) == STAGE_USE ? named : 0;
}

static bool stays_in_database(enum command_kind kind) {
    return command_may_join_script(kind) &&
           !command_has_trait(kind, TRAIT_PUBLISHES | TRAIT_NESTS | TRAIT_RUNS_SCRIPT);
}

static void run_staged(struct operation *op, const struct lease *lease) {
    uint8_t name[PROJECT_NAME_MAX];
    struct command staged = *op->command;
    staged.project = project_of_database(staged.project,
                                         DATABASE_STAGED + project_database(staged.project), name);
    bool ignored_quota = op->context->ignores_quota;
    op->context->ignores_quota = true;
    operation_run(op->context, &staged, op->result);
    op->context->ignores_quota = ignored_quota;
    (void)check_quota(op, lease, ALL_DATABASES, SLACK_BYTES);
}

void stage_run(struct operation_context *context, uint64_t id, const struct command *command,
               struct result *result) {
    if (id == 0) {
        operation_run(context, command, result);
        return;
    }
    struct operation op = operation_make(context, command, result);
    struct lease lease;
    if (!stays_in_database(command->kind)) {
        OP_REFUSE(&op, REFUSAL_STAGE_COMMAND);
    } else if (require_lease(&op, id, &lease)) {
        run_staged(&op, &lease);
    }
}

/* ---- the commit ---- */

static void replace_database(struct operation *op, unsigned number) {
    struct keyspace *keyspace = op->context->keyspace;
    struct project *live = find_database(op, number);
    struct project *staged = find_database(op, DATABASE_STAGED + number);
    if (live != NULL) {
        keyspace_clear(keyspace, live);
    }
    if (staged != NULL && staged->keys > 0) {
        keyspace_adopt_staged(keyspace, keyspace_in_database(op, number).project, staged,
                              op->context->index);
    }
}

static void announce_keys(struct operation *op) {
    struct key_walk walk = key_walk_begin(op, slice_of(""), slice_of(""));
    while (key_walk_next(&walk)) {
        enum machine_event_kind event = walk.type != KEY_STRING   ? MACHINE_EVENT_CHANGE
                                        : walk.expires_at_ms != 0 ? MACHINE_EVENT_SET_TIMED
                                                                  : MACHINE_EVENT_SET;
        machine_event_record(op->context->keyspace->events, op->project, event, walk.key);
    }
    key_walk_end(&walk);
}

static void announce(const struct operation *op, unsigned replaced) {
    struct operation each = *op;
    uint64_t keys = 0, bytes = 0;
    for (each.project = operation_owner(op); each.project != NULL;
         each.project = project_next_live(each.project)) {
        if ((replaced >> each.project->database & 1) == 0 || each.project->keys == 0) {
            continue;
        }
        keys += each.project->keys;
        bytes += each.project->used_bytes;
        if (keys > ANNOUNCED_KEYS || bytes > ANNOUNCED_BYTES) {
            machine_event_record(op->context->keyspace->events, each.project->owner,
                                 MACHINE_EVENT_UNKNOWN, (struct slice){0});
            return;
        }
        announce_keys(&each);
    }
}

void apply_stage_commit(struct operation *op) {
    uint64_t id = next_number(op);
    unsigned replaced =
        next_number(op) != 0 ? 1U << project_database(op->command->project) : ALL_DATABASES;
    struct lease lease;
    if (!require_lease(op, id, &lease) || !check_quota(op, &lease, replaced, 0)) {
        return;
    }
    for (unsigned number = 0; number < LIMIT_DATABASES; number++) {
        if ((replaced >> number & 1) != 0) {
            replace_database(op, number);
        }
    }
    discard(op);
    savepoint_note_replacement(op, replaced, lease.overdraws);
    announce(op, replaced);
}
