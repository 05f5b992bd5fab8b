/* The native addon that exposes libinvokekv to JavaScript. lib/native.js documents its functions.
 * It uses only N-API and never the underlying event loop: each store wakes the JavaScript thread
 * through one thread-safe function. */
#include "store.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define TRY(call)                                                                                  \
    do {                                                                                           \
        if ((call) != napi_ok)                                                                     \
            return throw_internal_error(env);                                                      \
    } while (0)

/* The addon's state in one JavaScript environment, which is the main thread or a worker. */
struct environment {
    struct store *stores;
    uint32_t n_stores, n_projects, n_watches;
    unsigned users; /* references held by the cleanup hook and the instance data finalizer */
};

static napi_value throw_internal_error(napi_env env) {
    bool pending = false;
    if (napi_is_exception_pending(env, &pending) == napi_ok && !pending)
        (void)napi_throw_type_error(
            env, NULL,
            "invoke-kv: internal error: the native addon was called with invalid arguments");
    return NULL;
}

static napi_value throw_text(napi_env env, const char *text) {
    (void)napi_throw_error(env, NULL, text);
    return NULL;
}

static struct environment *environment_of(napi_env env) {
    void *data = NULL;
    (void)napi_get_instance_data(env, &data);
    return data;
}

/* --- delivering replies ----------------------------------------------------------------------- */

/* Encodes one record into `meta`. Results that need their own JavaScript value go into `extras`. */
static bool encode_record(napi_env env, const struct record *record, size_t text_start,
                          double *meta, napi_value extras, uint32_t *n_extras) {
    napi_value extra = NULL;
    meta[0] = record->id;
    meta[1] = record->kind;
    meta[2] = 0;
    meta[3] = 0;
    switch (record->kind) {
    case RECORD_NIL:
    case RECORD_STATUS:
        return true;
    case RECORD_RESENT:
        meta[2] = (double)record->integer;
        return true;
    case RECORD_TEXT:
        meta[2] = (double)(record->at - text_start);
        meta[3] = (double)(record->at + record->size - text_start);
        return true;
    case RECORD_INTEGER:
        if (value_is_safe(record->integer)) {
            meta[2] = (double)record->integer;
            return true;
        }
        meta[1] = RECORD_REPLY;
        extra = value_integer(env, record->integer);
        break;
    case RECORD_REPLY:
        extra = value_convert(env, ikv_reply_value(record->reply), false);
        break;
    case RECORD_BYTES:
        meta[1] = RECORD_REPLY;
        extra = value_convert(env, ikv_reply_value(record->reply), true);
        break;
    case RECORD_ERROR: {
        int error = record->reply != NULL ? ikv_reply_error(record->reply) : IKV_ERR_NOMEM;
        const char *message = record->reply != NULL ? ikv_reply_message(record->reply) : "";
        meta[2] = error;
        extra = value_text(env, message, strlen(message));
        break;
    }
    case RECORD_EVENT:
        meta[2] = record->event->type;
        extra = value_event(env, record->event);
        break;
    }
    if (extra == NULL) { /* the value exceeds the maximum length of a JavaScript string */
        bool pending;
        napi_value ignored;
        if (napi_is_exception_pending(env, &pending) == napi_ok && pending)
            (void)napi_get_and_clear_last_exception(env, &ignored);
        meta[1] = RECORD_ERROR;
        meta[2] = IKV_ERR_TOO_BIG;
        static const char message[] = "the value exceeds the maximum string length of Node.js";
        extra = value_text(env, message, sizeof message - 1);
    }
    meta[3] = *n_extras;
    return extra != NULL && napi_set_element(env, extras, (*n_extras)++, extra) == napi_ok;
}

