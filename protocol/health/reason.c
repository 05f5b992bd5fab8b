/* The table of reasons and their recognition. The client library links this file too. */
#include "protocol/health/reason.h"

#include <fnmatch.h>

static const char
    WAIT[] = "No action is needed. This state is temporary.",
    ADD[] = "Add the node: invoke-kv cluster add ID.",
    RUNBOOK[] = "Look up the reason in docs/runbook.md.",
    FREE_SPACE[] = "Free disk space, enlarge the disks, or delete keys.",
    CATCH_UP[] = "The node catches up automatically. If it does not, check its disk and network.",
    UPGRADE[] = "Upgrade the node that runs the older release.",
    RENEW[] = "Install a new certificate, and reload the node.",
    RENEW_CA[] = "Renew the CA (with Ansible, run rotate-certs.yml), give it to all clients, and "
                 "then remove the old one from the nodes. See docs/runbook.md.",
    OPEN_PORT[] = "Check the network, and open the peer port (7201) between the nodes.",
    SEE_PLAN[] = "No action is needed. To list the pending moves, run invoke-kv cluster plan.",
    CHECK_TARGET[] = "Fix the cause, then run on that host: invoke-kv backup --check "
                     "/etc/invoke-kv/backup.conf",
    CHECK_TIMER[] = "Check invoke-kv-backup.timer and its journal on each host. If you have "
                    "disabled backups, run: invoke-kv backup --forget /etc/invoke-kv/backup.conf";

const struct reason_info reason_table[REASON_COUNT] = {
    [REASON_NONE] = {.code = "", .text = ""},
#define REASON(symbol, name, ...) [REASON_##symbol] = {.code = name, .text = __VA_ARGS__},
#include "protocol/health/reasons.def"
};

struct slice reason_strip_tag(const char *message) {
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyz_ =0123456789";
    const char *tag = strrchr(message, '[');
    bool is_tag = tag != NULL && tag > message && tag[-1] == ' ' &&
                  strcmp(tag + 1 + strspn(tag + 1, allowed), "]") == 0;
    return is_tag ? slice_make(message, (size_t)(tag - 1 - message)) : slice_of(message);
}

enum reason_code reason_of(const char *message) {
    const char *tag = message + reason_strip_tag(message).size;
    for (unsigned i = REASON_NONE + 1; i < REASON_COUNT; i++) {
        const struct reason_info *info = &reason_table[i];
        if (*tag != '\0'
                ? slice_equal(slice_make(tag + 2, strcspn(tag + 2, " ]")), slice_of(info->code))
                : info->legacy != NULL && fnmatch(info->legacy, message, 0) == 0) {
            return (enum reason_code)i;
        }
    }
    return REASON_NONE;
}
