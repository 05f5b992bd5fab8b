#include "client/cli/backup/restore_destination.h"

#include <stdio.h>

/* Nodes of earlier releases report their cluster ID only in CLUSTER MEMBERS, which not every login
 * may run. */
static void fetch_history_from_members(struct cli *cli, char history[BACKUPS_CLUSTER_DIR_SIZE]) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("MEMBERS")};
    ikv_reply *reply = NULL;
    if (ikv_node_command(cli->client, NULL, 2, words, 0, &reply) == IKV_OK &&
        cli_field_number(ikv_reply_value(reply), "started") != 0) {
        char name[BACKUP_NAME_SIZE];
        char id[17];
        cli_field_copy(ikv_reply_value(reply), "cluster", name, sizeof name);
        cli_field_copy(ikv_reply_value(reply), "cluster_id", id, sizeof id);
        snprintf(history, BACKUPS_CLUSTER_DIR_SIZE, "%s-%s", name, id);
    }
    ikv_reply_free(reply);
}

int restore_read_history(struct cli *cli, char history[BACKUPS_CLUSTER_DIR_SIZE]) {
    const ikv_bytes words[] = {ikv_text("INFO"), ikv_text("cluster")};
    ikv_reply *reply = NULL;
    int code = cli_call_node(cli, 2, words, &reply);
    struct slice info = code == EXIT_OK ? cli_slice(ikv_reply_value(reply)) : slice_of("");
    history[0] = '\0';
    for (struct slice line; slice_try_cut(&info, '\n', &line);) {
        if (slice_equal(slice_cut(&line, ':'), slice_of("cluster_history"))) {
            slice_to_text(slice_cut(&line, '\r'), history, BACKUPS_CLUSTER_DIR_SIZE);
        }
    }
    ikv_reply_free(reply);
    if (code == EXIT_OK && history[0] == '\0') {
        fetch_history_from_members(cli, history);
    }
    return code;
}

int restore_open_project(struct cli *cli, const char *project) {
    const struct connection_settings *connection = &cli->connection;
    ikv_project_close(cli->project);
    cli->project = NULL;
    int error = ikv_project_open(cli->client, project, connection->token,
                                 (enum ikv_level)connection->level, 0, &cli->project);
    return error == IKV_OK
               ? EXIT_OK
               : cli_fail_reply(cli, error, NULL, "cannot open the project to restore into");
}

int restore_count_live_keys(struct cli *cli, bool must_exist, uint64_t *n_keys) {
    const ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text("INFO")};
    ikv_reply *reply = NULL;
    int error = ikv_command(cli->project, 2, words, 0, &reply);
    int code = EXIT_OK;
    *n_keys = error == IKV_OK ? cli_field_number(ikv_reply_value(reply), "keys") : 0;
    if (error != IKV_OK && (must_exist || cli_reason(reply) != REASON_NO_PROJECT)) {
        code = cli_fail_reply(cli, error, reply, "cannot count the project's keys");
    }
    ikv_reply_free(reply);
    return code;
}
