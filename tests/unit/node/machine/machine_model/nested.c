/* Transactions and idempotent writes, which contain other operations. */
#include "tests/unit/node/machine/machine_model/operations.h"
#include "tests/unit/node/machine/transaction_builder.h"

/* The only command of a batch. */
static struct slice only_command(const struct buffer *batch) {
    enum { HEADER_SIZE = COMMAND_BATCH_HEADER_SIZE + COMMAND_FRAME_SIZE };
    assert_int_equal(bytes_get_u16(batch->data + COMMAND_BATCH_HEADER_SIZE - 2), 1);
    return slice_make(batch->data + HEADER_SIZE, batch->size - HEADER_SIZE);
}

static void read_in_transaction(struct buffer *batch) {
    unsigned p = random_project();
    unsigned key = (unsigned)below(model.projects[p].n_keys);
    const struct model_row *row = &model.projects[p].rows[key];
    struct command command = {.kind = COMMAND_GET, .project = slice_of(project_names[p])};
    struct slice arg = key_name(key);
    struct result result = {.kind = row->exists ? RESULT_BULK : RESULT_NIL};
    if (row->exists) {
        buffer_append(&result.data, row->value, row->size);
    }
    batch_add(batch, &command, &arg, 1);
    expect(result);
}

/* Generates a random operation in a temporary batch, and adds it to the transaction. */
static void random_step(struct transaction_builder *builder, uint64_t now_ms, uint64_t quota) {
    struct buffer alone = {0};
    batch_begin(&alone, now_ms, quota);
    switch (below(4)) {
    case 0:
        random_set(&alone, now_ms, quota);
        break;
    case 1:
        random_delete(&alone);
        break;
    case 2:
        read_in_transaction(&alone);
        break;
    default:
        random_change(&alone, now_ms, quota);
        break;
    }
    buffer_put_bytes(&builder->nested, only_command(&alone));
    builder->n_nested++;
    buffer_free(&alone);
}

/* Combines the expected results from `first` on into one. */
static void gather_expected(size_t first) {
    struct result all = {0};
    result_begin_results(&all, (uint32_t)(n_expected - first));
    for (size_t i = first; i < n_expected; i++) {
        result_add_result(&all, &expected[i]);
        result_free(&expected[i]);
    }
    n_expected = first;
    expect(all);
}

/* Watches a few keys, sometimes with wrong versions. Returns true if all versions match. */
static bool random_watches(struct transaction_builder *builder, unsigned p) {
    bool hold = true;
    for (uint64_t n = below(4); n > 0; n--) {
        unsigned key = (unsigned)below(model.projects[p].n_keys);
        const struct model_row *row = &model.projects[p].rows[key];
        bool holds = below(6) > 0;
        uint64_t version = row->exists ? row->version : 0;
        builder_watch(builder, key_name(key), holds ? version : version + 1);
        hold = hold && holds;
    }
    return hold;
}

void random_transaction(struct buffer *batch, uint64_t now_ms, uint64_t quota) {
    struct transaction_builder builder = {0};
    unsigned p = (unsigned)below(PROJECTS);
    struct command command = {.kind = COMMAND_TRANSACTION, .project = slice_of(project_names[p])};
    if (random_watches(&builder, p)) {
        size_t first = n_expected;
        transaction_project = p;
        for (uint64_t n = 1 + below(5); n > 0; n--) {
            random_step(&builder, now_ms, quota);
        }
        transaction_project = PROJECTS;
        gather_expected(first);
        reached.transactions++;
    } else {
        /* The transaction must not run. A CLEAR makes it obvious if it does. */
        struct command clear = {.kind = COMMAND_CLEAR, .project = command.project};
        builder_add(&builder, &clear, NULL, 0);
        expect((struct result){.kind = RESULT_NIL});
        reached.transactions_refused++;
    }
    struct buffer bytes = builder_encode(&builder, &command);
    struct gateway_request_id request_id = {1, 2, bytes_get_u16(batch->data + 17)};
    command_batch_add(batch, request_id, buffer_slice(&bytes));
    buffer_free(&bytes);
}

/* Idempotent writes. A nested command that must not run is a CLEAR, whose effect would be
 * obvious. */

/* An error of this code, with any text. */
static void expect_error(enum error_code code) {
    expect((struct result){.kind = RESULT_ERROR, .code = code});
}

static void send_once(struct buffer *batch, unsigned session, uint64_t sequence, uint64_t low,
                      struct slice project, struct slice nested) {
    uint8_t numbers[2][8];
    bytes_put_u64(numbers[0], sequence);
    bytes_put_u64(numbers[1], low);
    struct slice args[] = {session_id(session), slice_make(numbers[0], 8),
                           slice_make(numbers[1], 8), nested};
    struct command command = {.kind = COMMAND_ONCE, .project = project};
    batch_add(batch, &command, args, 4);
}

static void send_without_effect(struct buffer *batch, unsigned session, uint64_t sequence,
                                uint64_t low) {
    struct command clear = {.kind = COMMAND_CLEAR,
                            .project = slice_of(project_names[below(PROJECTS)])};
    struct buffer nested = {0};
    command_encode(&nested, &clear, NULL, 0);
    send_once(batch, session, sequence, low, clear.project, buffer_slice(&nested));
    buffer_free(&nested);
}

