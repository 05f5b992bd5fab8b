/* PROJECT: manages projects, quotas and tokens. A subcommand goes to the shard of the project
 * that it names, regardless of the connection's project. */
#include <inttypes.h>
#include <stdio.h>

#include "backup/format/origin.h"
#include "base/assert.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/shard_set.h"
#include "node/commands/admin/new_token.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/project_name.h"
#include "node/metrics/status.h"
#include "node/sessions/limits.h"
#include "protocol/commands/queue.h"
#include "protocol/resp.h"
#include "protocol/slot.h"

/* ---- helpers ---- */

static bool parse_quota(struct call *call, struct slice text, uint64_t *quota) {
    if (!number_parse_range(text, 0, LIMIT_QUOTA_MAX, quota)) {
        return REJECT(call, "quota is not a number of bytes from 0 to %" PRIu64, LIMIT_QUOTA_MAX);
    }
    return true;
}

/* Returns an operation on any project, with the connection's authorization. */
static struct command command_for(const struct call *call, enum command_kind kind,
                                  struct slice project) {
    return (struct command){
        .kind = kind, .token = session_access_token(&call->session->access), .project = project};
}

/* Submits an operation and replies with its result. */
static void submit(struct call *call, const struct command *command, const struct slice *args,
                   unsigned n_args) {
    struct call_step *step = mem_zalloc(1, sizeof *step);
    call_step_prepare(step, call->session, command, args, n_args);
    call_submit_step(call, step);
}

static void write_missing(struct buffer *out, struct slice project) {
    char text[PROJECT_LABEL_SIZE + 64];
    snprintf(text, sizeof text, "there is no project '%s'", project_label(project).text);
    resp_write_error(out, error_prefix(ERROR_NOPROJECT), text);
}

/* ---- new tokens ---- */

/* READWRITE|READONLY [EXPIRES milliseconds], from argv[at] to the end. */
static bool parse_token(struct call *call, unsigned at, enum command_access *access,
                        struct command *command) {
    int found = at < call->argc ? ARGS_KEYWORD(call->argv[at], "READONLY", "READWRITE") : -1;
    *access = found == 0 ? COMMAND_ACCESS_READONLY : COMMAND_ACCESS_READWRITE;
    return args_require(call, found >= 0) && call_parse_token_expiry(call, at + 1, command);
}

/* ---- PROJECT CREATE, DELETE, SET-QUOTA ---- */

void verb_project_create(struct call *call) {
    if (!call_check_project(call, call->argv[2])) {
        return;
    }
    struct command command = command_for(call, COMMAND_PROJECT_CREATE, call->argv[2]);
    uint64_t quota = COMMAND_QUOTA_DEFAULT;
    unsigned at = 3;
    if (at + 1 < call->argc && slice_equal_nocase(call->argv[at], "QUOTA")) {
        if (!parse_quota(call, call->argv[at + 1], &quota)) {
            return;
        }
        at += 2;
    }
    struct slice args[5] = {SLICE_U64(quota)};
    if (at == call->argc) {
        submit(call, &command, args, 1);
        return;
    }
    enum command_access access;
    if (!slice_equal_nocase(call->argv[at], "TOKEN")) {
        call_syntax_error(call);
    } else if (parse_token(call, at + 1, &access, &command)) {
        command.flags = COMMAND_FLAG_TOKEN;
        call_submit_token(call, &command, args, 1, access);
    }
}

void verb_project_delete(struct call *call) {
    if (call_check_project(call, call->argv[2])) {
        struct command command = command_for(call, COMMAND_PROJECT_DELETE, call->argv[2]);
        submit(call, &command, NULL, 0);
    }
}

void verb_project_set_quota(struct call *call) {
    uint64_t quota;
    if (!call_check_project(call, call->argv[2]) || !parse_quota(call, call->argv[3], &quota)) {
        return;
    }
    struct slice arg = SLICE_U64(quota);
    struct command command = command_for(call, COMMAND_PROJECT_SET_QUOTA, call->argv[2]);
    submit(call, &command, &arg, 1);
}

/* An export consists of ordinary reads, so the tools announce it. The read checks the token. */
void verb_project_begin_export(struct call *call) {
    const struct command command = {.kind = COMMAND_DBSIZE};
    if (call->queueing != NULL) {
        call_submit(call, &command, NULL, 0);
        return;
    }
    struct submission submission = {.command = &command, .level = call->session->consistency.level};
    call_submit_as(call, &submission);
}