/* Passes one batch of records to JavaScript, starting at *first, and advances *first. */
static bool deliver_batch(napi_env env, struct store *store, size_t *first) {
    struct records *taken = &store->taken;
    napi_value deliver, meta_array, extras, global;
    double *meta;
    if (napi_get_reference_value(env, store->deliver, &deliver) != napi_ok ||
        napi_get_reference_value(env, store->meta, &meta_array) != napi_ok ||
        napi_get_typedarray_info(env, meta_array, NULL, NULL, (void **)&meta, NULL, NULL) !=
            napi_ok ||
        napi_create_array(env, &extras) != napi_ok || napi_get_global(env, &global) != napi_ok)
        return false;
    size_t start = 0;
    size_t end = 0;
    uint32_t n = 0;
    uint32_t n_extras = 0;
    size_t at = *first;
    for (; at < taken->n && n < META_RECORDS && end - start < ((size_t)1 << 20); at++, n++) {
        const struct record *record = &taken->items[at];
        if (record->kind == RECORD_TEXT) {
            if (end == 0)
                start = record->at;
            end = record->at + record->size;
        }
        if (!encode_record(env, record, start, meta + n * META_FIELDS, extras, &n_extras))
            return false;
        ikv_reply_free(record->reply);
        free(record->event);
        taken->items[at].reply = NULL;
        taken->items[at].event = NULL;
    }
    *first = at;
    napi_value arguments[3];
    if (napi_create_uint32(env, n, &arguments[0]) != napi_ok ||
        napi_create_string_latin1(env, end > start ? taken->text + start : "", end - start,
                                  &arguments[1]) != napi_ok)
        return false;
    arguments[2] = extras;
    return napi_call_function(env, global, deliver, 3, arguments, NULL) == napi_ok;
}

static void deliver_all(napi_env env, struct store *store) {
    queue_take(&store->queue, &store->taken);
    size_t first = 0;
    while (first < store->taken.n) {
        napi_handle_scope scope;
        if (napi_open_handle_scope(env, &scope) != napi_ok)
            break;
        bool delivered = deliver_batch(env, store, &first);
        (void)napi_close_handle_scope(env, scope);
        if (!delivered)
            break;
    }
    records_drop(&store->taken, first);
}

/* Runs on the JavaScript thread after on_batch_end() has woken it. */
static void on_wakeup(napi_env env, napi_value function, void *context, void *data) {
    (void)function;
    (void)data;
    if (env != NULL)
        deliver_all(env, context);
}

/* Runs on the client's thread after each batch of callbacks. */
static void on_batch_end(void *data) {
    struct store *store = data;
    if (queue_claim_wakeup(&store->queue))
        (void)napi_call_threadsafe_function(store->wake, NULL, napi_tsfn_nonblocking);
}

/* --- opening and closing --------------------------------------------------------------------- */

static void list_insert(struct environment *environment, struct store *store) {
    store->environment = environment;
    store->next = environment->stores;
    if (store->next != NULL)
        store->next->previous = store;
    environment->stores = store;
    environment->n_stores++;
}

static void list_remove(struct environment *environment, struct store *store) {
    store->environment = NULL;
    if (store->previous != NULL)
        store->previous->next = store->next;
    else
        environment->stores = store->next;
    if (store->next != NULL)
        store->next->previous = store->previous;
    environment->n_stores--;
}

/* Thread-safe. A concurrent second caller waits until the client is closed. */
static void close_client(struct store *store) {
    (void)pthread_mutex_lock(&store->close_lock);
    if (store->state != CLOSED)
        (void)ikv_close(store->client);
    store->state = CLOSED;
    (void)pthread_mutex_unlock(&store->close_lock);
}

static void free_handles(struct environment *environment, struct store *store) {
    for (uint32_t i = 0; i < store->n_watches; i++) {
        if (store->watches[i] == NULL)
            continue;
        ikv_watch_close(store->watches[i]->handle);
        free(store->watches[i]);
        environment->n_watches--;
    }
    for (uint32_t i = 0; i < store->n_projects; i++) {
        if (store->projects[i] == NULL)
            continue;
        ikv_project_close(store->projects[i]);
        environment->n_projects--;
    }
    free(store->watches);
    free(store->projects);
    store->watches = NULL;
    store->projects = NULL;
    store->n_watches = 0;
    store->n_projects = 0;
    for (uint32_t i = 0; i < REQUEST_CHUNKS; i++) {
        free(store->requests[i]);
        store->requests[i] = NULL;
    }
}

/* Frees the store's resources after close_client() has stopped all callbacks. The struct stays
 * allocated, because a JavaScript handle still points to it. */
static void release(napi_env env, struct store *store) {
    struct environment *environment = store->environment;
    free_handles(environment, store);
    queue_destroy(&store->queue);
    records_destroy(&store->taken);
    (void)napi_delete_reference(env, store->deliver);
    (void)napi_delete_reference(env, store->meta);
    (void)napi_release_threadsafe_function(store->wake, napi_tsfn_abort);
    list_remove(environment, store);
    store->client = NULL;
}

