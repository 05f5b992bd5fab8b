/* The history of the nodes on this one's disk: node/history/ says what it is. A file that cannot be
 * read or written costs the past and nothing else. Its blocks are there from the first write on, so
 * that it goes on when the disk is full. */
#include "node/history/history.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/process/logging.h"
#include "node/server/parts.h"
#include "node/server/state.h"

enum { SAVE_MS = 10000, HOUR_MS = 3600 * 1000 };

struct history_note {
    struct server *server;
    uv_work_t work;
    struct buffer changes; /* by history_take_changes() */
    char path[CONFIG_PATH_SIZE + 16];
    int failure; /* errno */
};

static struct history_time time_of(struct server *server) {
    return (struct history_time){.now_ms = server_now(server), .wall_ms = server_wall(server)};
}

static void path_of(const struct server *server, char path[CONFIG_PATH_SIZE + 16]) {
    snprintf(path, CONFIG_PATH_SIZE + 16, "%s/history", server->config->data_dir);
}

/* --- writing, on libuv's pool ----------------------------------------------------------------- */

static void write_changes(uv_work_t *work) {
    struct history_note *note = work->data;
    struct reader reader = reader_make(buffer_slice(&note->changes));
    int file = open(note->path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    bool is_good = file >= 0;
    while (is_good && reader.rest.size > 0) {
        uint64_t place = reader_u64(&reader);
        struct slice bytes = reader_bytes(&reader);
        errno = ENOSPC; /* where less is written than was asked for */
        is_good = pwrite(file, bytes.data, bytes.size, (off_t)place) == (ssize_t)bytes.size;
    }
    note->failure = is_good ? 0 : errno;
    if (file >= 0) {
        close(file);
    }
}

static void changes_were_written(uv_work_t *work, int status) {
    struct history_note *note = work->data;
    struct server *server = note->server;
    (void)status;
    if (note->failure != 0) {
        history_is_unsaved(server->history);
        if (!server->history_has_failed) {
            say_warn("the history of the nodes could not be written", "path=%s reason=%s",
                     note->path, strerror(note->failure));
        }
    }
    server->history_has_failed = note->failure != 0;
    buffer_free(&note->changes);
    mem_free(note);
    server->history_note = NULL;
    server_release(server);
}

void server_save_history(struct server *server, bool at_once) {
    uint64_t now_ms = server_now(server);
    if (server->history_note != NULL || (!at_once && now_ms < server->history_saved_ms + SAVE_MS)) {
        return;
    }
    struct history_note *note = mem_zalloc(1, sizeof *note);
    server->history_saved_ms = now_ms;
    history_take_changes(server->history, &note->changes);
    path_of(server, note->path);
    note->server = server;
    note->work.data = note;
    server->history_note = note;
    server->open_handles++;
    (void)uv_queue_work(server->loop, &note->work, write_changes, changes_were_written);
}

/* --- reading ---------------------------------------------------------------------------------- */

void server_open_history(struct server *server) {
    char path[CONFIG_PATH_SIZE + 16];
    struct buffer file = {0};
    ssize_t size = 1;
    path_of(server, path);
    server->history = history_open(server->config->node_id);
    int descriptor = open(path, O_RDONLY | O_CLOEXEC);
    if (descriptor < 0) {
        return; /* there is none yet */
    }
    buffer_reserve(&file, HISTORY_FILE);
    while (size > 0 && file.size < HISTORY_FILE) {
        size = read(descriptor, file.data + file.size, HISTORY_FILE - file.size);
        file.size += size > 0 ? (size_t)size : 0;
    }
    close(descriptor);
    history_load(server->history, buffer_slice(&file));
    buffer_free(&file);
}

void server_free_history(struct server *server) {
    history_close(server->history);
}

/* --- hearing and telling ---------------------------------------------------------------------- */

void server_hear_history(struct server *server, uint64_t node, struct slice report) {
    history_hear(server->history, node, report, time_of(server));
}

void server_note_history(struct server *server, struct slice report) {
    history_hear(server->history, server->config->node_id, report, time_of(server));
    history_tick(server->history, time_of(server));
    server_save_history(server, false);
}

void server_write_history(void *data, const struct history_question *question, struct buffer *out,
                          int version) {
    struct server *server = data;
    struct history_question whole = *question;
    uint64_t now_ms = server_wall(server);
    whole.to_ms = question->to_ms > 0 ? question->to_ms : now_ms;
    whole.from_ms = question->from_ms > 0 ? question->from_ms : whole.to_ms - HOUR_MS;
    history_write(server->history, &whole, now_ms, out, version);
}