static bool write_databases(struct call_step *step, struct session *session,
                            const struct result *result, struct buffer *out) {
    enum { TOTALS = 4 };
    (void)step;
    (void)session;
    if (result->kind == RESULT_ERROR) {
        return false;
    }
    size_t n_numbers = result->data.size / sizeof(uint64_t);
    bool is_used[LIMIT_DATABASES] = {true};
    size_t n_used = 1;
    for (size_t i = TOTALS; i < n_numbers; i++) {
        uint64_t database =
            bytes_get_u64(result->data.data + i * sizeof(uint64_t)) % LIMIT_DATABASES;
        if (database == 0) { /* The figures of eviction follow. */
            break;
        }
        n_used += !is_used[database];
        is_used[database] = true;
    }
    resp_write_array(out, n_used);
    for (int database = 0; database < LIMIT_DATABASES; database++) {
        if (is_used[database]) {
            resp_write_integer(out, database);
        }
    }
    return true;
}

/* An export must work even if this node does not know the feature level, as without a quorum. This
 * therefore uses an operation that every release has. */
void verb_project_databases(struct call *call) {
    struct command command =
        command_for(call, COMMAND_PROJECT_INFO, session_project(call->session));
    struct call_step *step = mem_zalloc(1, sizeof *step);
    step->done = write_databases;
    step->is_eventual = call->session->consistency.level == READ_EVENTUAL;
    call_step_prepare(step, call->session, &command, NULL, 0);
    call_submit_step(call, step);
}

/* ---- PROJECT USE ---- */

/* Released client libraries pipeline requests behind this command, and treat its failure as that of
 * the shared connection. A connection that counts for another project therefore switches even at
 * the connection limit, which then refuses only this project's requests. Any other connection is
 * refused, or it could stay open without counting anywhere. */
void verb_project_use(struct call *call) {
    if (!call_check_project(call, call->argv[2])) {
        return;
    }
    struct session *session = call->session;
    uint64_t token;
    struct error error;
    if (!session_access_find(&session->access, call->argv[2], &token)) {
        call_error(call, ERROR_NOPERM,
                   "this connection has not authenticated for project '%s'; send AUTH with its "
                   "token first",
                   project_label(call->argv[2]).text);
    } else if (session->usage.connection_key == 0 &&
               session_limits_enter(session, call->argv[2], &error) != ERROR_NONE) {
        call_error(call, error.code, "%s", error.message);
    } else {
        session->access.token = token;
        session_access_set_project(&session->access, call->argv[2]);
        session_limits_follow_project(session);
        call_ok(call);
    }
}

/* ---- PROJECT INFO ---- */

struct info_step {
    struct call_step base;
    bool with_rate;
    struct buffer project;
};

static void release_info(struct call_step *base) {
    buffer_free(&((struct info_step *)base)->project);
}

/* Formats the quota usage as a percentage, rounded down to two decimals. A quota of 0 is full. */
static void format_percent(char *text, size_t size, uint64_t used, uint64_t quota) {
    double percent = quota > 0 ? 100.0 * (double)used / (double)quota : 100.0;
    uint64_t hundredths = (uint64_t)(percent * 100);
    snprintf(text, size, "%" PRIu64 ".%02" PRIu64, hundredths / 100, hundredths % 100);
}

/* Returns whether the figures of eviction follow the list of databases. */
static bool skip_databases(struct reader *numbers) {
    uint64_t database;
    do {
        database = reader_u64(numbers);
    } while (database != 0);
    return !numbers->failed;
}

