#include "client/cli/backup/backup_recheck.h"

#include <limits.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/cli/cluster/gather.h"
#include "protocol/health/node_info.h"

enum { INTERVAL_MS = 15000, NODE_TIMEOUT_MS = 1000 };

void backup_recheck_tag(char failure[CLI_FAILURE_SIZE]) {
    char text[280]; /* nodes truncate a longer report, which would drop its tag */
    const struct reason reason = {.code = REASON_BACKUP_CHECK_FAILED, .detail = failure};
    reason_format(&reason, true, text, sizeof text);
    memcpy(failure, text, strlen(text) + 1);
}

static bool lists_failed_check(struct slice report, const char *host) {
    struct node_info *node = mem_zalloc(1, sizeof *node);
    bool found = false;
    node_info_parse(node, report);
    for (unsigned i = 0; i < node->n_backup_failures && !found; i++) {
        const struct backup_failure_info *failure = &node->backup_failures[i];
        found = strncmp(failure->host, host, sizeof failure->host - 1) == 0 &&
                reason_of(failure->reason) == REASON_BACKUP_CHECK_FAILED;
    }
    node_info_free(node);
    mem_free(node);
    return found;
}

/* Reads the reports of all nodes, because a node forgets the failures when it restarts. */
static bool is_check_failing(struct cli *cli, const char *address) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("HEALTH")};
    char host[HOST_NAME_MAX + 1] = "";
    ikv_reply *reply = NULL;
    const ikv_value *nodes = NULL;
    bool found = false;
    (void)gethostname(host, sizeof host - 1);
    if (ikv_node_command(cli->client, address, 2, words, NODE_TIMEOUT_MS, &reply) == IKV_OK) {
        nodes = cli_field(ikv_reply_value(reply), "nodes");
    }
    for (size_t i = 0; nodes != NULL && nodes->type == IKV_ARRAY && i < nodes->size && !found;
         i++) {
        const ikv_value *report = cli_field(&nodes->elements[i], "report");
        int64_t age_ms = -1;
        const ikv_value *age = cli_field(&nodes->elements[i], "age_ms");
        /* The last report of a node that is down would never change. */
        found = report != NULL && age != NULL && cli_number(age, &age_ms) && age_ms >= 0 &&
                age_ms <= GATHER_MAX_AGE_MS && lists_failed_check(cli_slice(report), host);
    }
    ikv_reply_free(reply);
    return found;
}

/* A separate process keeps an unresponsive target from delaying the archive. */
static pid_t start_check(const struct cli *cli, const char *settings) {
    char *words[] = {(char *)"invoke-kv", (char *)"backup", (char *)"--check", (char *)settings,
                     NULL};
    pid_t child = fork();
    if (child == 0) {
        settings_write_environment(&cli->settings);
        execv("/proc/self/exe", words);
        _exit(EXIT_LOCAL_ERROR);
    }
    return child > 0 ? child : 0;
}

void backup_recheck_poll(struct backup_recheck *recheck, struct cli *cli, const char *address,
                         const char *settings, uint64_t now_ms) {
    if (recheck->child != 0 && waitpid(recheck->child, NULL, WNOHANG) != 0) {
        recheck->child = 0;
    }
    if (recheck->child == 0 && now_ms >= recheck->next_ms) {
        recheck->next_ms = now_ms + INTERVAL_MS;
        recheck->child = is_check_failing(cli, address) ? start_check(cli, settings) : 0;
    }
}