/* The store may still be open here, because Deno runs finalizers before the cleanup hook. */
static void finalize_store(napi_env env, void *data, void *hint) {
    (void)hint;
    struct store *store = data;
    if (store->environment != NULL) {
        close_client(store);
        release(env, store);
    }
    (void)pthread_mutex_destroy(&store->close_lock);
    free(store);
}

/* Prints a library log message for DEBUG=invoke-kv, in the format of lib/trace.js. Runs on the
 * client's thread. */
static void print_log(void *data, int level, const char *line) {
    (void)data;
    (void)level;
    struct timespec now;
    struct tm utc;
    char time[32] = "";
    (void)clock_gettime(CLOCK_REALTIME, &now);
    if (gmtime_r(&now.tv_sec, &utc) != NULL)
        (void)strftime(time, sizeof time, "%Y-%m-%dT%H:%M:%S", &utc);
    (void)fprintf(stderr, "%s.%03ldZ invoke-kv %s\n", time, now.tv_nsec / 1000000, line);
}

/* Queues a notice as a watch event, with the shard as its index and the node as its key. The notice
 * is dropped if the queue is full. Runs on the client's thread. */
static void on_notice(void *data, const ikv_notice *notice) {
    struct store *store = data;
    ikv_event event = {.type = notice->type,
                       .index = notice->shard,
                       .key = ikv_text(notice->node),
                       .message = notice->message};
    (void)queue_push_event(&store->queue, STORE_EVENTS, &store->notices, &event);
}

enum { MESSAGE_SIZE = 512 };

/* PEM text can be as long as a bundle of all public CAs. */
enum { TEXT_OPTION_MAX = 4094, PEM_OPTION_MAX = 16 << 20 };

static int set_text_option(napi_env env, ikv_options *options, enum ikv_option option,
                           napi_value value, const char *name, char *message) {
    bool takes_pem = option == IKV_OPTION_CA_FILE || option == IKV_OPTION_CERT_FILE ||
                     option == IKV_OPTION_KEY_FILE;
    size_t max = takes_pem ? PEM_OPTION_MAX : TEXT_OPTION_MAX;
    size_t size = 0;
    bool fits = napi_get_value_string_utf8(env, value, NULL, 0, &size) == napi_ok && size <= max;
    char *text = fits ? malloc(size + 1) : NULL;
    int error = fits && text == NULL ? IKV_ERR_NOMEM : IKV_ERR_INVALID;
    if (text != NULL && napi_get_value_string_utf8(env, value, text, size + 1, NULL) == napi_ok &&
        strlen(text) == size)
        error = ikv_options_set_text(options, option, text);
    free(text);
    if (error == IKV_ERR_INVALID)
        snprintf(message, MESSAGE_SIZE,
                 "the option %s must have at most %zu bytes and no NUL character", name, max);
    return error;
}

/* `name` is the option's JavaScript name, which appears in error messages. */
static int set_option(napi_env env, ikv_options *options, enum ikv_option option, napi_value value,
                      const char *name, char *message) {
    int64_t number;
    if (napi_get_value_int64(env, value, &number) != napi_ok)
        return set_text_option(env, options, option, value, name, message);
    int error = ikv_options_set_number(options, option, number);
    if (error != IKV_OK)
        snprintf(message, MESSAGE_SIZE, "cannot set the option %s: %s", name, ikv_last_message());
    return error;
}

static int set_options(napi_env env, napi_value settings, ikv_options *options, char *message) {
    uint32_t n = 0;
    if (napi_get_array_length(env, settings, &n) != napi_ok)
        return IKV_ERR_INVALID;
    int error = IKV_OK;
    for (uint32_t i = 0; i + 2 < n && error == IKV_OK; i += 3) {
        napi_value number, label, value;
        int32_t option;
        char name[32];
        if (napi_get_element(env, settings, i, &number) != napi_ok ||
            napi_get_element(env, settings, i + 1, &label) != napi_ok ||
            napi_get_element(env, settings, i + 2, &value) != napi_ok ||
            napi_get_value_int32(env, number, &option) != napi_ok ||
            napi_get_value_string_utf8(env, label, name, sizeof name, NULL) != napi_ok)
            return IKV_ERR_INVALID;
        if (option == OPTION_DEBUG)
            ikv_options_set_log(options, print_log, NULL);
        else
            error = set_option(env, options, (enum ikv_option)option, value, name, message);
    }
    return error;
}

