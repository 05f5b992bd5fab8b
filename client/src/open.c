/* Opens and closes clients, and implements ikv_dispatch() and ikv_cork(). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "client/src/client.h"
#include "client/src/errors.h"
#include "client/src/health.h"
#include "client/src/loop.h"
#include "client/src/node.h"
#include "client/src/tls.h"
#include "client/src/topology.h"
#include "protocol/credential.h"

/* --- opening ---------------------------------------------------------------------------------- */

static int report_error(char *message, size_t size, int error, const char *text) {
    if (message != NULL && size > 0) {
        snprintf(message, size, "%s", text);
    }
    return error;
}

static int apply_url_user(ikv_client *client, const struct url_seeds *seeds, char *message,
                          size_t size) {
    struct ikv_options *options = &client->options;
    if (seeds->has_user && credential_is_login(seeds->user, seeds->token) &&
        seeds->token[0] != '\0') {
        if (!options_set_text(&options->user, seeds->user) ||
            !options_set_text(&options->secret, seeds->token)) {
            return report_error(message, size, IKV_ERR_NOMEM, "out of memory");
        }
    } else if (seeds->has_user) {
        const char *token = seeds->token[0] != '\0' ? seeds->token : NULL;
        if (!url_is_project_name(seeds->user)) {
            return report_error(
                message, size, IKV_ERR_INVALID,
                "invalid project name in the URL: expected 1-128 characters of UTF-8, "
                "no control characters");
        }
        if (!options_set_text(&client->default_name, seeds->user) ||
            !options_set_text(&client->default_token, token)) {
            return report_error(message, size, IKV_ERR_NOMEM, "out of memory");
        }
    }
    if ((options->user == NULL) != (options->secret == NULL) ||
        (options->user != NULL && !credential_is_login(options->user, options->secret))) {
        return report_error(
            message, size, IKV_ERR_INVALID,
            "IKV_OPTION_USER must be \"service\", \"admin\" or a named credential, and "
            "requires its IKV_OPTION_SECRET");
    }
    return IKV_OK;
}

static int add_seeds(ikv_client *client, const char *text, char *message, size_t size) {
    struct url_seeds *seeds = malloc(sizeof *seeds);
    if (seeds == NULL) {
        return report_error(message, size, IKV_ERR_NOMEM, "out of memory");
    }
    int error = IKV_ERR_INVALID;
    if (url_parse_seeds(text, seeds, message, size)) {
        error = apply_url_user(client, seeds, message, size);
    }
    client->tls = seeds->tls;
    for (size_t i = 0; i < seeds->count && error == IKV_OK; i++) {
        struct node *node = node_add(client, &seeds->seeds[i]);
        if (node == NULL) {
            error = report_error(message, size, IKV_ERR_NOMEM, "out of memory");
        } else {
            node->is_seed = true;
        }
    }
    free(seeds);
    return error;
}

static bool make_fork_guard(ikv_client *client) {
    size_t size = (size_t)sysconf(_SC_PAGESIZE);
    void *page = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (page == MAP_FAILED) {
        return false;
    }
    client->fork_guard = page;
    *client->fork_guard = 1;
    return madvise(page, size, MADV_WIPEONFORK) == 0;
}

static bool watch_descriptor(const ikv_client *client, int fd, void *epoll_tag) {
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = epoll_tag};
    return fd >= 0 && epoll_ctl(client->epoll_fd, EPOLL_CTL_ADD, fd, &event) == 0;
}

/* loop.c identifies these descriptors by their epoll data: NULL for wake_fd, the client for
 * alarm_fd. */
static bool make_descriptors(ikv_client *client) {
    client->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    client->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (client->epoll_fd < 0 || !watch_descriptor(client, client->wake_fd, NULL)) {
        return false;
    }
    if (client->options.thread != 0) {
        return true;
    }
    client->loop_owner = LOOP_OWNER_NONE;
    client->alarm_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    return watch_descriptor(client, client->alarm_fd, client);
}

/* Returns a seed for backoff jitter. It should differ between clients, but need not be secret. */
static uint64_t make_seed(const ikv_client *client) {
    uint64_t seed = 0;
    if (getrandom(&seed, sizeof seed, GRND_NONBLOCK) != (ssize_t)sizeof seed) {
        seed = client->now_ms ^ (uint64_t)(uintptr_t)client;
    }
    return seed;
}

static void init_lists(ikv_client *client) {
    struct list_node *lists[] = {
        &client->inbox,           &client->pending_watches,    &client->resolved,
        &client->active_requests, &client->awaiting_topology,  &client->connections,
        &client->dirty,           &client->closed_connections, &client->watches,
        &client->to_route,        &client->closed_lanes};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        list_init(lists[i]);
    }
    for (unsigned i = 0; i < PURPOSE_COUNT; i++) {
        list_init(&client->awaiting_nearest[i]);
    }
}

/* Initializes a condition variable whose timeouts use the monotonic clock. */
static bool make_condition(pthread_cond_t *condition) {
    pthread_condattr_t attributes;
    if (pthread_condattr_init(&attributes) != 0) {
        return false;
    }
    bool made = pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC) == 0 &&
                pthread_cond_init(condition, &attributes) == 0;
    pthread_condattr_destroy(&attributes);
    return made;
}

