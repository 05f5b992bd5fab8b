#include "node/sandbox/stage.h"

#include "base/limits.h"
#include "base/mem.h"
#include "node/commands/data/other_types.h"
#include "node/commands/dispatch/run.h"
#include "node/connections/dispatch.h"
#include "node/machine/machine.h"
#include "node/sandbox/keys.h"
#include "node/sessions/call.h"
#include "protocol/resp.h"

enum {
    RESET_AFTER_KEYS = 16384,     /* the state machine is recreated after this many keys */
    RESET_AFTER_BYTES = 32 << 20, /* or when it holds this many bytes */
    BATCH_MEMORY_MAX = 128 << 20  /* commands fail once the loaded keys exceed this size */
};

/* Stands for the version of a key that a script has written, which is unknown until the script's
 * entry is in the log. It matches no version that a client can name. */
#define VERSION_PENDING UINT64_MAX

struct stage {
    stage_ask ask;
    void *ask_data;
    stage_admit admit;
    unsigned level; /* the highest feature level that the node has confirmed */
    struct machine *machine;
    uint64_t time_ms;
    struct machine_events events;
    struct sandbox_keys keys;
    bool is_read_only;
    bool must_rerun; /* the script has read the pending version of an earlier script's write */
    struct buffer messages; /* u8 operation and the arguments, for each PUBLISH or SPUBLISH */
    unsigned n_messages;
    uint64_t published_bytes;

    struct session_host host;
    struct session *session;
    struct list_node ops; /* submitted operations that have not run yet */
    struct buffer reply;
};

/* ---- the state machine ---- */

static void open_machine(struct stage *stage) {
    const struct machine_options options = {.path = "/scripts",
                                            .cluster = "scripts",

                                            .is_in_memory = true,
                                            .rows_bytes = RESET_AFTER_BYTES};
    struct error error;
    machine_close(stage->machine);
    if (machine_open(&stage->machine, &options, &error) != ERROR_NONE) {
        assert_fatal("cannot create the state machine for scripts: %s", error.message);
    }
    machine_record_events(stage->machine, &stage->events);
    sandbox_keys_clear(&stage->keys);
}

/* Runs a read or a write. Keys that the command changes get `version`. */
static struct result execute(struct stage *stage, struct slice bytes, uint64_t version) {
    struct command command;
    struct result result = {0};
    struct error error;
    unsigned n_done;
    enum error_code code = command_decode(bytes, &command, &error);
    if (code == ERROR_NONE && command_is_write(command.kind)) {
        code = machine_execute(stage->machine, &command, stage->time_ms, version, &result, &error);
    } else if (code == ERROR_NONE) {
        code = machine_read(stage->machine, &command, 1, &result, &n_done, &error);
    }
    if (code != ERROR_NONE) {
        assert_fatal("a script's command failed: %s", error.message);
    }
    return result;
}

/* ---- the session ---- */

static void submit(void *data, struct op *op) {
    struct stage *stage = data;
    list_init(&op->link);
    list_push(&stage->ops, &op->link);
}

static uint64_t now_ms(void *data) {
    return ((struct stage *)data)->time_ms;
}

static void wake(void *data) {
    (void)data;
}

/* The feature level never falls, so the node is asked only until it has confirmed a level. Scripts
 * have always been able to use the operations below level 5. */
static bool check_level(struct stage *stage, const struct verb *verb, struct slice command,
                        struct result *result) {
    const struct command_rule *rule = &command_rules[command.data[0]];
    if (rule->level >= MACHINE_LEVEL_5 && rule->level > stage->level) {
        stage->admit(rule->kind, slice_of(verb->name), 0, result);
        stage->level = result->kind != RESULT_ERROR ? rule->level : stage->level;
    }
    return result->kind != RESULT_ERROR;
}

static void run_ops(struct stage *stage, const struct verb *verb) {
    LIST_DRAIN(struct op, op, &stage->ops, link) {
        struct slice command = buffer_slice(&op->command);
        list_remove(&op->link);
        struct result result = {0};
        if (check_level(stage, verb, command, &result)) {
            result = execute(stage, command, VERSION_PENDING);
        }
        op->done(op, &result);
        result_free(&result);
    }
}