static bool write_info(struct call_step *base, struct session *session, const struct result *result,
                       struct buffer *out) {
    struct slice project = buffer_slice(&((struct info_step *)base)->project);
    if (result->kind == RESULT_NIL) {
        write_missing(out, project);
        return true;
    }
    if (result->kind != RESULT_INTEGERS) {
        return false;
    }
    struct reader numbers = reader_make(buffer_slice(&result->data));
    uint64_t keys = reader_u64(&numbers);
    uint64_t used = reader_u64(&numbers);
    uint64_t quota = reader_u64(&numbers);
    uint64_t rate = reader_u64(&numbers);
    bool with_rate = ((struct info_step *)base)->with_rate && !numbers.failed;
    const struct status *status = session_status(session);
    unsigned shard = slot_map_owner(session_slots(session), slot_of(project));
    char percent[32];
    format_percent(percent, sizeof percent, used, quota);
    bool has_eviction = skip_databases(&numbers);
    resp_write_map(out, (has_eviction ? 10U : 7U) + with_rate, session->version);
    resp_write_bulk(out, slice_of("name"));
    resp_write_bulk(out, project);
    resp_write_number_field(out, "keys", keys);
    resp_write_number_field(out, "used_bytes", used);
    resp_write_number_field(out, "quota_bytes", quota);
    resp_write_text_field(out, "used_percent", percent);
    resp_write_number_field(out, "shard", shard);
    resp_write_number_field(out, "leader", status->shards[shard].leader);
    if (with_rate) {
        char text[32];
        snprintf(text, sizeof text, "%" PRIu64 ".%03u", rate / 1000, (unsigned)(rate % 1000));
        resp_write_text_field(out, "requests_per_second", text);
    }
    if (has_eviction) {
        resp_write_number_field(out, "evicting_databases", reader_u64(&numbers));
        resp_write_number_field(out, "evictable_bytes", reader_u64(&numbers));
        resp_write_number_field(out, "evicted_keys", reader_u64(&numbers));
    }
    return true;
}

void verb_project_info(struct call *call) {
    const struct session *session = call->session;
    struct slice name = call->argc >= 3 ? call->argv[2] : session_project(session);
    bool with_rate = call->argc == 4 && slice_equal_nocase(call->argv[3], "RATE");
    uint64_t token;
    if (call->argc > 3 && !with_rate) {
        call_syntax_error(call);
        return;
    }
    if (!call_check_project(call, name)) {
        return;
    }
    if (!session_access_find(&session->access, name, &token)) {
        call_error(call, ERROR_NOPERM, "this connection has not authenticated for project '%s'",
                   project_label(name).text);
        return;
    }
    struct info_step *step = mem_zalloc(1, sizeof *step);
    const struct command command = {.kind = COMMAND_PROJECT_INFO, .token = token, .project = name};
    step->with_rate = with_rate;
    step->base.done = write_info;
    step->base.release = release_info;
    buffer_append_slice(&step->project, name);
    call_step_prepare(&step->base, session, &command, NULL, 0);
    call_submit_step(call, &step->base);
}

/* A PROJECT LIST cursor holds a shard number and the ID of the last project listed there. A
 * bit between them marks a shard that was created by a split, which another node may not know
 * yet. A restore may renumber shards and projects, so the cursors of a restored cluster carry
 * a tag in the upper bits of the project ID. If a page of due queues ends within a project, a dot
 * and the next key in hexadecimal follow the number. */

enum { CURSOR_PROJECT_BITS = 48, LIST_COUNT_DEFAULT = 100, LIST_TRIES = 100 };
enum { CURSOR_TAG_SHIFT = 34 };
#define CURSOR_OF_CHILD ((uint64_t)1 << (CURSOR_PROJECT_BITS - 1))

static const char split_is_unknown[] =
    "this node has not yet learned of a recent shard split; try again";

struct list_step {
    struct call_step base;
    enum command_kind kind;
    unsigned shard;
    uint64_t after;  /* the project ID at which the latest read started */
    unsigned tries;  /* retries while this node is unaware of a split */
    uint64_t wanted; /* names still to be found */
    uint64_t found;
    struct buffer key;   /* the cursor's key, or empty */
    struct buffer names; /* in RESP */
    bool is_partial;
    bool is_one_shard;
    struct shard_set leaderless; /* empty unless `is_partial` */
    struct shard_set skipped;
};

static void release_list(struct call_step *base) {
    buffer_free(&((struct list_step *)base)->names);
    buffer_free(&((struct list_step *)base)->key);
}

static void prepare_list(struct list_step *step, const struct session *session, uint64_t after) {
    step->after = after;
    const struct slice args[] = {SLICE_U64(after), SLICE_U64(step->wanted),
                                 buffer_slice(&step->key)};
    const struct command command = {.kind = step->kind,
                                    .token = session_access_token(&session->access)};
    call_step_prepare(&step->base, session, &command, args,
                      step->kind == COMMAND_DUE_QUEUES_FROM ? 3 : 2);
    step->base.shard = step->shard;
}

