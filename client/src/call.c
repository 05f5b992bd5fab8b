#include "client/src/call.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "client/src/errors.h"
#include "client/src/loop.h"
#include "client/src/project.h"
#include "protocol/commands/table.h"

/* Creates an error reply that is not part of a request. Returns NULL if out of memory. */
static ikv_reply *reply_new_error(int error, const char *text) {
    ikv_reply *reply = calloc(1, sizeof *reply);
    if (reply != NULL) {
        reply->is_standalone = true;
        reply_set_error(reply, error, text);
    }
    return reply;
}

/* --- command classification ------------------------------------------------------------------- */

/* Detects the read-only forms of three commands: GETEX without options, ONCE ORDERED, and PROJECT
 * TOKEN LIST. */
static bool is_read_only_form(const char *name, size_t argc, const ikv_bytes *argv) {
    return (strcmp(name, "getex") == 0 && argc == 2) ||
           (strcmp(name, "once") == 0 && argc == 2 &&
            slice_equal_nocase(slice_make(argv[1].data, argv[1].size), "ORDERED")) ||
           (strcmp(name, "project|token") == 0 && argc > 2 &&
            slice_equal_nocase(slice_make(argv[2].data, argv[2].size), "LIST"));
}

static enum call_kind kind_of(unsigned flags, bool has_keys) {
    bool is_key_command = has_keys || (flags & VERB_QUEUED) != 0;
    return (flags & VERB_CONNECTION) != 0 ? CALL_REFUSED
           : (flags & VERB_ONE_TIME) != 0 ? CALL_NOT_RETRYABLE
           : (flags & VERB_WRITE) != 0    ? (is_key_command ? CALL_WRITES : CALL_NOT_RETRYABLE)
           : (flags & VERB_READONLY) != 0 ? (is_key_command ? CALL_READS : CALL_QUERIES_NODE)
                                          : CALL_QUERIES_NODE;
}

enum call_kind call_kind_of(size_t argc, const ikv_bytes *argv) {
    const struct verb *first = verb_find(slice_make(argv[0].data, argv[0].size));
    if (first == NULL) {
        return CALL_NOT_RETRYABLE;
    }
    if ((first->flags & VERB_CONTAINER) == 0 || argc == 1) {
        return is_read_only_form(first->name, argc, argv)
                   ? CALL_READS
                   : kind_of(first->flags, verb_has_keys(first));
    }
    const struct verb *leaf = verb_find_subcommand(first, slice_make(argv[1].data, argv[1].size));
    if (leaf == NULL) {
        return (first->flags & VERB_CONNECTION) != 0 ? CALL_REFUSED : CALL_NOT_RETRYABLE;
    }
    unsigned shared = first->flags & (VERB_READONLY | VERB_QUEUED);
    return is_read_only_form(leaf->name, argc, argv)
               ? CALL_QUERIES_NODE
               : kind_of(leaf->flags | shared, verb_has_keys(leaf));
}

bool call_would_block(size_t argc, const ikv_bytes *argv) {
    const struct verb *verb = verb_find(slice_make(argv[0].data, argv[0].size));
    if (verb == NULL || (verb->flags & VERB_BLOCKS) == 0) {
        return false;
    }
    if (strstr(verb->syntax, "[BLOCK ") == NULL) {
        return true;
    }
    /* A key, a group or a consumer may also have the name "block". */
    for (size_t i = verb->keys.streams > 0 ? 1 : 2; i < argc; i++) {
        struct slice word = slice_make(argv[i].data, argv[i].size);
        if (slice_equal_nocase(word, "BLOCK") || slice_equal_nocase(word, "STREAMS")) {
            return slice_equal_nocase(word, "BLOCK");
        }
        i += slice_equal_nocase(word, "GROUP") ? 2 : 0;
    }
    return false;
}

static bool is_one_of(const struct verb *verb, const char *const *names) {
    while (verb != NULL && *names != NULL && strcmp(verb->name, *names) != 0) {
        names++;
    }
    return verb != NULL && *names != NULL;
}