static void take_output(struct stage *stage) {
    struct output *output = session_output(stage->session);
    struct slice chunk;
    stage->reply.size = 0;
    while (output_peek(output, &chunk, 1) == 1) {
        buffer_append_slice(&stage->reply, chunk);
        session_sent(stage->session, chunk.size);
        output_consume(output, chunk.size);
    }
}

static void run_verb(struct stage *stage, const struct verb *verb, const struct slice *argv,
                     unsigned argc, int version) {
    struct session *session = stage->session;
    struct call call = {.session = session, .argc = argc, .argv = argv};
    session->version = version;
    session->answered = false;
    verb_run(&call, verb);
    call_end(session);
    run_ops(stage, verb);
    take_output(stage);
}

/* ---- keys ---- */

/* Loads the shard's row into the state machine. This overwrites or deletes any value from an
 * earlier batch, which may belong to another project. */
static void place(struct stage *stage, struct sandbox_key *key) {
    const struct script_row *row = &key->row;
    struct slice args[] = {sandbox_key_name(key), row->value};
    struct command command = {.kind = row->exists ? COMMAND_SET : COMMAND_DELETE,
                              .project = session_project(stage->session)};
    if (row->exists && row->expires_at_ms > 0) {
        command.expiry_mode = COMMAND_EXPIRY_AT;
        command.expiry_ms = row->expires_at_ms;
    }
    if (row->exists || key->may_be_in_machine) {
        struct buffer bytes = {0};
        command_encode(&bytes, &command, args, row->exists ? 2 : 1);
        struct result result = execute(stage, buffer_slice(&bytes), row->version);
        result_free(&result);
        buffer_free(&bytes);
    }
    key->may_be_in_machine = true; /* even if absent, since the script may write it */
    key->row.value = (struct slice){0};
    key->exists = row->exists;
    key->is_loaded = true;
}

static void take_row(const struct stage *stage, struct sandbox_key *key,
                     const struct script_row *row) {
    key->is_known = true;
    key->row = *row;
    /* Treat an expired key as absent, as the shard's next entry will. */
    if (row->exists && row->expires_at_ms > 0 && row->expires_at_ms <= stage->time_ms) {
        key->row = (struct script_row){0};
    }
}

static void touch(struct stage *stage, struct slice name) {
    struct sandbox_key *key = sandbox_keys_get(&stage->keys, name);
    if (!key->is_known) {
        struct script_row row = {0};
        stage->ask(stage->ask_data, name, &row);
        take_row(stage, key, &row);
    }
    if (!key->is_loaded) {
        place(stage, key);
    }
    sandbox_keys_touch(&stage->keys, key);
}

/* Loads and records every key argument, at the positions given by the command table. */
static void touch_all(struct stage *stage, const struct verb *verb, const struct slice *argv,
                      unsigned argc) {
    struct verb_keys keys;
    (void)verb_keys_begin(&keys, verb, argc, argv);
    for (unsigned at; (at = verb_keys_next(&keys)) != 0;) {
        if (argv[at].size > 0 && argv[at].size <= LIMIT_KEY_SIZE) {
            touch(stage, argv[at]);
        }
    }
}

/* Records which keys the last command modified. */
static void note_changes(struct stage *stage) {
    struct machine_event_cursor cursor = {0};
    struct machine_event event;
    while (machine_event_next(buffer_slice(&stage->events.bytes), &cursor, &event)) {
        struct sandbox_key *key = sandbox_keys_get(&stage->keys, event.key);
        bool moved = event.kind == MACHINE_EVENT_EXPIRE || event.kind == MACHINE_EVENT_PERSIST;
        key->is_expiry_changed = key->is_expiry_changed || (key->is_touched && moved);
        key->is_set = key->is_set || (key->is_touched && !moved);
    }
}

