/* Shared by the files of the log that touch the event loop: log_uv.c, log_segments_uv.c,
 * log_reads_uv.c. */
#pragma once

#include <uv.h>

#include "base/list.h"
#include "os/waker.h"
#include "raft/log/log_files.h"
#include "raft/log/log_format.h"
#include "raft/log/log_recover.h"
#include "raft/log/log_writer.h"

/* A segment in use. Readers may keep its file open after it was removed. */
struct segment {
    struct segment *next;
    uint32_t number;
    int file;
    uint64_t size;
    unsigned readers;
    bool removed;
};

struct segment_list {
    struct segment *first;
    struct segment **end;
    unsigned n;
};

/* The next spare on its way, when nothing was there to recycle; file -1: none. */
struct log_filling {
    struct log_spare spare;
    uint64_t filled;
};

/* What the threads exchange. */
struct shared {
    uv_mutex_t mutex;
    uv_cond_t wake;
    struct log_op_list queued;
    bool urgent; /* something in `queued` is waited for */
    bool closing;
    struct log_op_list completed;
    struct segment_list started; /* new segments that the loop has not seen */
    struct log_spare spares[LOG_SPARES_MAX];
    unsigned n_spares;
    uint64_t room; /* bytes left in the current segment */
    struct log_writer_stats stats;
    uint64_t starved_ns; /* since when the thread has been waiting for space, 0: it is not */
    bool exited;
};

struct log {
    uv_loop_t *loop;
    char *dir;
    struct log_files files;
    struct log_index *index;
    struct segment_list segments; /* in use, oldest first */
    uint64_t segment_bytes;
    uint64_t next_ticket;

    struct log_op_list pending; /* not yet handed over */
    bool pending_urgent;
    uint64_t queued_bytes;
    uint64_t room;
    /* What was written and is not known here yet, lies in this segment or behind it. */
    uint32_t settled_segment;

    uv_thread_t thread;
    bool thread_running;
    struct log_writer *writer; /* the thread's */
    struct waker *waker;
    struct shared shared;

    /* Housekeeping. */
    struct segment_list retiring; /* needed by nobody, but that is not on disk yet */
    struct segment_list retired;  /* to be recycled or removed, oldest first */
    bool job_running;
    bool prepare_failed;   /* and there is no spare */
    bool is_stalled;       /* see log_set_stalled() */
    bool is_short_of_room; /* see log_set_short_of_room() */
    bool starved;          /* the log thread waits for space, as last seen in `shared` */
    unsigned n_spares;     /* as last seen in `shared` */
    uint32_t next_spare;
    struct log_filling filling;
    uv_timer_t retry; /* active: no new attempt before it fires */

    bool relocating;
    unsigned relocations;   /* queued and not yet on disk */
    struct list_node reads; /* under way */

    bool closing;
    unsigned open_handles;
    void (*closed)(void *data);
    void *closed_data;
};

/* log_uv.c */
void log_push(struct log *log, struct log_op *op, bool urgent);
/* What nobody waits for need not wait for the next kick, unless it would take along what does. */
void log_hand_over_lazy(struct log *log);
void log_maybe_closed(struct log *log);

/* log_segments_uv.c */
void log_segment_list_init(struct segment_list *list);
void log_segment_list_push(struct segment_list *list, struct segment *segment);
struct segment *log_segment_list_pop(struct segment_list *list);
struct segment *log_segment_new(uint32_t number, int file, uint64_t size);
struct segment *log_segment_find(const struct log *log, uint32_t number);
void log_segment_release(struct segment *segment);
void log_segments_adopt(struct log *log, struct segment *segment);
void log_segment_retired(struct log *log, uint64_t number);
/* Everything that keeps the set of segments small and the next one ready. */
void log_service(struct log *log);

/* log_reads_uv.c */
bool log_relocation_is_due(const struct log *log);
void log_relocate(struct log *log);
