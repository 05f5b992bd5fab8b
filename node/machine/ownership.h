/* Who may use a machine. It belongs to a thread, which may wait for the disk; the event loop
 * borrows it for what takes less time than waking that thread. While the thread flushes it uses
 * nothing but the database: the loop then goes on with what needs memory alone, so that clients do
 * not wait for the disk. */
#pragma once

#include <pthread.h>
#include <stdbool.h>

struct ownership {
    pthread_mutex_t mutex;
    pthread_cond_t returned;
    void (*on_part)(void *data); /* tells the loop, which may wait for nothing else */
    void *data;
    /* Under the mutex: */
    bool is_tidying; /* the thread uses the machine, and has no job for it */
    bool is_apart;   /* the thread uses the database alone */
    bool is_lent;
};

void ownership_init(struct ownership *ownership, void (*on_part)(void *data), void *data);
void ownership_destroy(struct ownership *ownership);

/* By the thread. ownership_part() and ownership_join() take NULL, too: then nobody borrows the
 * machine. */

/* Before and after it uses the machine without a job. */
void ownership_tidy(struct ownership *ownership);
void ownership_end_tidying(struct ownership *ownership);
/* From here on it uses the database alone, ... */
void ownership_part(struct ownership *ownership);
/* ... and all of the machine again. Waits for the loop, which does not take long. */
void ownership_join(struct ownership *ownership);

/* By the loop, which tells whether the thread has a job for the machine. False: not now. */
bool ownership_borrow(struct ownership *ownership, bool has_job);
void ownership_return(struct ownership *ownership);

/* By who uses the machine: whether that is the loop. Takes NULL, too. */
bool ownership_is_lent(struct ownership *ownership);