static void write_list(const struct list_step *step, uint64_t cursor, struct buffer *out) {
    struct buffer text = {0};
    buffer_printf(&text, "%" PRIu64 "%s", cursor, step->key.size > 0 ? "." : "");
    for (size_t i = 0; i < step->key.size; i++) {
        buffer_printf(&text, "%02x", step->key.data[i]);
    }
    resp_write_array(out, step->is_partial ? 3 : 2);
    resp_write_bulk(out, buffer_slice(&text));
    buffer_free(&text);
    resp_write_array(out, step->found);
    buffer_append_slice(out, buffer_slice(&step->names));
    if (step->is_partial) {
        resp_write_array(out, shard_set_count(&step->skipped));
        SHARD_SET_EACH (i, &step->skipped) {
            resp_write_integer(out, i);
        }
    }
}

/* Returns false if no shard is left. */
static bool skip_leaderless(struct list_step *step, const struct session *session) {
    unsigned n_shards = slot_map_shards(session_slots(session));
    for (; step->shard < n_shards && shard_set_has(&step->leaderless, step->shard); step->shard++) {
        shard_set_add(&step->skipped, step->shard);
    }
    return step->shard < n_shards;
}

static uint64_t cursor_tag(const struct session *session) {
    uint64_t id = session->host->restored_id;
    return id != 0 ? origin_tag(id) : 0;
}

static uint64_t cursor_at(const struct session *session, unsigned shard, uint64_t after) {
    bool is_child = shard >= session->host->limits.n_shards;
    return (uint64_t)shard << CURSOR_PROJECT_BITS | (is_child ? CURSOR_OF_CHILD : 0) |
           cursor_tag(session) << CURSOR_TAG_SHIFT | after;
}

/* If a shard is aware of splits, its result ends with the number of shards. */
static bool knows_more_shards(const struct session *session, const struct result *result) {
    const struct buffer *data = &result->data;
    return bytes_get_u32(data->data) > 2 &&
           bytes_get_u64(data->data + data->size - sizeof(uint64_t)) >
               slot_map_shards(session_slots(session));
}

static void retry_list(struct list_step *step, const struct session *session, struct buffer *out) {
    if (++step->tries < LIST_TRIES) {
        prepare_list(step, session, step->after);
        step->base.again = true;
    } else {
        resp_write_error(out, "BUSY", split_is_unknown);
    }
}

static void list_next_shard(struct list_step *step, const struct session *session,
                            struct buffer *out) {
    step->shard++;
    step->key.size = 0;
    if (step->is_one_shard || !skip_leaderless(step, session)) {
        write_list(step, 0, out);
    } else if (step->wanted == 0) {
        write_list(step, cursor_at(session, step->shard, 0), out);
    } else {
        prepare_list(step, session, 0);
        step->base.again = true;
    }
}

/* An entry is a name, or nested arrays of names. */
static void copy_entry(struct reader *reader, struct buffer *out, int version) {
    for (uint64_t left = 1; left > 0 && !reader->failed; left--) {
        uint8_t tag = reader_u8(reader);
        if (tag == RESULT_TAG_ARRAY) {
            uint32_t count = reader_u32(reader);
            resp_write_array(out, count);
            left += count;
        } else if (tag == RESULT_TAG_BULK) {
            resp_write_bulk(out, reader_bytes(reader));
        } else {
            resp_write_null(out, version);
        }
    }
}

/* Adds the names from one shard, and continues with the next until the page is full. */
static bool collect_names(struct call_step *base, struct session *session,
                          const struct result *result, struct buffer *out) {
    struct list_step *step = (struct list_step *)base;
    if (step->is_partial && result->kind == RESULT_ERROR && result->code == ERROR_NOLEADER) {
        shard_set_add(&step->skipped, step->shard);
        list_next_shard(step, session, out);
        return true;
    }
    if (result->kind != RESULT_ARRAY) {
        return false;
    }
    if (!step->is_one_shard && knows_more_shards(session, result)) {
        retry_list(step, session, out);
        return true;
    }
    struct reader reader = reader_make(buffer_slice(&result->data));
    (void)reader_u32(&reader); /* The array holds the next cursor and the names. */
    bool has_key = reader_u8(&reader) == RESULT_TAG_BULK;
    struct reader cursor =
        reader_make(has_key ? reader_bytes(&reader) : reader_take(&reader, sizeof(uint64_t)));
    uint64_t next = reader_u64(&cursor);
    buffer_assign(&step->key, cursor.rest);
    (void)reader_u8(&reader);
    uint32_t count = reader_u32(&reader);
    for (uint32_t i = 0; i < count && !reader.failed; i++) {
        copy_entry(&reader, &step->names, session->version);
    }
    ASSERT(!reader.failed && count <= step->wanted);
    step->found += count;
    step->wanted -= count;
    if (next != 0) {
        write_list(step, cursor_at(session, step->shard, next), out);
        return true;
    }
    list_next_shard(step, session, out);
    return true;
}