static ikv_client *client_new(void) {
    ikv_client *client = calloc(1, sizeof *client);
    if (client == NULL) {
        return NULL;
    }
    if (!make_condition(&client->loop_owner_changed)) {
        free(client);
        return NULL;
    }
    pthread_mutex_init(&client->mutex, NULL);
    atomic_init(&client->refs, 1);
    client->alarm_fd = -1;
    client->epoll_fd = -1;
    client->wake_fd = -1;
    client->next_identity = 1;
    client->check_health = health_check;
    client_update_clock(client);
    init_lists(client);
    wheel_init(&client->wheel, client->now_ms);
    prng_seed(&client->prng, make_seed(client));
    topology_init(client);
    return client;
}

static int configure_client(ikv_client *client, const char *seeds, const ikv_options *options,
                            char *message, size_t size) {
    if (options != NULL) {
        if (!options_copy(&client->options, options)) {
            return report_error(message, size, IKV_ERR_NOMEM, "out of memory");
        }
    } else {
        options_init(&client->options);
    }
    int error = add_seeds(client, seeds, message, size);
    if (error != IKV_OK) {
        return error;
    }
    if (client->tls) {
        client->tls_context = tls_context_new(&client->options, message, size);
        if (client->tls_context == NULL) {
            return IKV_ERR_TLS;
        }
    }
    client->read_buffer = malloc(CLIENT_READ_BUFFER_SIZE);
    if (client->read_buffer == NULL || !make_fork_guard(client) || !make_descriptors(client)) {
        return report_error(message, size, IKV_ERR_NOMEM,
                            "cannot create a client: out of memory or file descriptors");
    }
    return IKV_OK;
}

static int open_client(const char *seeds, const ikv_options *options, ikv_client **client,
                       char *message, size_t message_size) {
    if (client == NULL || seeds == NULL) {
        return report_error(message, message_size, IKV_ERR_INVALID,
                            "seeds and client must not be NULL");
    }
    *client = NULL;
    ikv_client *made = client_new();
    if (made == NULL) {
        return report_error(message, message_size, IKV_ERR_NOMEM, "out of memory");
    }
    int error = configure_client(made, seeds, options, message, message_size);
    if (error == IKV_OK && made->options.thread != 0 &&
        !thread_start(&made->thread, loop_run, made)) {
        error =
            report_error(message, message_size, IKV_ERR_NOMEM, "cannot start the client's thread");
    }
    if (error != IKV_OK) {
        client_unref(made);
        return error;
    }
    *client = made;
    return IKV_OK;
}

int ikv_open(const char *seeds, const ikv_options *options, ikv_client **client, char *message,
             size_t message_size) {
    char text[CLIENT_TEXT_SIZE + CLIENT_PATH_SIZE] = "";
    int error = open_client(seeds, options, client, text, sizeof text);
    report_error(message, message_size, error, text);
    return message_set(error, text);
}

/* --- closing ---------------------------------------------------------------------------------- */

int ikv_close(ikv_client *client) {
    if (client == NULL) {
        return IKV_OK;
    }
    if (client_is_forked(client)) {
        return message_set(IKV_ERR_FORKED, NULL);
    }
    if (client_is_loop_thread(client)) {
        return message_set(IKV_ERR_DEADLOCK, NULL);
    }
    pthread_mutex_lock(&client->mutex);
    client->closing = true;
    client_wake(client);
    pthread_mutex_unlock(&client->mutex);
    if (client->options.thread != 0) {
        pthread_join(client->thread, NULL);
    } else {
        loop_end(client);
    }
    client_unref(client);
    return message_set(IKV_OK, NULL);
}

/* --- external event loops --------------------------------------------------------------------- */

int ikv_descriptor(const ikv_client *client) {
    return client->options.thread == 0 ? client->epoll_fd : -1;
}

int ikv_dispatch(ikv_client *client) {
    if (client == NULL || client->options.thread != 0) {
        return message_set(
            IKV_ERR_INVALID,
            "ikv_dispatch() requires a client that was opened with IKV_OPTION_THREAD 0");
    }
    if (client_is_forked(client)) {
        return message_set(IKV_ERR_FORKED, NULL);
    }
    if (client_is_loop_thread(client)) {
        return message_set(IKV_ERR_DEADLOCK, NULL);
    }
    loop_serve(client);
    return message_set(IKV_OK, NULL);
}

/* --- request batching ------------------------------------------------------------------------- */

void ikv_cork(ikv_client *client) {
    pthread_mutex_lock(&client->mutex);
    client->corked++;
    pthread_mutex_unlock(&client->mutex);
}

void ikv_uncork(ikv_client *client) {
    pthread_mutex_lock(&client->mutex);
    if (client->corked > 0 && --client->corked == 0 && !list_empty(&client->inbox)) {
        client_wake(client);
    }
    pthread_mutex_unlock(&client->mutex);
}