/* Creates the JavaScript side of a store. The caller opens the client afterwards. */
static struct store *store_new(napi_env env, napi_value deliver, napi_value meta) {
    struct store *store = calloc(1, sizeof *store);
    if (store == NULL)
        return NULL;
    store->env = env;
    queue_init(&store->queue);
    (void)pthread_mutex_init(&store->close_lock, NULL);
    napi_value name;
    if (napi_create_string_latin1(env, "invoke-kv", NAPI_AUTO_LENGTH, &name) == napi_ok &&
        napi_create_reference(env, deliver, 1, &store->deliver) == napi_ok &&
        napi_create_reference(env, meta, 1, &store->meta) == napi_ok &&
        napi_create_threadsafe_function(env, NULL, NULL, name, 0, 1, NULL, NULL, store, on_wakeup,
                                        &store->wake) == napi_ok &&
        napi_unref_threadsafe_function(env, store->wake) == napi_ok)
        return store;
    queue_destroy(&store->queue);
    free(store);
    return NULL;
}

/* open(seeds, [option, name, value, ...], meta, deliver) returns a store or [error, message]. */
static napi_value addon_open(napi_env env, napi_callback_info info) {
    napi_value arguments[4];
    size_t n = 4;
    char seeds[16384];
    size_t size;
    napi_typedarray_type type;
    size_t length;
    TRY(napi_get_cb_info(env, info, &n, arguments, NULL, NULL));
    TRY(napi_get_value_string_utf8(env, arguments[0], seeds, sizeof seeds, &size));
    TRY(napi_get_typedarray_info(env, arguments[2], &type, &length, NULL, NULL, NULL));
    if (type != napi_float64_array || length < (size_t)META_FIELDS * META_RECORDS)
        return throw_internal_error(env);
    ikv_options *options = ikv_options_new();
    struct store *store = options != NULL ? store_new(env, arguments[3], arguments[2]) : NULL;
    if (store == NULL) {
        ikv_options_free(options);
        return throw_text(env, "invoke-kv: out of memory while creating a store");
    }
    char message[MESSAGE_SIZE] = "";
    ikv_options_set_burst(options, on_batch_end, store);
    ikv_options_set_notice(options, on_notice, store);
    int error = IKV_ERR_INVALID;
    if (size + 1 < sizeof seeds)
        error = set_options(env, arguments[1], options, message);
    else
        snprintf(message, sizeof message, "the option nodes must have at most %zu bytes",
                 sizeof seeds - 2);
    if (error == IKV_OK)
        error = ikv_open(seeds, options, &store->client, message, sizeof message);
    ikv_options_free(options);
    list_insert(environment_of(env), store);
    napi_value result;
    if (error == IKV_OK) {
        TRY(napi_create_external(env, store, finalize_store, NULL, &result));
        return result;
    }
    store->state = CLOSED;
    release(env, store);
    finalize_store(env, store, NULL);
    napi_value code, text;
    TRY(napi_create_array_with_length(env, 2, &result));
    TRY(napi_create_int32(env, error, &code));
    TRY(napi_create_string_utf8(env, message, NAPI_AUTO_LENGTH, &text));
    TRY(napi_set_element(env, result, 0, code));
    TRY(napi_set_element(env, result, 1, text));
    return result;
}

/* Fetches `n` arguments and returns the store in the first one. On failure, throws and returns
 * NULL. */
static struct store *arguments_of(napi_env env, napi_callback_info info, size_t n,
                                  napi_value *arguments) {
    size_t given = n;
    void *store = NULL;
    if (napi_get_cb_info(env, info, &given, arguments, NULL, NULL) != napi_ok || given < n ||
        napi_get_value_external(env, arguments[0], &store) != napi_ok) {
        (void)throw_internal_error(env);
        return NULL;
    }
    return store;
}

static void close_execute(napi_env env, void *data) {
    (void)env;
    close_client(data);
}

static void close_complete(napi_env env, napi_status status, void *data) {
    struct store *store = data;
    if (status != napi_ok) /* cancelled during shutdown; the cleanup hook closes the store */
        return;
    deliver_all(env, store); /* requests that completed during ikv_close() */
    (void)napi_delete_async_work(env, store->close_work);
    napi_deferred promise = store->close_promise;
    release(env, store);
    napi_value undefined;
    if (napi_get_undefined(env, &undefined) == napi_ok)
        (void)napi_resolve_deferred(env, promise, undefined);
}