struct list_options {
    int64_t cursor;
    struct slice key; /* in hexadecimal */
    int64_t count;
    int64_t shard; /* -1: all shards */
    enum command_kind kind;
    bool is_partial;
};

static bool check_list_shard(struct call *call, const struct list_options *options) {
    unsigned n_shards = slot_map_shards(session_slots(call->session));
    if (options->is_partial) {
        call_syntax_error(call);
    } else if (options->shard >= n_shards) {
        call_error(call, ERROR_GENERIC, "SHARD must be from 0 to %u", n_shards - 1);
    } else if (options->cursor != 0 && options->cursor >> CURSOR_PROJECT_BITS != options->shard) {
        call_error(call, ERROR_GENERIC, "invalid cursor");
    } else {
        return true;
    }
    return false;
}

/* Appends the key of a cursor, or returns false if no page can have ended at it. */
static bool decode_queue_key(struct slice hex, struct buffer *key) {
    if (hex.size < 2 * QUEUE_PREFIX_SIZE || hex.size > 2 * LIMIT_KEY_SIZE) {
        return false;
    }
    buffer_reserve(key, hex.size / 2);
    key->size = hex.size / 2;
    return hex_decode(hex, key->data, key->size) &&
           memcmp(key->data, QUEUE_PREFIX, QUEUE_PREFIX_SIZE) == 0;
}

static bool parse_list(struct call *call, struct list_options *options) {
    *options =
        (struct list_options){.count = LIST_COUNT_DEFAULT, .shard = -1, .key = slice_of("0")};
    const struct arg_option *syntax =
        OPTIONS({"CURSOR", .text = &options->key}, {"COUNT", .integer = &options->count},
                {"SHARD", .integer = &options->shard}, {"DUE", .flag = 1});
    /* PARTIAL is valid only as the last argument. */
    options->is_partial = slice_equal_nocase(call->argv[call->argc - 1], "PARTIAL");
    struct call without_partial = *call;
    without_partial.argc -= options->is_partial;
    unsigned is_due = 0;
    if (!args_options(&without_partial, 2, &is_due, syntax) ||
        !args_integer(call, is_due ? slice_cut(&options->key, '.') : options->key, 0,
                      &options->cursor)) {
        return false;
    }
    options->kind = is_due ? COMMAND_DUE_QUEUES_FROM : COMMAND_PROJECT_LIST;
    options->key.size = is_due ? options->key.size : 0;
    uint64_t tag = (uint64_t)options->cursor >> CURSOR_TAG_SHIFT & ORIGIN_TAG_MAX;
    if (options->cursor != 0 && tag != cursor_tag(call->session)) {
        return REJECT(call, "invalid cursor");
    }
    int64_t shard = options->cursor >> CURSOR_PROJECT_BITS;
    if (shard >= slot_map_shards(session_slots(call->session))) {
        bool may_be_new =
            ((uint64_t)options->cursor & CURSOR_OF_CHILD) != 0 && shard < LIMIT_SHARDS;
        call_error(call, may_be_new ? ERROR_BUSY : ERROR_GENERIC, "%s",
                   may_be_new ? split_is_unknown : "invalid cursor");
        return false;
    }
    if (options->count < 1 || options->count > LIMIT_PROJECTS_LISTED) {
        return REJECT(call, "COUNT must be from 1 to %d", LIMIT_PROJECTS_LISTED);
    }
    return call_check_level(call, command_rules[options->kind].level);
}