static void forget_events(struct stage *stage) {
    machine_events_free(&stage->events);
    stage->events = (struct machine_events){.limit_bytes = LIMIT_ENTRY_SIZE};
}

/* ---- commands ---- */

static struct slice refuse(struct stage *stage, const char *text) {
    stage->reply.size = 0;
    resp_write_error(&stage->reply, "ERR", text);
    return buffer_slice(&stage->reply);
}

/* Returns true for the commands without keys that scripts may use. */
static bool is_keyless(const struct verb *verb) {
    return (verb->flags & VERB_IN_SCRIPT) != 0;
}

/* Returns true for commands on the whole keyspace, which would see only the loaded keys here. */
static bool scans_keyspace(const struct verb *verb) {
    return !verb_has_keys(verb) && (verb->flags & VERB_QUEUED) != 0 && !is_keyless(verb);
}

/* The message takes effect together with the script's writes, so a discarded run sends nothing. */
static struct slice publish(struct stage *stage, enum command_kind operation, struct slice channel,
                            struct slice message) {
    uint64_t size_bytes = stage->published_bytes + channel.size + message.size;
    struct result result = {0};
    if (stage->n_messages == LIMIT_SCRIPT_MESSAGES) {
        result_set_error(&result, ERROR_TOOBIG, "a script may publish at most %d messages",
                         LIMIT_SCRIPT_MESSAGES);
    } else {
        stage->admit(operation, channel, size_bytes, &result);
    }
    if (result.kind != RESULT_ERROR) {
        buffer_put_u8(&stage->messages, (uint8_t)operation);
        buffer_put_bytes(&stage->messages, SLICE_U64((uint64_t)result.integer));
        buffer_put_bytes(&stage->messages, channel);
        buffer_put_bytes(&stage->messages, message);
        stage->n_messages++;
        stage->published_bytes = size_bytes;
    }
    const struct result_view view = result_view_of(&result);
    stage->reply.size = 0;
    render_result(&stage->reply, &view, 2);
    result_free(&result);
    return buffer_slice(&stage->reply);
}

/* Returns the error message if scripts may not run the command, or NULL if they may. */
static const char *refusal_of(const struct stage *stage, const struct verb *leaf) {
    if (scans_keyspace(leaf)) {
        return "Scripts cannot operate on the whole keyspace: this command is not allowed from "
               "script";
    }
    /* Scripts share one session, so they must not change its state. */
    if ((!verb_has_keys(leaf) && !is_keyless(leaf)) || (leaf->flags & VERB_CONTROL) != 0) {
        return "This Redis command is not allowed from script";
    }
    if (leaf->operation == COMMAND_ATOMIC) { /* Its reply needs versions that do not exist yet. */
        return "A script is already atomic: ATOMIC is not allowed from script";
    }
    if (stage->is_read_only && (leaf->flags & VERB_WRITE) != 0) {
        return "Write commands are not allowed from read-only scripts.";
    }
    return NULL;
}

static bool may_read_version(struct stage *stage, struct slice name) {
    if (name.size == 0 || name.size > LIMIT_KEY_SIZE) {
        return true; /* The command reports the invalid key. */
    }
    const struct sandbox_key *key = sandbox_keys_get(&stage->keys, name);
    if (key->is_set || key->is_expiry_changed) {
        return false;
    }
    stage->must_rerun = stage->must_rerun || key->is_written;
    return !key->is_written;
}

bool stage_allows(const struct stage *stage, const struct slice *argv, unsigned argc, bool *known) {
    const struct verb *leaf = verb_leaf(verb_find(argv[0]), argc, argv);
    *known = leaf != NULL;
    return leaf != NULL && refusal_of(stage, leaf) == NULL;
}