/* close(store) returns a promise that resolves after all requests have completed. It may be called
 * only once. */
static napi_value addon_close(napi_env env, napi_callback_info info) {
    napi_value arguments[1];
    struct store *store = arguments_of(env, info, 1, arguments);
    if (store == NULL)
        return NULL;
    if (store->state != OPEN)
        return throw_text(env, "invoke-kv: the store is closed");
    napi_value promise, name;
    TRY(napi_create_string_latin1(env, "invoke-kv close", NAPI_AUTO_LENGTH, &name));
    TRY(napi_create_promise(env, &store->close_promise, &promise));
    TRY(napi_create_async_work(env, NULL, name, close_execute, close_complete, store,
                               &store->close_work));
    store->state = CLOSING;
    TRY(napi_queue_async_work(env, store->close_work));
    return promise;
}

/* Frees the environment once both the cleanup hook and the finalizer have run. */
static void environment_drop(struct environment *environment) {
    if (--environment->users == 0)
        free(environment);
}

/* Closes the stores that are still open after process.exit() or the termination of a worker. */
static void environment_end(void *data) {
    struct environment *environment = data;
    while (environment->stores != NULL) {
        struct store *store = environment->stores;
        close_client(store);
        release(store->env, store);
    }
    environment_drop(environment);
}

static void environment_finalize(napi_env env, void *data, void *hint) {
    (void)env;
    (void)hint;
    environment_drop(data);
}

/* --- requests -------------------------------------------------------------------------------- */

/* submit(store, fields, count, arena, used) returns the number of rejected operations. store.h
 * describes the encoding. */
static napi_value addon_submit(napi_env env, napi_callback_info info) {
    napi_value arguments[5];
    struct store *store = arguments_of(env, info, 5, arguments);
    if (store == NULL)
        return NULL;
    napi_typedarray_type fields_type, arena_type;
    size_t n_fields, arena_size;
    double *fields;
    char *arena;
    uint32_t n, used;
    TRY(napi_get_typedarray_info(env, arguments[1], &fields_type, &n_fields, (void **)&fields, NULL,
                                 NULL));
    TRY(napi_get_value_uint32(env, arguments[2], &n));
    TRY(napi_get_typedarray_info(env, arguments[3], &arena_type, &arena_size, (void **)&arena, NULL,
                                 NULL));
    TRY(napi_get_value_uint32(env, arguments[4], &used));
    if (fields_type != napi_float64_array || arena_type != napi_uint8_array ||
        n_fields / FIELDS < n || arena_size < used)
        return throw_internal_error(env);
    if (store->state != OPEN)
        return throw_text(env, "invoke-kv: the store is closed");
    napi_value result;
    TRY(napi_create_uint32(env, store_submit(store, fields, n, arena, used), &result));
    return result;
}

/* keepAlive(store, on) sets whether the store keeps the event loop running. */
static napi_value addon_keep_alive(napi_env env, napi_callback_info info) {
    napi_value arguments[2];
    bool on;
    struct store *store = arguments_of(env, info, 2, arguments);
    if (store == NULL)
        return NULL;
    TRY(napi_get_value_bool(env, arguments[1], &on));
    if (store->client == NULL)
        return NULL;
    if (on)
        TRY(napi_ref_threadsafe_function(env, store->wake));
    else
        TRY(napi_unref_threadsafe_function(env, store->wake));
    return NULL;
}

/* --- projects and watches -------------------------------------------------------------------- */

/* Returns the index of the first NULL entry in a pointer table, growing the table if necessary.
 * Returns UINT32_MAX if out of memory. */
static uint32_t find_free_slot(void ***table, uint32_t *n) {
    for (uint32_t i = 0; i < *n; i++)
        if ((*table)[i] == NULL)
            return i;
    void **grown = realloc(*table, ((size_t)*n + 1) * sizeof *grown);
    if (grown == NULL)
        return UINT32_MAX;
    *table = grown;
    grown[*n] = NULL;
    return (*n)++;
}

/* Returns `number`, or the negated error code on failure. */
static napi_value number_or_error(napi_env env, uint32_t number, int error) {
    napi_value result;
    TRY(napi_create_int64(env, error == IKV_OK ? (int64_t)number : -error, &result));
    return result;
}

/* projectOpen(store, name, token or "", level, maxStale, create) returns a project number or a
 * negated error code. */
