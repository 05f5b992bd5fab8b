/* What keeps backups and the archive from being made, as those tell who try (CLUSTER BACKUP
 * TROUBLE): one trouble for each host and task. Every node is told, and tells it on to people.
 *
 * It is over when the same host says so; when a newer backup was proved, whoever made it; and, for
 * the archive, of which one host takes care at a time, as soon as any of them archives. All this is
 * in memory: who still has a trouble tells it again. */
#include <string.h>

#include "node/server/backups.h"
#include "node/server/state.h"

enum { ARCHIVED_MS = 15000 /* somebody archives: a report came within this time */ };

static const char *const task_names[] = {"backup", "archive"};

static void remove_trouble(struct server_backup_troubles *troubles, unsigned i) {
    troubles->list[i] = troubles->list[--troubles->n];
}

void server_end_backup_troubles(struct server *server, enum backup_task task) {
    struct server_backup_troubles *troubles = &server->backup_troubles;
    for (unsigned i = troubles->n; i-- > 0;) {
        if (troubles->list[i].task == task) {
            remove_trouble(troubles, i);
        }
    }
}

static void copy(char *to, size_t size, struct slice text) {
    size_t length = text.size < size - 1 ? text.size : size - 1;
    memcpy(to, text.data, length);
    to[length] = '\0';
}

/* n: there is none. */
static unsigned find(const struct server_backup_troubles *troubles, enum backup_task task,
                     const char *host) {
    unsigned i = 0;
    while (i < troubles->n &&
           (troubles->list[i].task != task || strcmp(troubles->list[i].host, host) != 0)) {
        i++;
    }
    return i;
}

/* That which was told of longest ago gives way. */
static void make_room(struct server_backup_troubles *troubles) {
    unsigned oldest = 0;
    for (unsigned i = 0; i < troubles->n; i++) {
        oldest = troubles->list[i].told_ms < troubles->list[oldest].told_ms ? i : oldest;
    }
    if (troubles->n == BACKUP_TROUBLES) {
        remove_trouble(troubles, oldest);
    }
}

void server_note_backup_trouble(struct server *server, const struct backup_request *request) {
    struct server_backup_troubles *troubles = &server->backup_troubles;
    const struct server_archive *archive = &server->archive;
    struct backup_trouble trouble = {.task = request->task, .told_ms = server_now(server)};
    copy(trouble.host, sizeof trouble.host, request->host);
    copy(trouble.reason, sizeof trouble.reason, request->reason);
    bool is_archived = request->task == BACKUP_TASK_ARCHIVE && archive->is_on &&
                       trouble.told_ms < archive->reported_ms + ARCHIVED_MS;
    if (trouble.task == BACKUP_TASK_BACKUP) {
        server_want_backups(server);
    }
    unsigned i = find(troubles, trouble.task, trouble.host);
    if (i < troubles->n) {
        remove_trouble(troubles, i);
    }
    if (trouble.reason[0] != '\0' && !is_archived) {
        make_room(troubles);
        troubles->list[troubles->n++] = trouble;
    }
}

void server_write_backup_troubles(const struct server *server, struct buffer *out) {
    for (unsigned i = 0; i < server->backup_troubles.n; i++) {
        const struct backup_trouble *trouble = &server->backup_troubles.list[i];
        size_t start = out->size;
        buffer_printf(out, "trouble:%s %s %s", task_names[trouble->task], trouble->host,
                      trouble->reason);
        for (size_t k = start; k < out->size; k++) { /* it must stay one line */
            out->data[k] = out->data[k] < ' ' ? ' ' : out->data[k];
        }
        buffer_append(out, "\r\n", 2);
    }
}
