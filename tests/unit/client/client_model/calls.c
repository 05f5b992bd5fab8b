/* Makes random calls, states what the nodes must receive for each, and checks their results. */
#include "client/src/client.h"
#include "tests/unit/client/client_model/model.h"

enum { LATENESS_MAX_MS = 60 };

/* The arguments and outputs of the call that is being made. */
struct draft {
    struct model_call *call;
    ikv_project *project;
    char name[16];
    ikv_bytes key;
    ikv_bytes value;
    int64_t number;
    uint32_t timeout_ms;
    bool blocks;
    ikv_reply *reply;
};

#define EXPECT(...) buffer_printf(&draft->call->request, __VA_ARGS__)
#define ANSWER(...) buffer_printf(&draft->call->reply, __VA_ARGS__)
#define UNPACK(...) __VA_ARGS__
/* Calls the blocking form of a function with the given outputs, or its asynchronous form. */
#define INVOKE(function, inputs, ...)                                                              \
    (label(draft->call),                                                                           \
     draft->blocks ? function(UNPACK inputs, draft->timeout_ms, __VA_ARGS__)                       \
                   : function##_async(UNPACK inputs, draft->timeout_ms, on_reply, draft->call))

static void label(struct model_call *call) {
    int size = call->request.size < 80 ? (int)call->request.size : 80;
    snprintf(call->label, sizeof call->label, "%.*s", size, (const char *)call->request.data);
}

static void encode(struct buffer *out, const ikv_value *value) {
    if (value->type == IKV_ARRAY) {
        resp_write_array(out, value->size);
        for (size_t i = 0; i < value->size; i++) {
            encode(out, &value->elements[i]);
        }
    } else if (value->type == IKV_STRING) {
        resp_write_bulk(out, slice_make(value->data, value->size));
    } else if (value->type == IKV_INTEGER) {
        resp_write_integer(out, value->integer);
    } else if (value->type == IKV_NIL) {
        resp_write_null(out, 2);
    } else {
        buffer_printf(out, "%c%s\r\n", value->type == IKV_ERROR ? '-' : '+', value->data);
    }
}

static void check_calm_result(const struct model_call *call) {
    bool is_denied =
        model.login == LOGIN_TOKENS && call->context.token != 'a' && call->context.token != 'b';
    bool may_borrow_token = is_denied && call->context.project == 0 && !call->writes;
    int expected = is_denied ? IKV_ERR_AUTH : call->exceeds_quota ? IKV_ERR_QUOTA : IKV_OK;
    REQUIRE(call->error == expected || (may_borrow_token && call->error == IKV_OK), call->label);
}

static void complete(struct model_call *call, int error, const ikv_reply *reply) {
    REQUIRE(!call->is_complete, call->label);
    REQUIRE(clock_now_ms() <= call->deadline_ms + LATENESS_MAX_MS, call->label);
    REQUIRE(error != IKV_ERR_TIMEOUT || clock_now_ms() >= call->deadline_ms, call->label);
    REQUIRE(error != IKV_ERR_INVALID && (error != IKV_ERR_PROTOCOL || model.sends_garbage),
            call->label);
    call->is_complete = true;
    call->completed_ms = clock_now_ms();
    call->error = error;
    model.n_pending--;
    if (call->is_calm) {
        check_calm_result(call);
    }
    if (ikv_outcome(error) == IKV_OUTCOME_UNKNOWN) {
        REQUIRE(call->writes, call->label);
        return;
    }
    if (ikv_outcome(error) == IKV_OUTCOME_NOT_DONE) {
        REQUIRE(!call->writes || call->exceeds_quota || call->executions == 0, call->label);
        return;
    }
    REQUIRE(call->executions > 0 && !call->exceeds_quota, call->label);
    if (call->context.level == IKV_SESSION && call->position > model.seen[call->context.project]) {
        model.seen[call->context.project] = call->position;
    }
    if (reply != NULL) {
        struct buffer actual = {0};
        encode(&actual, ikv_reply_value(reply));
        REQUIRE(slice_equal(buffer_slice(&actual), buffer_slice(&call->reply)), call->label);
        buffer_free(&actual);
    }
}

static void on_reply(void *data, ikv_reply *reply) {
    complete(data, ikv_reply_error(reply), reply);
    if (draw(8) == 0) {
        ikv_reply_take(reply);
        ikv_reply_free(reply);
    }
    if (draw_fault()) {
        calls_start_one(false);
    }
}

static int check_output(const struct draft *draft, int error, int64_t actual, int64_t expected) {
    REQUIRE(!draft->blocks || actual == (error == IKV_OK ? expected : 0), draft->call->label);
    return error;
}

static void mark_write(struct draft *draft, bool is_idempotent) {
    draft->call->writes = draft->call->needs_leader = true;
    draft->call->is_idempotent = is_idempotent;
    draft->call->exceeds_quota = draw(20) == 0;
}

static void expect_value(struct draft *draft) {
    buffer_append(&draft->call->request, draft->value.data, draft->value.size);
    EXPECT(" ");
}

static void answer_array(struct draft *draft) {
    ANSWER("*5\r\n:%u\r\n$-1\r\n*1\r\n+OK\r\n-ERR part\r\n", draft->call->id);
    resp_write_bulk(&draft->call->reply, slice_make(draft->value.data, draft->value.size));
}

/* --- operations ------------------------------------------------------------------------------- */

static int call_get(struct draft *draft) {
    EXPECT("GET %s ", draft->name);
    resp_write_bulk(&draft->call->reply, slice_of(draft->name));
    return INVOKE(ikv_get, (draft->project, draft->key), &draft->reply);
}

static int call_get_version(struct draft *draft) {
    uint64_t version = 1;
    EXPECT("GETVER %s ", draft->name);
    ANSWER("*2\r\n$0\r\n\r\n:%lld\r\n", (long long)draft->number);
    int error = INVOKE(ikv_get_version, (draft->project, draft->key), &version, &draft->reply);
    return check_output(draft, error, (int64_t)version, draft->number);
}

static int call_set(struct draft *draft) {
    static const char *const conditions[] = {"", "NX ", "XX ", "IFEQ old ", "IFVER "};
    unsigned condition = draw(5), expiry = draw(3), is_stored = draw(2);
    ikv_set_options options = {.flags = (1U << condition) >> 1,
                               .expected = ikv_text("old"),
                               .version = draw(2) ? (uint64_t)draft->number : 0};
    int stored = -1;
    mark_write(draft, true);
    EXPECT("SET %s ", draft->name);
    expect_value(draft);
    EXPECT("%s", conditions[condition]);
    if (options.flags == IKV_SET_IF_VERSION) {
        EXPECT("%llu ", (unsigned long long)options.version);
    }
    if (expiry == 1) {
        options.ttl_ms = draw(2) ? 1 : draft->number + 1;
        EXPECT("PX %lld ", (long long)options.ttl_ms);
    } else if (expiry == 2) {
        options.flags |= IKV_SET_KEEP_TTL;
        EXPECT("KEEPTTL ");
    }
    ANSWER("%s\r\n", is_stored ? "+OK" : "$-1");
    int error =
        options.flags == IKV_SET_IF_VERSION
            ? INVOKE(ikv_cas,
                     (draft->project, draft->key, options.version, draft->value, options.ttl_ms),
                     &stored)
            : INVOKE(ikv_set, (draft->project, draft->key, draft->value, &options), &stored);
    return check_output(draft, error, stored, is_stored);
}

static int call_boolean(struct draft *draft) {
    unsigned kind = draw(3), expected = draw(2);
    int result = -1, error;
    ANSWER(":%u\r\n", expected);
    if (kind == 0) {
        EXPECT("EXISTS %s ", draft->name);
        error = INVOKE(ikv_has, (draft->project, draft->key), &result);
    } else if (kind == 1) {
        mark_write(draft, true);
        EXPECT("DEL %s ", draft->name);
        error = INVOKE(ikv_delete, (draft->project, draft->key), &result);
    } else {
        uint64_t version = draw(2) ? (uint64_t)draft->number : 0;
        mark_write(draft, true);
        EXPECT("DELEX %s IFVER %llu ", draft->name, (unsigned long long)version);
        error = INVOKE(ikv_cas_delete, (draft->project, draft->key, version), &result);
    }
    return check_output(draft, error, result, expected);
}

static int call_integer(struct draft *draft) {
    const ikv_bytes keys[] = {draft->key, ikv_text("other")};
    int64_t result = -1, number = draw(2) ? draft->number : -draft->number;
    unsigned kind = draw(3);
    int error;
    ANSWER(":%lld\r\n", (long long)number);
    if (kind == 0) {
        EXPECT("PTTL %s ", draft->name);
        error = INVOKE(ikv_ttl, (draft->project, draft->key), &result);
    } else if (kind == 1) {
        mark_write(draft, true);
        EXPECT("INCRBY %s %lld ", draft->name, (long long)-number);
        error = INVOKE(ikv_increment, (draft->project, draft->key, -number), &result);
    } else {
        mark_write(draft, true);
        EXPECT("DEL %s other ", draft->name);
        error = INVOKE(ikv_delete_many, (draft->project, 2, keys), &result);
    }
    return check_output(draft, error, result, number);
}

static int call_many(struct draft *draft) {
    const ikv_bytes keys[] = {draft->key, ikv_text("other")};
    const ikv_bytes values[] = {ikv_text("first"), draft->value};
    answer_array(draft);
    if (draw(2)) {
        EXPECT("MGET %s other ", draft->name);
        return INVOKE(ikv_get_many, (draft->project, 2, keys), &draft->reply);
    }
    mark_write(draft, true);
    EXPECT("MSET %s first other ", draft->name);
    expect_value(draft);
    label(draft->call);
    return draft->blocks ? ikv_set_many(draft->project, 2, keys, values, draft->timeout_ms)
                         : ikv_set_many_async(draft->project, 2, keys, values, draft->timeout_ms,
                                              on_reply, draft->call);
}

static int call_list(struct draft *draft) {
    char prefix[32];
    uint64_t next = 1;
    unsigned count = 1 + draw(10000);
    snprintf(prefix, sizeof prefix, "%s*?[]\\", draft->name);
    EXPECT("SCAN %lld MATCH %s\\*\\?\\[\\]\\\\* COUNT %u ", (long long)draft->number, draft->name,
           count);
    ANSWER("*2\r\n$11\r\n%lld\r\n*0\r\n", 10000000000LL + count);
    int error = INVOKE(ikv_list, (draft->project, ikv_text(prefix), (uint64_t)draft->number, count),
                       &next, NULL);
    return check_output(draft, error, (int64_t)next, 10000000000LL + count);
}

static int call_clear(struct draft *draft) {
    mark_write(draft, true);
    EXPECT("FLUSHDB ");
    ANSWER("+OK\r\n");
    label(draft->call);
    return draft->blocks
               ? ikv_clear(draft->project, draft->timeout_ms)
               : ikv_clear_async(draft->project, draft->timeout_ms, on_reply, draft->call);
}

static int call_usage(struct draft *draft) {
    static const char *const fields[] = {"keys", "used_bytes", "quota_bytes", "shard", "leader"};
    ikv_usage usage = {0};
    EXPECT("PROJECT INFO ");
    ANSWER("*10\r\n");
    for (unsigned i = 0; i < 5; i++) {
        resp_write_number_field(&draft->call->reply, fields[i], i + 1);
    }
    int error = INVOKE(ikv_get_usage, (draft->project), &usage);
    return check_output(draft, error,
                        usage.keys == 1 && usage.used_bytes == 2 && usage.quota_bytes == 3 &&
                            usage.shard == 4 && usage.leader == 5,
                        1);
}

static int call_raw(struct draft *draft) {
    static const struct {
        const char *verb;
        unsigned argc;
        bool writes, is_idempotent;
    } commands[] = {{"hget", 3, false, false}, {"GETEX", 2, false, false},
                    {"GETEX", 3, true, true},  {"LPUSH", 3, true, true},
                    {"EVAL", 3, true, false},  {"FUTURE", 3, true, false}};
    unsigned i = draw(sizeof commands / sizeof commands[0]);
    const ikv_bytes argv[] = {ikv_text(commands[i].verb), draft->key, draft->value};
    if (commands[i].writes) {
        mark_write(draft, commands[i].is_idempotent);
    }
    EXPECT("%s %s ", commands[i].verb, draft->name);
    if (commands[i].argc == 3) {
        expect_value(draft);
    }
    answer_array(draft);
    return INVOKE(ikv_command, (draft->project, commands[i].argc, argv), &draft->reply);
}

static int call_node(struct draft *draft) {
    static const char *const verbs[] = {"ECHO", "INCR", "FUTURE"};
    unsigned kind = draw(3), node = draw(model.n_stable_nodes + 1);
    const ikv_bytes argv[] = {ikv_text(verbs[kind]), draft->key};
    char address[32];
    draft->call->context = (struct context){0};
    draft->call->node = model.nodes[node].state == NODE_UP ? node : 0;
    if (kind > 0) {
        mark_write(draft, false);
    }
    snprintf(address, sizeof address, "127.0.0.1:%u", FIRST_PORT + node - 1);
    EXPECT("%s %s ", verbs[kind], draft->name);
    answer_array(draft);
    return INVOKE(ikv_node_command,
                  (model.client, draft->call->node != 0 ? address : NULL, 2, argv), &draft->reply);
}

static ikv_part draw_part(struct draft *draft) {
    static const char *const names[] = {"", "CHECK", "EQUAL", "GET", "SET", "SUM", "DEL", "EXPIRE"};
    ikv_part part = {.type = 1 + (int)draw(7), .key = draft->key, .value = ikv_text("value")};
    part.version = (uint64_t)draft->number * draw(3);
    part.number = draw(100) - draft->number;
    part.ttl_ms = (int64_t)draw(4) - (part.type == IKV_PART_SET);
    bool has_ttl = part.type == IKV_PART_SET || part.type == IKV_PART_EXPIRE;
    bool persists = part.type == IKV_PART_EXPIRE && part.ttl_ms == 0;
    EXPECT("%s %s ", persists ? "PERSIST" : names[part.type], draft->name);
    if (part.type == IKV_PART_SET || part.type == IKV_PART_EQUAL) {
        EXPECT("value %s", part.ttl_ms == IKV_KEEP_TTL ? "KEEPTTL " : "");
    } else if (part.type == IKV_PART_CHECK || part.type == IKV_PART_SUM) {
        EXPECT("%lld ",
               part.type == IKV_PART_SUM ? (long long)part.number : (long long)part.version);
    }
    if (has_ttl && part.ttl_ms > 0) {
        EXPECT("PX %lld ", (long long)part.ttl_ms);
    }
    return part;
}

static int call_atomic(struct draft *draft) {
    ikv_part parts[5];
    unsigned n = 1 + draw(5), failed_check = draw(3);
    size_t unmet = 9;
    mark_write(draft, true);
    EXPECT("ATOMIC ");
    for (unsigned i = 0; i < n; i++) {
        parts[i] = draw_part(draft);
    }
    if (failed_check > 0) {
        ANSWER(":%u\r\n", failed_check);
    } else {
        answer_array(draft);
    }
    int error = INVOKE(ikv_atomic, (draft->project, parts, n), &unmet, &draft->reply);
    return check_output(draft, error, (int64_t)unmet, failed_check);
}

/* What a transaction refuses must not reach the nodes. */
static void add_refused_parts(const struct draft *draft, ikv_transaction *transaction) {
    static uint8_t zeros[CLIENT_REQUEST_SIZE_MAX - 8];
    const ikv_bytes select[] = {ikv_text("SELECT"), ikv_text("1")};
    const ikv_bytes large[] = {ikv_text("SET"), ikv_text("k"), ikv_bytes_of(zeros, sizeof zeros)};
    REQUIRE(ikv_transaction_add(transaction, 2, select) == IKV_ERR_INVALID, draft->name);
    REQUIRE(ikv_transaction_watch(transaction, draft->key, UINT64_MAX) == IKV_ERR_INVALID,
            draft->name);
    REQUIRE(ikv_transaction_watch(transaction, large[2], 1) == IKV_ERR_TOO_BIG, draft->name);
    if (model.wants_large_part && model.is_calm) {
        model.wants_large_part = false;
        REQUIRE(ikv_transaction_add(transaction, 3, large) == IKV_ERR_TOO_BIG, draft->name);
    }
}

static int call_transaction(struct draft *draft) {
    ikv_transaction *transaction = ikv_transaction_new(draft->project);
    unsigned n_watched = draw(3), allows_stale = draw(2);
    draft->call->needs_leader = n_watched > 0 || !allows_stale;
    if (allows_stale) {
        ikv_transaction_allow_stale(transaction);
    }
    EXPECT("MULTI %s", n_watched > 0 ? "WATCHVER " : "");
    for (unsigned i = 0; i < n_watched; i++) {
        EXPECT("%s %lld ", draft->name, (long long)draft->number * i);
        ikv_transaction_watch(transaction, draft->key, (uint64_t)draft->number * i);
    }
    for (unsigned left = 1 + draw(3); left > 0; left--) {
        const char *verb = "HGET";
        if (draw(3) == 0) {
            verb = "APPEND";
            mark_write(draft, true);
        }
        EXPECT("%s %s ", verb, draft->name);
        expect_value(draft);
        ikv_transaction_add(transaction, 3,
                            (ikv_bytes[]){ikv_text(verb), draft->key, draft->value});
    }
    add_refused_parts(draft, transaction);
    EXPECT("EXEC ");
    answer_array(draft);
    int error = INVOKE(ikv_transaction_run, (transaction), &draft->reply);
    ikv_transaction_free(transaction);
    return error;
}

static ikv_bytes draw_value(void) {
    static uint8_t bytes[300000];
    if (bytes[1] == 0) {
        for (size_t i = 0; i < sizeof bytes; i++) {
            bytes[i] = (uint8_t)(i % 251);
        }
    }
    size_t size = !model.has_large_values && draw(20) ? draw(120) : draw(10) ? draw(50000) : 270000;
    /* Calls that must succeed stay below the client's limit and the budget of its lanes. */
    bool is_limited =
        model.slow_project != 0 || (model.is_calm && model.client->options.max_bytes < 1 << 20);
    return ikv_bytes_of(bytes + draw(251), is_limited ? size % 120 : size);
}

static struct model_call *begin_call(struct draft *draft, const struct handle *handle,
                                     uint32_t timeout_ms) {
    REQUIRE(model.n_calls + 1 < CALLS_MAX, "calls");
    struct model_call *call = &model.calls[++model.n_calls];
    *draft = (struct draft){
        .call = call, .project = handle->project, .value = draw_value(), .timeout_ms = timeout_ms};
    snprintf(draft->name, sizeof draft->name, "#%u", model.n_calls);
    draft->key = ikv_text(draft->name);
    draft->number = (int64_t)(1 + model.n_calls % 1024) << draw(50);
    *call = (struct model_call){.id = model.n_calls,
                                .context = handle->context,
                                .is_calm = model.is_calm,
                                .min_position = model.seen[handle->context.project],
                                .deadline_ms = clock_now_ms() +
                                               (timeout_ms > 0 ? timeout_ms : DEFAULT_TIMEOUT_MS)};
    model.n_pending++;
    return call;
}

struct model_call *calls_start_write(const struct handle *handle, uint32_t timeout_ms) {
    struct draft draft;
    struct model_call *call = begin_call(&draft, handle, timeout_ms);
    draft.value.size %= 8;
    REQUIRE(call_set(&draft) == IKV_OK, call->label);
    return call;
}

struct model_call *calls_start_upload(const struct handle *handle, size_t size,
                                      uint32_t timeout_ms) {
    static const uint8_t zeros[1 << 20];
    struct draft draft;
    struct model_call *call = begin_call(&draft, handle, timeout_ms);
    draft.value = ikv_bytes_of(zeros, size);
    REQUIRE(call_set(&draft) == IKV_OK, call->label);
    return call;
}

struct model_call *calls_start_read(const struct handle *handle) {
    struct draft draft;
    struct model_call *call = begin_call(&draft, handle, 0);
    REQUIRE(call_get(&draft) == IKV_OK, call->label);
    return call;
}

void calls_start_one(bool may_block) {
    calls_start_on(&model.handles[draw(HANDLES)], may_block);
}

void calls_start_on(const struct handle *handle, bool may_block) {
    static int (*const operations[])(struct draft *) = {
        call_get,     call_get_version, call_set,        call_set, call_boolean,
        call_integer, call_many,        call_list,       call_raw, call_node,
        call_atomic,  call_transaction, call_transaction};
    uint32_t timeout_ms = model.is_calm || draw(2) ? 0 : 1 + draw(draw(2) ? 60 : 1000);
    struct draft draft;
    struct model_call *call = begin_call(&draft, handle, timeout_ms);
    draft.blocks = may_block && draw(4) == 0;
    call->is_alone = model.is_calm && model.n_pending == 1 && draft.blocks;
    if (call->context.level == IKV_EVENTUAL && draw(6) == 0) {
        call->replica_error = draw(2) ? "-STALE lagging" : "-NOPROJECT not replicated";
    }
    if (model.slow_project != 0 && call->context.project != model.slow_project) {
        call->deadline_ms = clock_now_ms() + SLOW_MS / 2;
    }
    /* A command without a key is recognizable only if a round has just one. */
    int error = call->id == 20 ? call_clear(&draft)
                : call->id == 21
                    ? call_usage(&draft)
                    : operations[draw(sizeof operations / sizeof operations[0])](&draft);
    if (draft.blocks || error != IKV_OK) {
        complete(call, error, draft.reply);
    }
    ikv_reply_free(draft.reply);
}