static napi_value addon_project_open(napi_env env, napi_callback_info info) {
    napi_value arguments[6];
    struct store *store = arguments_of(env, info, 6, arguments);
    if (store == NULL)
        return NULL;
    bool creates;
    char name[1024], token[1024];
    size_t name_size, token_size;
    uint32_t level, max_stale_ms;
    TRY(napi_get_value_string_utf8(env, arguments[1], name, sizeof name, &name_size));
    TRY(napi_get_value_string_utf8(env, arguments[2], token, sizeof token, &token_size));
    TRY(napi_get_value_uint32(env, arguments[3], &level));
    TRY(napi_get_value_uint32(env, arguments[4], &max_stale_ms));
    TRY(napi_get_value_bool(env, arguments[5], &creates));
    if (store->state != OPEN)
        return number_or_error(env, 0, IKV_ERR_CLOSED);
    if (name_size + 1 == sizeof name || token_size + 1 == sizeof token || name_size == 0 ||
        memchr(name, '\0', name_size) != NULL || memchr(token, '\0', token_size) != NULL)
        return number_or_error(env, 0, IKV_ERR_INVALID);
    uint32_t number = find_free_slot((void ***)&store->projects, &store->n_projects);
    if (number == UINT32_MAX)
        return number_or_error(env, 0, IKV_ERR_NOMEM);
    int error = ikv_project_open(store->client, name, token_size > 0 ? token : NULL,
                                 (enum ikv_level)level, max_stale_ms, &store->projects[number]);
    if (error == IKV_OK)
        error = ikv_project_keep_order(store->projects[number]);
    if (error == IKV_OK && creates)
        error = ikv_project_create_on_use(store->projects[number]);
    if (error != IKV_OK) {
        ikv_project_close(store->projects[number]);
        store->projects[number] = NULL;
    } else
        environment_of(env)->n_projects++;
    return number_or_error(env, number, error);
}

/* projectClose(store, number) */
static napi_value addon_project_close(napi_env env, napi_callback_info info) {
    napi_value arguments[2];
    uint32_t number;
    struct store *store = arguments_of(env, info, 2, arguments);
    if (store == NULL)
        return NULL;
    TRY(napi_get_value_uint32(env, arguments[1], &number));
    if (number < store->n_projects && store->projects[number] != NULL) {
        ikv_project_close(store->projects[number]);
        store->projects[number] = NULL;
        environment_of(env)->n_projects--;
    }
    return NULL;
}

/* Queues a watch event, preceded by a gap event if earlier ones were dropped. Runs on the client's
 * thread. */
static void on_watch_event(void *data, const ikv_event *event) {
    struct watch *watch = data;
    struct queue *queue = &watch->store->queue;
    if (watch->lost && event->type != IKV_EVENT_END) {
        ikv_event gap = {.type = IKV_EVENT_GAP, .index = event->index, .message = ""};
        watch->lost = !queue_push_event(queue, watch->id, &watch->share, &gap);
    }
    if (watch->lost && event->type != IKV_EVENT_END)
        return;
    watch->lost = !queue_push_event(queue, watch->id, &watch->share, event);
}

/* Returns the table slot of the open watch with this ID, or NULL. */
static struct watch **find_watch(struct store *store, uint32_t id) {
    for (uint32_t i = 0; i < store->n_watches; i++)
        if (store->watches[i] != NULL && store->watches[i]->id == id)
            return &store->watches[i];
    return NULL;
}

/* Events of a closed watch can still be queued. If its ID were reused at once, they would reach the
 * next watch, which may belong to another project. */
static uint32_t next_watch_id(struct store *store) {
    do
        store->last_watch_id = store->last_watch_id % INT32_MAX + 1;
    while (find_watch(store, store->last_watch_id) != NULL);
    return store->last_watch_id;
}