/* Generates a random operation in a temporary batch, and wraps it in ONCE. */
static void send_first_attempt(struct buffer *batch, unsigned s, uint64_t sequence, uint64_t low,
                               uint64_t now_ms, uint64_t quota) {
    struct buffer alone = {0};
    batch_begin(&alone, now_ms, quota);
    switch (below(5)) {
    case 0:
        random_set(&alone, now_ms, quota);
        break;
    case 1:
        random_delete(&alone);
        break;
    case 2:
        random_transaction(&alone, now_ms, quota);
        break;
    case 3:
        random_atomic(&alone, now_ms, quota);
        break;
    default:
        random_change(&alone, now_ms, quota);
        break;
    }
    struct slice nested = only_command(&alone);
    struct command command;
    assert_int_equal(command_decode(nested, &command, NULL), ERROR_NONE);
    send_once(batch, s, sequence, low, command.project, nested);
    struct model_session *session = &model.sessions[s];
    for (unsigned p = 0; p < PROJECTS && model.level > 1 && session->payer == NULL; p++) {
        bool writes = slice_equal(command.project, slice_of(project_names[p]));
        session->payer = writes ? project_names[p] : NULL;
    }
    const struct result *result = &expected[n_expected - 1];
    unsigned at = (unsigned)(sequence % SEQUENCES);
    assert_false(session->kept[at].exists);
    session->kept[at].exists = true;
    session->kept[at].sequence = sequence;
    session->kept[at].result = *result;
    session->kept[at].result.data = (struct buffer){0};
    buffer_append_slice(&session->kept[at].result.data, buffer_slice(&result->data));
    buffer_free(&alone);
}

static void random_once_write(struct buffer *batch, unsigned s, uint64_t now_ms, uint64_t quota) {
    struct model_session *session = &model.sessions[s];
    uint64_t since_low = session->next - session->low;
    uint64_t sequence = session->low + below(since_low + 10);
    uint64_t low = below(12) == 0 ? session->low + below(since_low + 1) : 0;
    sequence = below(20) == 0 && sequence > 20 ? sequence - 20 : sequence;
    if (since_low + 20 > SEQUENCES) {
        low = sequence = session->next;
    }
    if (!session->exists || low > sequence) {
        send_without_effect(batch, s, sequence, low);
        expect_error(session->exists ? ERROR_INVALID : ERROR_NOSESSION);
        return;
    }
    /* After a partial purge, a batch may have an earlier time than its predecessor. */
    uint64_t expires_at_ms = now_ms + session->ttl_ms;
    if (expires_at_ms > session->expires_at_ms + session->ttl_ms / 2) {
        session->expires_at_ms = expires_at_ms;
    }
    if (low > session->low) {
        model_forget_below(session, low);
    }
    unsigned at = (unsigned)(sequence % SEQUENCES);
    if (session->kept[at].exists && session->kept[at].sequence == sequence) {
        struct result result = session->kept[at].result;
        result.data = (struct buffer){0};
        buffer_append_slice(&result.data, buffer_slice(&session->kept[at].result.data));
        send_without_effect(batch, s, sequence, low);
        expect(result);
        reached.retries++;
    } else if (sequence < session->low) {
        send_without_effect(batch, s, sequence, low);
        expect_error(ERROR_FORGOTTEN);
    } else {
        session->next = sequence >= session->next ? sequence + 1 : session->next;
        send_first_attempt(batch, s, sequence, low, now_ms, quota);
    }
}

void random_once(struct buffer *batch, uint64_t now_ms, uint64_t quota) {
    unsigned s = (unsigned)below(SESSIONS);
    struct model_session *session = &model.sessions[s];
    struct slice args[] = {session_id(s), {0}};
    struct command command = {.project = slice_of(project_names[0])};
    if (!session->exists && below(4) > 0) {
        uint8_t ttl[8];
        session->exists = true;
        session->ttl_ms = 1000 + below(8000);
        session->expires_at_ms = now_ms + session->ttl_ms;
        session->low = session->next = 1;
        session->payer = model.level > 1 ? project_names[0] : NULL;
        bytes_put_u64(ttl, session->ttl_ms);
        args[1] = slice_make(ttl, sizeof(ttl));
        command.kind = COMMAND_ONCE_OPEN;
        batch_add(batch, &command, args, 2);
        struct result id = {.kind = RESULT_BULK};
        for (size_t i = 0; i < args[0].size; i++) {
            char digits[3];
            snprintf(digits, sizeof(digits), "%02x", args[0].data[i]);
            buffer_append(&id.data, digits, 2);
        }
        expect(id);
    } else if (below(200) == 0) {
        command.kind = COMMAND_ONCE_CLOSE;
        batch_add(batch, &command, args, 1);
        expect((struct result){.kind = RESULT_INTEGER, .integer = session->exists});
        model_forget_session(session);
    } else {
        random_once_write(batch, s, now_ms, quota);
    }
}