struct slice stage_call(struct stage *stage, const struct slice *argv, unsigned argc, int version) {
    const struct verb *verb = verb_find(argv[0]);
    const struct verb *leaf = verb_leaf(verb, argc, argv);
    if (verb == NULL) {
        struct error error;
        return refuse(stage, other_types_refuse(argv[0], &error)
                                 ? error.message
                                 : "Unknown Redis command called from script");
    }
    if (!verb_accepts(verb, argc) || !verb_accepts(leaf, argc)) {
        return refuse(stage, "Wrong number of args calling Redis command from script");
    }
    const char *refusal = refusal_of(stage, leaf);
    if (refusal != NULL) {
        return refuse(stage, refusal);
    }
    if (command_has(leaf->operation, TRAIT_PUBLISHES)) {
        return publish(stage, leaf->operation, argv[1], argv[2]);
    }
    if (machine_state(stage->machine).used_bytes > BATCH_MEMORY_MAX) {
        return refuse(stage, "the keys accessed by this script and by others in the same batch "
                             "exceed the memory limit");
    }
    touch_all(stage, leaf, argv, argc);
    if (command_has(leaf->operation, TRAIT_RETURNS_VERSIONS) && !may_read_version(stage, argv[1])) {
        return refuse(stage, "GETVER is not allowed on a key that the script has written: its new "
                             "version is not known yet");
    }
    forget_events(stage);
    run_verb(stage, verb, argv, argc, version);
    note_changes(stage);
    return buffer_slice(&stage->reply);
}

/* ---- a script's effects ---- */

static void add_word(struct buffer *args, uint32_t *n_args, struct slice word) {
    buffer_put_bytes(args, word);
    ++*n_args;
}

static void add_command(struct buffer *args, uint32_t *n_args, const struct command *command,
                        const struct slice *words, uint32_t n_words) {
    size_t size_at = args->size;
    buffer_put_u32(args, 0);
    command_encode(args, command, words, n_words);
    bytes_put_u32(args->data + size_at, (uint32_t)(args->size - size_at - sizeof(uint32_t)));
    ++*n_args;
}

static void add_messages(const struct stage *stage, const struct command *script,
                         struct buffer *args, uint32_t *n_args) {
    enum { WORDS = 3 };
    struct command command = {.project = script->project, .token = script->token};
    struct reader messages = reader_make(buffer_slice(&stage->messages));
    while (messages.rest.size > 0) {
        struct slice words[WORDS];
        command.kind = (enum command_kind)reader_u8(&messages);
        for (unsigned i = 0; i < WORDS; i++) {
            words[i] = reader_bytes(&messages);
        }
        add_command(args, n_args, &command, words, WORDS);
    }
}

/* Adds a version check for each accessed key. A key written by an earlier script in the batch needs
 * none, because this script takes effect only if that one does. */
static uint64_t add_watches(struct stage *stage, struct buffer *args, uint32_t *n_args) {
    uint64_t n_watched = 0;
    for (struct sandbox_key *key = stage->keys.touched; key != NULL; key = key->next_touched) {
        /* A watch of the pending version always fails, so the leader runs the script again. */
        if (!key->is_written || stage->must_rerun) {
            add_word(args, n_args, sandbox_key_name(key));
            add_word(args, n_args, SLICE_U64(key->is_written ? VERSION_PENDING : key->row.version));
            n_watched++;
        }
    }
    return n_watched;
}

/* Reads the row; the value points into `result`. */
static struct script_row final_row(struct stage *stage, struct slice key, struct result *result) {
    struct buffer bytes = {0};
    struct command command = {.kind = COMMAND_ROWS, .project = session_project(stage->session)};
    command_encode(&bytes, &command, &key, 1);
    *result = execute(stage, buffer_slice(&bytes), 0);
    buffer_free(&bytes);
    struct reader reader = reader_make(buffer_slice(&result->data));
    (void)reader_u32(&reader);
    return script_row_next(&reader);
}