/* watchOpen(store, project, prefix, from) returns a watch ID or a negated error code. */
static napi_value addon_watch_open(napi_env env, napi_callback_info info) {
    napi_value arguments[4];
    struct store *store = arguments_of(env, info, 4, arguments);
    if (store == NULL)
        return NULL;
    uint32_t project;
    int64_t from;
    char prefix[2048];
    size_t prefix_size;
    TRY(napi_get_value_uint32(env, arguments[1], &project));
    TRY(napi_get_value_string_utf8(env, arguments[2], prefix, sizeof prefix, &prefix_size));
    TRY(napi_get_value_int64(env, arguments[3], &from));
    if (store->state != OPEN || project >= store->n_projects || store->projects[project] == NULL)
        return number_or_error(env, 0, IKV_ERR_CLOSED);
    if (prefix_size + 1 == sizeof prefix || from < 0)
        return number_or_error(env, 0, IKV_ERR_INVALID);
    uint32_t number = find_free_slot((void ***)&store->watches, &store->n_watches);
    struct watch *watch = number != UINT32_MAX ? calloc(1, sizeof *watch) : NULL;
    if (watch == NULL)
        return number_or_error(env, 0, IKV_ERR_NOMEM);
    watch->store = store;
    watch->id = next_watch_id(store);
    int error = ikv_watch_open(store->projects[project], ikv_bytes_of(prefix, prefix_size),
                               (uint64_t)from, on_watch_event, watch, &watch->handle);
    if (error != IKV_OK) {
        free(watch);
        return number_or_error(env, 0, error);
    }
    store->watches[number] = watch;
    environment_of(env)->n_watches++;
    return number_or_error(env, watch->id, IKV_OK);
}

/* watchClose(store, id) closes a watch. Events that are already queued are still delivered. */
static napi_value addon_watch_close(napi_env env, napi_callback_info info) {
    napi_value arguments[2];
    uint32_t number;
    struct store *store = arguments_of(env, info, 2, arguments);
    if (store == NULL)
        return NULL;
    TRY(napi_get_value_uint32(env, arguments[1], &number));
    struct watch **slot = find_watch(store, number);
    if (slot != NULL) {
        ikv_watch_close((*slot)->handle);
        free(*slot);
        *slot = NULL;
        environment_of(env)->n_watches--;
    }
    return NULL;
}

/* --- the module ------------------------------------------------------------------------------ */

/* describeError(number) returns the description of an error code. */
static napi_value addon_describe_error(napi_env env, napi_callback_info info) {
    napi_value argument, result;
    size_t n = 1;
    int32_t error;
    TRY(napi_get_cb_info(env, info, &n, &argument, NULL, NULL));
    TRY(napi_get_value_int32(env, argument, &error));
    TRY(napi_create_string_utf8(env, ikv_strerror(error), NAPI_AUTO_LENGTH, &result));
    return result;
}

/* counts() returns the numbers of open [stores, projects, watches], for leak tests. */
static napi_value addon_counts(napi_env env, napi_callback_info info) {
    (void)info;
    const struct environment *environment = environment_of(env);
    const uint32_t counts[3] = {environment->n_stores, environment->n_projects,
                                environment->n_watches};
    napi_value result, count;
    TRY(napi_create_array_with_length(env, 3, &result));
    for (uint32_t i = 0; i < 3; i++) {
        TRY(napi_create_uint32(env, counts[i], &count));
        TRY(napi_set_element(env, result, i, count));
    }
    return result;
}

/* NAPI_MODULE_INIT() defines this function without a prototype. */
NAPI_MODULE_EXPORT int32_t NODE_API_MODULE_GET_API_VERSION(void);

NAPI_MODULE_INIT() {
    static const struct {
        const char *name;
        napi_callback function;
    } functions[] = {
        {"open", addon_open},
        {"close", addon_close},
        {"submit", addon_submit},
        {"keepAlive", addon_keep_alive},
        {"projectOpen", addon_project_open},
        {"projectClose", addon_project_close},
        {"watchOpen", addon_watch_open},
        {"watchClose", addon_watch_close},
        {"describeError", addon_describe_error},
        {"counts", addon_counts},
    };
    struct environment *environment = calloc(1, sizeof *environment);
    if (environment == NULL)
        return throw_text(env, "invoke-kv: out of memory");
    if (napi_set_instance_data(env, environment, environment_finalize, NULL) != napi_ok) {
        free(environment);
        return throw_internal_error(env);
    }
    environment->users = 2;
    TRY(napi_add_env_cleanup_hook(env, environment_end, environment));
    for (size_t i = 0; i < sizeof functions / sizeof functions[0]; i++) {
        napi_value function;
        TRY(napi_create_function(env, functions[i].name, NAPI_AUTO_LENGTH, functions[i].function,
                                 NULL, &function));
        TRY(napi_set_named_property(env, exports, functions[i].name, function));
    }
    napi_value version;
    TRY(napi_create_string_utf8(env, ikv_version(), NAPI_AUTO_LENGTH, &version));
    TRY(napi_set_named_property(env, exports, "version", version));
    return exports;
}
