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

/* A new spare that is being zero-filled because no segment could be recycled. spare.file is -1 if
 * there is none. */
struct log_filling {
    struct log_spare spare;
    uint64_t filled;
};

/* State shared by the event loop and the log thread, protected by `mutex`. */
struct shared {
    uv_mutex_t mutex;
    uv_cond_t wake;
    struct log_op_list queued;
    bool urgent; /* a caller is waiting for an operation in `queued` */
    bool closing;
    struct log_op_list completed;
    struct segment_list started; /* new segments that the loop has not seen */
    struct log_spare spares[LOG_SPARES_MAX];
    unsigned n_spares;
    uint64_t free_bytes; /* bytes left in the current segment */
    struct log_writer_stats stats;
    uint64_t disk_full_since_ns; /* when the log thread began to wait for disk space, or 0 */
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
    uint64_t recent_sync_us; /* as last seen in `shared` */

    struct log_op_list pending; /* not yet submitted to the log thread */
    bool pending_urgent;
    uint64_t queued_bytes;
    uint64_t backlog_size;
    uint64_t free_bytes;
    /* Writes whose completions the event loop has not seen are in this segment or a later one. */
    uint32_t settled_segment;

    uv_thread_t thread;
    bool thread_running;
    struct log_writer *writer; /* owned by the log thread */
    struct waker *waker;
    struct shared shared;

    /* Housekeeping. */
    struct segment_list retiring; /* unused, but the truncation is not durable yet */
    struct segment_list retired;  /* to be recycled or removed, oldest first */
    bool job_running;
    bool prepare_failed; /* preparing a spare failed, and none is left */
    bool is_stalled;     /* see log_set_stalled() */
    bool is_disk_low;    /* see log_set_disk_low() */
    bool starved;        /* the log thread waits for space, as last seen in `shared` */
    unsigned n_spares;   /* as last seen in `shared` */
    uint32_t next_spare;
    struct log_filling filling;
    uv_timer_t retry; /* delays the next housekeeping job while active */

    bool relocating;
    unsigned relocations;   /* queued and not yet on disk */
    struct list_node reads; /* reads in progress, including large ones that await their turn */
    bool is_reading_large;

    bool closing;
    unsigned open_handles;
    void (*closed)(void *data);
    void *closed_data;
};

/* log_uv.c */
void log_push(struct log *log, struct log_op *op, bool urgent);
/* Submits pending background operations without waiting for log_submit_pending(). Does nothing if
 * urgent operations are pending too, so that those still share one sync. */
void log_submit_background(struct log *log);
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
/* Retires unused segments, starts relocations, and keeps a spare file ready. */
void log_maintain_segments(struct log *log);

/* log_reads_uv.c */
bool log_relocation_is_due(const struct log *log);
void log_relocate(struct log *log);
