#include "node/disk/removal.h"

#include <unistd.h>

#include "os/files.h"
#include "os/fs.h"

struct removal {
    uv_work_t work;
    int fd;
};

static void free_blocks(uv_work_t *work) {
    struct removal *removal = work->data;
    while (fs_truncate_step(removal->fd)) {
    }
    (void)close(removal->fd);
}

static void on_removed(uv_work_t *work, int status) {
    (void)status;
    mem_free(work->data);
}

void remove_file_async(uv_loop_t *loop, const char *path) {
    int fd = fs_detach(path);
    if (fd >= 0) {
        struct removal *removal = mem_zalloc(1, sizeof *removal);
        removal->fd = fd;
        removal->work.data = removal;
        (void)uv_queue_work(loop, &removal->work, free_blocks, on_removed);
    }
}

static enum error_code remove_visited(void *loop, const char *path, struct error *error) {
    (void)error;
    remove_file_async(loop, path);
    return ERROR_NONE;
}

/* A shorter prefix would match too much: a split writes shard-N.db.incoming-split while a snapshot
 * may arrive as shard-N.db.incoming. */
void remove_shard_async(uv_loop_t *loop, const char *path) {
    remove_file_async(loop, path);
    (void)files_visit(path, "-rows-", remove_visited, loop, NULL);
    (void)files_visit(path, "-values-", remove_visited, loop, NULL);
}

struct snapshot_removal {
    uv_work_t work;
    struct snapshot_file *file;
};

static void close_snapshot(uv_work_t *work) {
    snapshot_file_close(((struct snapshot_removal *)work->data)->file);
}

void remove_snapshot_async(uv_loop_t *loop, struct snapshot_file *file) {
    if (file != NULL) {
        struct snapshot_removal *removal = mem_zalloc(1, sizeof *removal);
        removal->file = file;
        removal->work.data = removal;
        (void)uv_queue_work(loop, &removal->work, close_snapshot, on_removed);
    }
}