void verb_project_list(struct call *call) {
    struct list_options options;
    if (!parse_list(call, &options) || (options.shard >= 0 && !check_list_shard(call, &options))) {
        return;
    }
    struct list_step *step = mem_zalloc(1, sizeof *step);
    uint64_t cursor = (uint64_t)options.cursor;
    step->kind = options.kind;
    step->base.done = collect_names;
    step->base.release = release_list;
    step->base.blocks = true;
    step->is_one_shard = options.shard >= 0;
    step->base.is_eventual = step->is_one_shard;
    step->shard =
        step->is_one_shard ? (unsigned)options.shard : (unsigned)(cursor >> CURSOR_PROJECT_BITS);
    step->wanted = (uint64_t)options.count;
    step->is_partial = options.is_partial;
    const struct status *status = step->is_partial ? session_status(call->session) : NULL;
    for (unsigned i = 0; status != NULL && i < status->n_shards; i++) {
        if (status->shards[i].fault == SHARD_NO_LEADER) {
            shard_set_add(&step->leaderless, i);
        }
    }
    if (!skip_leaderless(step, call->session)) {
        write_list(step, 0, call_reply(call));
        mem_free(step);
        return;
    }
    cursor = shard_set_is_empty(&step->skipped) ? cursor : 0;
    if (cursor != 0 && options.key.size > 0 && !decode_queue_key(options.key, &step->key)) {
        call_error(call, ERROR_GENERIC, "invalid cursor");
        release_list(&step->base);
        mem_free(step);
        return;
    }
    prepare_list(step, call->session, cursor & ((UINT64_C(1) << CURSOR_TAG_SHIFT) - 1));
    call_submit_step(call, &step->base);
}

/* ---- PROJECT TOKEN ---- */

static void write_token(struct buffer *out, struct reader *numbers, int version) {
    char id[TOKEN_ID_SIZE + 1];
    token_id_write(id, reader_u64(numbers));
    bool reads = reader_u64(numbers) == COMMAND_ACCESS_READONLY;
    resp_write_map(out, 4, version);
    resp_write_text_field(out, "id", id);
    resp_write_text_field(out, "access", reads ? "READONLY" : "READWRITE");
    resp_write_number_field(out, "created_ms", reader_u64(numbers));
    resp_write_number_field(out, "expires_ms", reader_u64(numbers));
}

static bool write_tokens(struct call_step *base, struct session *session,
                         const struct result *result, struct buffer *out) {
    if (result->kind == RESULT_NIL) {
        write_missing(out, buffer_slice(&((struct info_step *)base)->project));
        return true;
    }
    if (result->kind != RESULT_INTEGERS) {
        return false;
    }
    struct reader numbers = reader_make(buffer_slice(&result->data));
    size_t count = result->data.size / (4 * sizeof(uint64_t));
    resp_write_array(out, count);
    for (size_t i = 0; i < count; i++) {
        write_token(out, &numbers, session->version);
    }
    return true;
}

static void list_tokens(struct call *call) {
    if (call->argc != 4) {
        call_syntax_error(call);
        return;
    }
    struct info_step *step = mem_zalloc(1, sizeof *step);
    struct command command = command_for(call, COMMAND_TOKEN_LIST, call->argv[3]);
    step->base.done = write_tokens;
    step->base.release = release_info;
    buffer_append_slice(&step->project, call->argv[3]);
    call_step_prepare(&step->base, call->session, &command, NULL, 0);
    call_submit_step(call, &step->base);
}

static void add_token(struct call *call) {
    struct command command = command_for(call, COMMAND_TOKEN_ADD, call->argv[3]);
    enum command_access access;
    struct slice args[4];
    if (parse_token(call, 4, &access, &command)) {
        call_submit_token(call, &command, args, 0, access);
    }
}

static void revoke_token(struct call *call) {
    struct command command = command_for(call, COMMAND_TOKEN_REVOKE, call->argv[3]);
    uint64_t id;
    if (call->argc != 5) {
        call_syntax_error(call);
        return;
    }
    if (!token_id_read(call->argv[4], &id)) {
        call_error(call, ERROR_GENERIC, "a token ID has %d digits; see PROJECT TOKEN LIST",
                   TOKEN_ID_SIZE);
        return;
    }
    struct slice arg = SLICE_U64(id);
    submit(call, &command, &arg, 1);
}

void verb_project_token(struct call *call) {
    struct slice action = call->argv[2];
    if (!call_check_project(call, call->argv[3])) {
        return;
    }
    if (slice_equal_nocase(action, "ADD")) {
        add_token(call);
    } else if (slice_equal_nocase(action, "REVOKE")) {
        revoke_token(call);
    } else if (slice_equal_nocase(action, "LIST")) {
        list_tokens(call);
    } else {
        call_syntax_error(call);
    }
}
