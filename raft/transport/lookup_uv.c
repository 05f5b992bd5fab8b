#include "raft/transport/lookup.h"

#include <errno.h>
#include <netdb.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <uv.h>

#include "base/assert.h"
#include "base/mem.h"

/* Every peer may have a lookup, and `ulimit -d` counts the whole stack of each. */
enum { STACK_BYTES = 256 << 10 };

struct lookup {
    uv_async_t answered;
    lookup_callback *done;
    void *data;
    char *host;
    char port[8];

    pthread_mutex_t mutex; /* protects the rest */
    unsigned n_owners;     /* the thread and the handle */
    bool has_ended;        /* `answered` is closing or closed */
    int status;
    struct addrinfo *addresses;
};

static void release(struct lookup *lookup) {
    pthread_mutex_lock(&lookup->mutex);
    bool is_last = --lookup->n_owners == 0;
    pthread_mutex_unlock(&lookup->mutex);
    if (!is_last) {
        return;
    }
    if (lookup->addresses != NULL) {
        freeaddrinfo(lookup->addresses);
    }
    pthread_mutex_destroy(&lookup->mutex);
    mem_free(lookup->host);
    mem_free(lookup);
}

static int to_status(int result, int system_error) {
    switch (result) {
    case 0:
        return 0;
    case EAI_AGAIN:
        return UV_EAI_AGAIN;
    case EAI_MEMORY:
        return UV_EAI_MEMORY;
    case EAI_NODATA:
        return UV_EAI_NODATA;
    case EAI_NONAME:
        return UV_EAI_NONAME;
    case EAI_SYSTEM:
        return system_error > 0 ? -system_error : UV_EAI_FAIL;
    default:
        return UV_EAI_FAIL;
    }
}

static void *resolve(void *data) {
    struct lookup *lookup = data;
    const struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    struct addrinfo *addresses = NULL;
    int result = getaddrinfo(lookup->host, lookup->port, &hints, &addresses);
    int status = to_status(result, errno);
    pthread_mutex_lock(&lookup->mutex);
    lookup->status = status;
    lookup->addresses = status == 0 ? addresses : NULL;
    /* The mutex keeps the loop from closing the handle during this call. */
    if (!lookup->has_ended) {
        (void)uv_async_send(&lookup->answered);
    }
    pthread_mutex_unlock(&lookup->mutex);
    release(lookup);
    return NULL;
}

static void on_closed(uv_handle_t *handle) {
    release(handle->data);
}

void lookup_cancel(struct lookup *lookup) {
    pthread_mutex_lock(&lookup->mutex);
    ASSERT(!lookup->has_ended);
    lookup->has_ended = true;
    pthread_mutex_unlock(&lookup->mutex);
    uv_close((uv_handle_t *)&lookup->answered, on_closed);
}

static void on_answered(uv_async_t *handle) {
    struct lookup *lookup = handle->data;
    pthread_mutex_lock(&lookup->mutex);
    int status = lookup->status;
    const struct addrinfo *addresses = lookup->addresses;
    pthread_mutex_unlock(&lookup->mutex);
    lookup_cancel(lookup); /* The handle owns the addresses until on_closed(). */
    lookup->done(lookup->data, status, addresses);
}

static int start_thread(struct lookup *lookup) {
    pthread_t thread;
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    (void)pthread_attr_setstacksize(&attributes, STACK_BYTES);
    (void)pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    int code = pthread_create(&thread, &attributes, resolve, lookup);
    pthread_attr_destroy(&attributes);
    return -code;
}

int lookup_start(struct lookup **out, struct uv_loop_s *loop, const char *host, uint16_t port,
                 lookup_callback *done, void *data) {
    struct lookup *lookup = mem_zalloc(1, sizeof *lookup);
    lookup->done = done;
    lookup->data = data;
    lookup->host = mem_strdup(host);
    snprintf(lookup->port, sizeof lookup->port, "%u", (unsigned)port);
    pthread_mutex_init(&lookup->mutex, NULL);
    lookup->n_owners = 2;
    /* Unlike a waker, this handle needs no descriptor, so it cannot fail for lack of one. */
    int status = uv_async_init(loop, &lookup->answered, on_answered);
    ASSERT(status == 0);
    lookup->answered.data = lookup;
    status = start_thread(lookup);
    if (status != 0) {
        lookup->n_owners = 1;
        lookup_cancel(lookup);
    }
    *out = status == 0 ? lookup : NULL;
    return status;
}
