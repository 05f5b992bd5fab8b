/* Coordinates access to a machine. The machine belongs to a worker thread, which may block on the
 * disk. The event loop borrows it for work that is quicker than waking the worker. During a flush
 * the worker uses only the database, so the loop can continue with in-memory work and clients do
 * not wait for the disk. */
#pragma once

#include <pthread.h>
#include <stdbool.h>

struct ownership {
    pthread_mutex_t mutex;
    pthread_cond_t returned;
    void (*on_io)(void *data); /* wakes the loop, which may have no other event to wait for */
    void *data;
    /* Under the mutex: */
    bool is_maintaining; /* the worker is using the machine outside a job */
    bool is_in_io;       /* the worker is using only the database */
    bool is_lent;
};

void ownership_init(struct ownership *ownership, void (*on_io)(void *data), void *data);
void ownership_destroy(struct ownership *ownership);

/* The worker calls the next four functions. ownership_begin_io() and ownership_end_io() accept NULL
 * for a machine that is never borrowed. */

/* These calls enclose any use of the machine outside a job. */
void ownership_begin_maintenance(struct ownership *ownership);
void ownership_end_maintenance(struct ownership *ownership);
/* Declares that the worker now uses only the database. */
void ownership_begin_io(struct ownership *ownership);
/* Reclaims the whole machine. May wait briefly for the event loop to return it. */
void ownership_end_io(struct ownership *ownership);

/* Called by the event loop. `has_job` says whether the worker has a job for the machine. Returns
 * false if the machine is unavailable. */
bool ownership_borrow(struct ownership *ownership, bool has_job);
void ownership_return(struct ownership *ownership);

/* Tells the machine's current user whether it is the event loop. Accepts NULL. */
bool ownership_is_lent(struct ownership *ownership);
