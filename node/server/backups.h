/* Backups and the archive, as clients with the right to make them report. */
#pragma once

#include "node/server/state.h"

/* backup.c */
enum error_code server_backup(void *data, const struct backup_request *request, struct buffer *out,
                              int version, struct error *error);
void server_update_backup(struct server *server, uint64_t now_ms);
/* The node stops. */
void server_end_backup(struct server *server);

/* archive.c */
enum error_code server_archive(void *data, const struct archive_request *request,
                               struct buffer *out, int version, struct error *error);
/* Finds out whether the cluster has an archive. */
void server_open_archive(struct server *server);
void server_archive_child(struct server *server, unsigned child);
/* Tells the shards what to keep for it. Often: clients fill a small disk within a second. */
void server_update_archive(struct server *server);
/* Nobody archives any more: no log waits for it, until somebody does. */
void server_forget_archive(struct server *server);
void server_archive_status(const struct server *server, struct status *to);

/* backup_proved.c */
void server_open_proved_backup(struct server *server);
void server_note_proved_backup(struct server *server, const struct backup_request *request);
void server_proved_backup_status(struct server *server, struct status *to);
/* Lines of the node's report about the newest backup, and the next. */
void server_write_backup_plan(const struct server *server, struct buffer *out);
/* Somebody wants backups: from now on it counts how old the newest one is. */
void server_want_backups(struct server *server);

/* backup_troubles.c */
void server_note_backup_trouble(struct server *server, const struct backup_request *request);
/* On all hosts. */
void server_end_backup_troubles(struct server *server, enum backup_task task);
/* A line of the node's report for each. */
void server_write_backup_troubles(const struct server *server, struct buffer *out);