bool call_may_use_any_token(size_t argc, const ikv_bytes *argv) {
    /* The server does not let a token run the subcommands of CLUSTER that change something, or ask
     * about a project other than its own. */
    static const char *const about_node[] = {"cluster", "command", "config|get", "echo", "info",
                                             "ping",    "role",    "time",       NULL};
    static const char *const about_named_project[] = {"project|info", "project|limits",
                                                      "project|usage", NULL};
    const struct verb *verb = verb_find(slice_make(argv[0].data, argv[0].size));
    const struct verb *leaf = NULL;
    if (verb != NULL && (verb->flags & VERB_CONTAINER) != 0 && argc > 1) {
        leaf = verb_find_subcommand(verb, slice_make(argv[1].data, argv[1].size));
    }
    return is_one_of(verb, about_node) || is_one_of(leaf, about_node) ||
           (is_one_of(leaf, about_named_project) && argc > 2 && argv[2].size > 0);
}

uint64_t call_named_project(size_t argc, const ikv_bytes *argv) {
    if (argc < 3 || !slice_equal_nocase(slice_make(argv[0].data, argv[0].size), "PROJECT")) {
        return 0;
    }
    struct slice action = slice_make(argv[1].data, argv[1].size);
    const ikv_bytes *name = &argv[slice_equal_nocase(action, "TOKEN") && argc > 3 ? 3 : 2];
    /* PROJECT LIST waits for every shard, so the hash of an option keeps it apart as well. */
    return hash_bytes(slice_make(name->data, name->size));
}

/* --- blocking calls --------------------------------------------------------------------------- */

struct waiter {
    pthread_t thread;
    bool completed_inline; /* the caller ran the loop, so the callback ran on its own thread */
    pthread_mutex_t mutex;
    pthread_cond_t arrived;
    ikv_reply *reply;
    bool done;
};

static void on_reply(void *data, ikv_reply *reply) {
    struct waiter *waiter = data;
    ikv_reply_take(reply);
    if (pthread_equal(waiter->thread, pthread_self())) {
        waiter->reply = reply;
        waiter->done = true;
        waiter->completed_inline = true;
        return;
    }
    pthread_mutex_lock(&waiter->mutex);
    waiter->reply = reply;
    waiter->done = true;
    pthread_cond_signal(&waiter->arrived);
    pthread_mutex_unlock(&waiter->mutex); /* `waiter` may be destroyed from here on */
}

/* Executes the request on this thread if the loop can be borrowed, and queues it otherwise. */
static int execute_or_queue(ikv_client *client, struct request *request, uint32_t timeout_ms,
                            struct waiter *waiter) {
    int error = request_admit(client, request, timeout_ms, on_reply, waiter);
    if (error != IKV_OK) {
        return error;
    }
    bool is_alone = atomic_load(&client->n_requests) == 1;
    request->is_blocking = true;
    client->consecutive_calls = is_alone ? client->consecutive_calls + 1 : 0;
    bool has_loop = loop_try_borrow(client);
    if (!has_loop) {
        list_push(&client->inbox, &request->link);
        client->has_blocking_call = true;
        client_wake(client);
    }
    pthread_mutex_unlock(&client->mutex);
    if (has_loop) {
        loop_execute_request(client, request, &waiter->done);
    } else if (client->options.thread == 0) {
        loop_serve_until(client, &waiter->done);
    }
    return IKV_OK;
}

static void wait_for_reply(struct waiter *waiter) {
    pthread_mutex_lock(&waiter->mutex);
    while (!waiter->done) {
        pthread_cond_wait(&waiter->arrived, &waiter->mutex);
    }
    pthread_mutex_unlock(&waiter->mutex);
}

static int call_blocking(ikv_client *client, struct request *request, struct call *call) {
    struct waiter waiter = {.thread = pthread_self()};
    int cancel_state;
    if (client_is_loop_thread(client)) {
        return IKV_ERR_DEADLOCK;
    }
    /* Cancelling this thread could leave the loop without an owner, or destroy `waiter` before the
     * reply arrives. */
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    pthread_mutex_init(&waiter.mutex, NULL);
    pthread_cond_init(&waiter.arrived, NULL);
    int error = execute_or_queue(client, request, call->timeout_ms, &waiter);
    if (error == IKV_OK) {
        if (!waiter.completed_inline) {
            wait_for_reply(&waiter);
        }
        call->reply = waiter.reply;
        error = waiter.reply->error;
    }
    pthread_cond_destroy(&waiter.arrived);
    pthread_mutex_destroy(&waiter.mutex);
    pthread_setcancelstate(cancel_state, NULL);
    return error;
}

