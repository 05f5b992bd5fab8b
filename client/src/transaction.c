/* Buffers the commands of a transaction, which are then sent between MULTI and EXEC. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/src/call.h"
#include "client/src/errors.h"
#include "client/src/project.h"

enum { COMMANDS_MAX = 10000, WATCHED_MAX = 1000 };

struct ikv_transaction {
    struct ikv_project *project; /* holds a reference */
    struct text commands;        /* encoded as RESP */
    uint32_t n_commands;
    struct text watched; /* the arguments of WATCHVER, encoded as RESP */
    uint32_t n_watched;
    bool writes;
    bool allows_stale;
};

ikv_transaction *ikv_transaction_new(ikv_project *project) {
    if (project == NULL || client_is_forked(project->client)) {
        return NULL;
    }
    ikv_transaction *transaction = calloc(1, sizeof *transaction);
    if (transaction != NULL) {
        project_ref(project);
        transaction->project = project;
    }
    return transaction;
}

void ikv_transaction_free(ikv_transaction *transaction) {
    if (transaction == NULL || client_is_forked(transaction->project->client)) {
        return;
    }
    project_unref(transaction->project);
    text_free(&transaction->commands);
    text_free(&transaction->watched);
    free(transaction);
}

int ikv_transaction_add(ikv_transaction *transaction, size_t argc, const ikv_bytes *argv) {
    int error = call_check_arguments(argc, argv);
    if (error != IKV_OK) {
        return error;
    }
    enum call_kind kind = call_kind_of(argc, argv);
    if (kind != CALL_READS && kind != CALL_WRITES) {
        return message_set(
            IKV_ERR_INVALID,
            "a transaction accepts only commands that read or write keys, such as GET and SET");
    }
    struct text *commands = &transaction->commands;
    size_t before = commands->size;
    if (transaction->n_commands == COMMANDS_MAX) {
        return message_set(IKV_ERR_TOO_BIG, "the transaction has more than 10000 commands");
    }
    if (!request_append_command(commands, argc, argv)) {
        commands->size = before;
        return message_set(IKV_ERR_NOMEM, NULL);
    }
    if (commands->size > CLIENT_REQUEST_SIZE_MAX) {
        commands->size = before;
        return message_set(IKV_ERR_TOO_BIG, "the transaction exceeds 65 MiB");
    }
    transaction->n_commands++;
    transaction->writes |= kind == CALL_WRITES;
    return message_set(IKV_OK, NULL);
}

int ikv_transaction_watch(ikv_transaction *transaction, ikv_bytes key, uint64_t version) {
    char number[24];
    int error =
        version > INT64_MAX ? message_set(IKV_ERR_INVALID, "invalid version") : call_check_key(key);
    if (error != IKV_OK) {
        return error;
    }
    struct text *watched = &transaction->watched;
    size_t before = watched->size;
    if (transaction->n_watched == WATCHED_MAX) {
        return message_set(IKV_ERR_TOO_BIG, "the transaction watches more than 1000 keys");
    }
    int size = snprintf(number, sizeof number, "%" PRIu64, version);
    if (!text_append_bulk(watched, key.data, key.size) ||
        !text_append_bulk(watched, number, (size_t)size)) {
        watched->size = before;
        return message_set(IKV_ERR_NOMEM, NULL);
    }
    transaction->n_watched++;
    return message_set(IKV_OK, NULL);
}

void ikv_transaction_allow_stale(ikv_transaction *transaction) {
    transaction->allows_stale = true;
}

static bool is_eventual_read(const ikv_transaction *transaction) {
    return transaction->allows_stale && transaction->project->level == IKV_EVENTUAL &&
           !transaction->writes && transaction->n_watched == 0;
}

/* WATCHVER is sent inside MULTI, so that the server discards the transaction if it rejects the
 * command. */
static bool append_watched(struct text *out, const ikv_transaction *transaction) {
    static const char verb[] = "WATCHVER";
    return text_append_header(out, '*', 1 + 2 * (uint64_t)transaction->n_watched) &&
           text_append_bulk(out, verb, sizeof verb - 1) &&
           text_append(out, transaction->watched.data, transaction->watched.size);
}

static struct request *make_request(const ikv_transaction *transaction) {
    struct text body = {0};
    uint32_t commands = transaction->n_commands;
    bool done = true;
    if (transaction->n_watched > 0) {
        done = append_watched(&body, transaction);
        commands++;
    }
    done = done && text_append(&body, transaction->commands.data, transaction->commands.size);
    struct request *request =
        done ? request_new_transaction(transaction->project, commands, body.data, body.size) : NULL;
    text_free(&body);
    if (request != NULL) {
        /* Except for eventual reads, read-only transactions use the write connection, so that they
         * do not overtake writes. */
        request->is_write = !is_eventual_read(transaction);
        request->wants_idempotency = transaction->writes;
        request->retry_safe = !transaction->writes;
    }
    return request;
}

static int run(ikv_transaction *transaction, struct call *call) {
    if (transaction == NULL || transaction->n_commands == 0) {
        return call_refuse(call, message_set(IKV_ERR_INVALID, "the transaction has no commands"));
    }
    ikv_client *client = transaction->project->client;
    return client_is_forked(client) ? call_refuse(call, message_set(IKV_ERR_FORKED, NULL))
                                    : call_request(client, make_request(transaction), call);
}

int ikv_transaction_run(ikv_transaction *transaction, uint32_t timeout_ms, ikv_reply **reply) {
    struct call call = {.timeout_ms = timeout_ms};
    return call_return_reply(&call, run(transaction, &call), reply);
}

int ikv_transaction_run_async(ikv_transaction *transaction, uint32_t timeout_ms,
                              ikv_callback callback, void *data) {
    struct call call = {
        .timeout_ms = timeout_ms, .is_async = true, .callback = callback, .data = data};
    return run(transaction, &call);
}
