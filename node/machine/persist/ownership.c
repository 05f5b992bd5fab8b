#include "node/machine/persist/ownership.h"

#include <stddef.h>

void ownership_init(struct ownership *ownership, void (*on_io)(void *data), void *data) {
    *ownership = (struct ownership){.on_io = on_io, .data = data};
    pthread_mutex_init(&ownership->mutex, NULL);
    pthread_cond_init(&ownership->returned, NULL);
}

void ownership_destroy(struct ownership *ownership) {
    pthread_cond_destroy(&ownership->returned);
    pthread_mutex_destroy(&ownership->mutex);
}

/* The caller has already prevented the event loop from borrowing the machine again. */
static void wait_for_return(struct ownership *ownership) {
    while (ownership->is_lent) {
        pthread_cond_wait(&ownership->returned, &ownership->mutex);
    }
}

void ownership_begin_maintenance(struct ownership *ownership) {
    pthread_mutex_lock(&ownership->mutex);
    ownership->is_maintaining = true;
    wait_for_return(ownership);
    pthread_mutex_unlock(&ownership->mutex);
}

void ownership_end_maintenance(struct ownership *ownership) {
    pthread_mutex_lock(&ownership->mutex);
    ownership->is_maintaining = false;
    pthread_mutex_unlock(&ownership->mutex);
}

void ownership_begin_io(struct ownership *ownership) {
    if (ownership != NULL) {
        pthread_mutex_lock(&ownership->mutex);
        ownership->is_in_io = true;
        pthread_mutex_unlock(&ownership->mutex);
        ownership->on_io(ownership->data);
    }
}

void ownership_end_io(struct ownership *ownership) {
    if (ownership != NULL) {
        pthread_mutex_lock(&ownership->mutex);
        ownership->is_in_io = false;
        wait_for_return(ownership);
        pthread_mutex_unlock(&ownership->mutex);
    }
}

bool ownership_borrow(struct ownership *ownership, bool has_job) {
    pthread_mutex_lock(&ownership->mutex);
    /* A job that is waiting for the worker to finish maintenance has priority. */
    ownership->is_lent = has_job ? ownership->is_in_io && !ownership->is_maintaining
                                 : ownership->is_in_io || !ownership->is_maintaining;
    bool is_lent = ownership->is_lent;
    pthread_mutex_unlock(&ownership->mutex);
    return is_lent;
}

void ownership_return(struct ownership *ownership) {
    pthread_mutex_lock(&ownership->mutex);
    ownership->is_lent = false;
    pthread_cond_signal(&ownership->returned);
    pthread_mutex_unlock(&ownership->mutex);
}

bool ownership_is_lent(struct ownership *ownership) {
    if (ownership == NULL) {
        return false;
    }
    pthread_mutex_lock(&ownership->mutex);
    bool is_lent = ownership->is_lent;
    pthread_mutex_unlock(&ownership->mutex);
    return is_lent;
}