int call_refuse(struct call *call, int error) {
    bool has_reply = error != IKV_ERR_NOMEM && error != IKV_ERR_DEADLOCK &&
                     error != IKV_ERR_FORKED && !call->is_async;
    call->reply = has_reply ? reply_new_error(error, ikv_last_message()) : NULL;
    return error;
}

int call_unexpected_reply(struct call *call) {
    static const char text[] = "the server's reply has an unexpected type for this command";
    reply_set_error(call->reply, IKV_ERR_PROTOCOL, text);
    return message_set(IKV_ERR_PROTOCOL, text);
}

int call_return_reply(struct call *call, int error, ikv_reply **reply) {
    if (reply != NULL) {
        *reply = call->reply;
    } else {
        ikv_reply_free(call->reply);
    }
    return error;
}

int call_request(ikv_client *client, struct request *request, struct call *call) {
    int error = IKV_ERR_INVALID;
    if (request == NULL) {
        return call_refuse(call, message_set(IKV_ERR_NOMEM, NULL));
    }
    if (!call->is_async) {
        error = call_blocking(client, request, call);
    } else if (call->callback != NULL) {
        error = request_submit(client, request, call->timeout_ms, call->callback, call->data);
    }
    if (error == IKV_OK || call->reply != NULL) {
        return message_set(error, call->reply != NULL ? call->reply->message : NULL);
    }
    request_free(request);
    return call_refuse(call, message_set(error, NULL));
}

/* --- argument validation ---------------------------------------------------------------------- */

int call_check_arguments(size_t argc, const ikv_bytes *argv) {
    size_t size = 0;
    if (argc < 1 || argv == NULL || argv[0].size == 0) {
        return message_set(IKV_ERR_INVALID, "the command has no name");
    }
    if (argc > CLIENT_ARGUMENTS_MAX) {
        return message_set(IKV_ERR_TOO_BIG, "the command has more than 65520 arguments");
    }
    for (size_t i = 0; i < argc; i++) {
        if (argv[i].data == NULL && argv[i].size > 0) {
            return message_set(IKV_ERR_INVALID, "an argument is NULL but has a non-zero size");
        }
        if (argv[i].size > CLIENT_REQUEST_SIZE_MAX - size) {
            return message_set(IKV_ERR_TOO_BIG, "the request exceeds 65 MiB");
        }
        size += argv[i].size;
    }
    return IKV_OK;
}

int call_check_key(ikv_bytes key) {
    if (key.size == 0 || key.data == NULL) {
        return message_set(IKV_ERR_INVALID, "the key is empty");
    }
    return key.size > CLIENT_KEY_SIZE_MAX
               ? message_set(IKV_ERR_TOO_BIG, "the key has more than 65536 bytes")
               : IKV_OK;
}

int call_command(ikv_project *project, enum call_kind kind, size_t argc, const ikv_bytes *argv,
                 struct call *call) {
    if (project == NULL) {
        return call_refuse(call, message_set(IKV_ERR_INVALID, "the project handle is NULL"));
    }
    if (client_is_forked(project->client)) {
        return call_refuse(call, message_set(IKV_ERR_FORKED, NULL));
    }
    int error = call_check_arguments(argc, argv);
    if (error != IKV_OK) {
        return call_refuse(call, error);
    }
    struct request *request = request_new(project, argc, argv);
    if (request != NULL) {
        request->is_write = kind == CALL_WRITES || kind == CALL_NOT_RETRYABLE;
        request->wants_idempotency = kind == CALL_WRITES;
        request->retry_safe = kind == CALL_READS || kind == CALL_QUERIES_NODE;
    }
    return call_request(project->client, request, call);
}
