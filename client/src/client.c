#include "client/src/client.h"

#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "client/src/tls.h"

static uint64_t read_clock_ms(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

uint64_t clock_now_ms(void) {
    return read_clock_ms(CLOCK_MONOTONIC);
}

void client_update_clock(ikv_client *client) {
    enum { JUMP_MIN_MS = 1000 };
    uint64_t now_ms = clock_now_ms();
    uint64_t wall_ms = read_clock_ms(CLOCK_REALTIME_COARSE);
    uint64_t passed_ms = now_ms > client->now_ms ? now_ms - client->now_ms : 0;
    if (wall_ms >= client->wall_ms + passed_ms + JUMP_MIN_MS) {
        passed_ms = wall_ms - client->wall_ms;
    }
    client->previous_age_ms = client->age_ms;
    client->age_ms += client->wall_ms != 0 ? passed_ms : 0;
    client->now_ms = now_ms;
    client->wall_ms = wall_ms;
}

void client_ref(ikv_client *client) {
    atomic_fetch_add(&client->refs, 1);
}

static void close_fd(int fd) {
    if (fd >= 0) {
        close(fd);
    }
}

static void client_free(ikv_client *client) {
    for (unsigned i = 0; i < client->n_nodes; i++) { /* nodes remain only if the loop never ran */
        free(client->nodes[i]);
    }
    for (struct list_node *at = client->resolved.next; at != &client->resolved;) {
        struct list_node *answer = at; /* the first member of an unclaimed struct resolution */
        at = at->next;
        free(answer);
    }
    tls_context_free(client->tls_context);
    options_release(&client->options);
    free(client->default_name);
    free(client->default_token);
    hash_table_free(&client->identities);
    free(client->topology.slots.splits);
    free(client->read_buffer);
    close_fd(client->wake_fd);
    close_fd(client->epoll_fd);
    close_fd(client->alarm_fd);
    if (client->fork_guard != NULL) {
        munmap(client->fork_guard, (size_t)sysconf(_SC_PAGESIZE));
    }
    pthread_cond_destroy(&client->loop_owner_changed);
    pthread_mutex_destroy(&client->mutex);
    free(client);
}

void client_unref(ikv_client *client) {
    if (atomic_fetch_sub(&client->refs, 1) == 1) {
        client_free(client);
    }
}

bool client_is_forked(const ikv_client *client) {
    return *client->fork_guard == 0;
}

static _Thread_local struct client_run *runs;

void client_begin_run(struct client_run *run, const ikv_client *client) {
    run->client = client;
    run->outer = runs;
    runs = run;
}

void client_end_run(const struct client_run *run) {
    runs = run->outer;
}

bool client_is_loop_thread(const ikv_client *client) {
    const struct client_run *run = runs;
    while (run != NULL && run->client != client) {
        run = run->outer;
    }
    return run != NULL;
}

void client_wake(ikv_client *client) {
    uint64_t one = 1;
    if (client->loop_owner == LOOP_OWNER_NONE && client->options.thread != 0) {
        client->loop_owner = LOOP_OWNER_THREAD;
        client->awake = true;
        pthread_cond_signal(&client->loop_owner_changed);
        return;
    }
    if (client->awake) {
        return;
    }
    client->awake = true;
    while (write(client->wake_fd, &one, sizeof one) < 0) {
        /* Retry after EINTR. The eventfd cannot overflow, because every wake-up resets it. */
    }
}

void client_log(const ikv_client *client, enum ikv_log_level level, const char *format, ...) {
    char line[2 * CLIENT_TEXT_SIZE + CLIENT_ADDRESS_SIZE];
    va_list arguments;
    if (client->options.log != NULL) {
        va_start(arguments, format);
        vsnprintf(line, sizeof line, format, arguments);
        va_end(arguments);
        client->options.log(client->options.log_data, (int)level, line);
    }
}

void client_notify(ikv_client *client, enum ikv_notice_type type, const char *node, uint32_t shard,
                   const char *message) {
    if (client->options.notice != NULL) {
        const ikv_notice notice = {
            .type = (int)type, .shard = shard, .node = node, .message = message};
        client->has_run_callback = true;
        client->options.notice(client->options.notice_data, &notice);
    }
}

void client_note_failure(ikv_client *client, int error, const char *text) {
    client->last_error = error;
    snprintf(client->last_error_text, sizeof client->last_error_text, "%s", text);
}

static bool start_detached(void *(*run)(void *data), void *data) {
    pthread_t thread;
    pthread_attr_t attributes;
    if (pthread_attr_init(&attributes) != 0) {
        return false;
    }
    bool started = pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED) == 0 &&
                   pthread_create(&thread, &attributes, run, data) == 0;
    pthread_attr_destroy(&attributes);
    return started;
}

bool thread_start(pthread_t *thread, void *(*run)(void *data), void *data) {
    sigset_t all;
    sigset_t before;
    /* The new thread inherits this mask. If it set the mask itself, a signal could arrive first. */
    sigfillset(&all);
    if (pthread_sigmask(SIG_SETMASK, &all, &before) != 0) {
        return false;
    }
    bool started =
        thread != NULL ? pthread_create(thread, NULL, run, data) == 0 : start_detached(run, data);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return started;
}
