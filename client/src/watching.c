/* Opens and closes watches on the application's threads. watch.c runs them on the event loop. */
#include <stdlib.h>
#include <string.h>

#include "client/src/errors.h"
#include "client/src/loop.h"
#include "client/src/project.h"
#include "client/src/watch.h"

static struct ikv_watch *watch_new(ikv_project *project, ikv_bytes prefix, uint64_t from_index) {
    struct ikv_watch *watch = calloc(1, sizeof *watch + prefix.size + 1);
    if (watch == NULL) {
        return NULL;
    }
    if (pthread_cond_init(&watch->detached, NULL) != 0) {
        free(watch);
        return NULL;
    }
    char *copy = (char *)(watch + 1);
    if (prefix.size > 0) {
        memcpy(copy, prefix.data, prefix.size);
    }
    watch->prefix = ikv_bytes_of(copy, prefix.size);
    atomic_init(&watch->refs, 2);
    watch->client = project->client;
    client_ref(watch->client);
    watch->project = project;
    project_ref(project);
    watch->resumes = from_index > 0;
    watch->complete_index = from_index;
    list_init(&watch->link);
    list_init(&watch->pending_link);
    return watch;
}

static int submit_watch(ikv_client *client, struct ikv_watch *watch) {
    int error = IKV_OK;
    pthread_mutex_lock(&client->mutex);
    if (client->closing) {
        error = IKV_ERR_CLOSED;
    } else if (client->n_watches >= CLIENT_WATCHES_MAX ||
               watch->project->identity->n_watches >= CLIENT_PROJECT_WATCHES_MAX) {
        error = IKV_ERR_BUSY;
    } else {
        client->n_watches++;
        watch->project->identity->n_watches++;
        list_push(&client->pending_watches, &watch->pending_link);
        client_wake(client);
    }
    pthread_mutex_unlock(&client->mutex);
    return error;
}

int ikv_watch_open(ikv_project *project, ikv_bytes prefix, uint64_t from_index,
                   ikv_watch_callback callback, void *data, ikv_watch **watch) {
    if (watch != NULL) {
        *watch = NULL;
    }
    if (project == NULL || callback == NULL || watch == NULL ||
        (prefix.data == NULL && prefix.size > 0) || from_index > INT64_MAX) {
        return message_set(IKV_ERR_INVALID,
                           "cannot open the watch: project, callback, watch and a non-empty prefix "
                           "must not be NULL, and from_index must be below 2^63");
    }
    if (prefix.size > CLIENT_KEY_SIZE_MAX) {
        return message_set(IKV_ERR_TOO_BIG, "the prefix has more than 65536 bytes");
    }
    if (client_is_forked(project->client)) {
        return message_set(IKV_ERR_FORKED, NULL);
    }
    struct ikv_watch *made = watch_new(project, prefix, from_index);
    if (made == NULL) {
        return message_set(IKV_ERR_NOMEM, NULL);
    }
    made->callback = callback;
    made->data = data;
    *watch = made; /* set before submission, because a callback may read it */
    int error = submit_watch(project->client, made);
    if (error != IKV_OK) {
        *watch = NULL;
        atomic_store(&made->refs, 1); /* drops the reference reserved for the loop */
        watch_unref(made);
    }
    return message_set(error, NULL);
}

void ikv_watch_close(ikv_watch *watch) {
    if (watch == NULL || client_is_forked(watch->client)) {
        return;
    }
    ikv_client *client = watch->client;
    bool own_thread = client_is_loop_thread(client);
    pthread_mutex_lock(&client->mutex);
    watch->is_closing = true;
    if (!watch->is_detached) {
        if (list_empty(&watch->pending_link)) {
            list_push(&client->pending_watches, &watch->pending_link);
        }
        client_wake(client);
    }
    bool must_run_loop = !watch->is_detached && !own_thread && client->options.thread == 0;
    pthread_mutex_unlock(&client->mutex);
    if (must_run_loop) {
        loop_serve_until(client, &watch->is_detached);
    }
    pthread_mutex_lock(&client->mutex);
    while (!watch->is_detached && !own_thread) {
        pthread_cond_wait(&watch->detached, &client->mutex);
    }
    pthread_mutex_unlock(&client->mutex);
    watch_unref(watch);
}