/* Adds one command that produces the key's final state. */
static void add_write(struct stage *stage, struct sandbox_key *key, const struct command *script,
                      struct buffer *args, uint32_t *n_args) {
    struct result result;
    struct script_row row = final_row(stage, sandbox_key_name(key), &result);
    struct slice words[] = {sandbox_key_name(key), row.value};
    struct command command = {.project = script->project, .token = script->token};
    command.kind = !row.exists             ? COMMAND_DELETE
                   : key->is_set           ? COMMAND_SET
                   : row.expires_at_ms > 0 ? COMMAND_EXPIRE
                                           : COMMAND_PERSIST;
    if (row.exists && row.expires_at_ms > 0) {
        command.expiry_mode = COMMAND_EXPIRY_AT;
        command.expiry_ms = row.expires_at_ms;
    }
    if (row.exists || key->exists) {
        add_command(args, n_args, &command, words, command.kind == COMMAND_SET ? 2 : 1);
        key->is_written = true;
    }
    key->exists = row.exists;
    result_free(&result);
}

void stage_end_script(struct stage *stage, struct slice project, uint64_t token, struct slice reply,
                      struct buffer *out) {
    struct command command = {.kind = COMMAND_SCRIPT, .project = project, .token = token};
    struct buffer args = {0};
    uint32_t n_args = 0;
    uint8_t n_watched[sizeof(uint64_t)] = {0};
    add_word(&args, &n_args, reply);
    add_word(&args, &n_args, slice_make(n_watched, sizeof n_watched));
    size_t count_at = args.size - sizeof n_watched;
    uint64_t watched = add_watches(stage, &args, &n_args);
    bytes_put_u64(args.data + count_at, watched);
    for (struct sandbox_key *key = stage->keys.touched; key != NULL; key = key->next_touched) {
        if (key->is_set || key->is_expiry_changed) {
            add_write(stage, key, &command, &args, &n_args);
        }
    }
    add_messages(stage, &command, &args, &n_args);
    command_encode(out, &command, NULL, 0);
    bytes_put_u32(out->data + out->size - sizeof(uint32_t), n_args);
    buffer_append_slice(out, buffer_slice(&args));
    buffer_free(&args);
}

/* ---- lifecycle ---- */

void stage_begin_script(struct stage *stage, bool is_read_only) {
    stage->is_read_only = is_read_only;
    stage->must_rerun = false;
    buffer_free(&stage->messages);
    stage->n_messages = 0;
    stage->published_bytes = 0;
    sandbox_keys_begin_script(&stage->keys);
}

bool stage_is_read_only(const struct stage *stage) {
    return stage->is_read_only;
}

void stage_forbid_writes(struct stage *stage) {
    stage->is_read_only = true;
}

void stage_begin_batch(struct stage *stage, uint64_t time_ms, uint64_t max_value) {
    /* Time can go backwards between batches, because each shard has its own clock. */
    struct machine_state state = machine_state(stage->machine);
    if (time_ms < state.clock_ms || stage->keys.table.count > RESET_AFTER_KEYS ||
        state.used_bytes > RESET_AFTER_BYTES) {
        open_machine(stage);
    }
    stage->time_ms = time_ms;
    stage->host.limits.max_value = max_value;
    machine_set_read_time(stage->machine, time_ms);
    sandbox_keys_begin_batch(&stage->keys);
}

void stage_preload(struct stage *stage, struct slice key, const struct script_row *row) {
    take_row(stage, sandbox_keys_get(&stage->keys, key), row);
}

struct stage *stage_new(stage_ask ask, stage_admit admit, void *data) {
    struct stage *stage = mem_zalloc(1, sizeof *stage);
    const struct session_limits limits = {.cluster = "",
                                          .n_shards = 1,
                                          .max_value = LIMIT_VALUE_SIZE_MAX,
                                          .max_pipeline = 16,
                                          .max_output = SIZE_MAX,
                                          .max_input = UINT64_MAX};
    const struct session_port port = {.data = stage, .submit = submit, .now_ms = now_ms};
    stage->ask = ask;
    stage->admit = admit;
    stage->ask_data = data;
    list_init(&stage->ops);
    forget_events(stage);
    session_host_init(&stage->host, &limits, &port);
    stage->session = session_new(&stage->host, "script", "script", wake, stage);
    open_machine(stage);
    return stage;
}
