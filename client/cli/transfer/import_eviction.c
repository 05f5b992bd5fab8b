#include "client/cli/transfer/import_eviction.h"

#include "base/limits.h"
#include "base/number.h"

int import_eviction_report(const struct cli *cli, const struct import_evictions *evictions,
                           bool is_dry) {
    struct buffer text = {0};
    int code = EXIT_OK;
    import_evictions_describe(evictions, is_dry, &text);
    if (evictions->may_lack_keys) {
        code = cli_fail(cli, EXIT_NEGATIVE_RESULT, "%.*s", (int)text.size, (const char *)text.data);
    } else if (import_evictions_exist(evictions)) {
        cli_note(cli, "warning: %.*s", (int)text.size, (const char *)text.data);
    }
    buffer_free(&text);
    return code;
}

/* Unlike PROJECT SET-LIMITS, CONFIG SET is open to every role that can create a project. */
static int set_policy(struct cli *cli, unsigned database, struct slice policy) {
    ikv_bytes argv[] = {ikv_text("CONFIG"), ikv_text("SET"), ikv_text("maxmemory-policy"),
                        ikv_bytes_of(policy.data, policy.size)};
    ikv_project *selected = NULL;
    ikv_reply *reply = NULL;
    int error = ikv_project_select(cli->project, database, &selected);
    error = error == IKV_OK ? ikv_command(selected, 4, argv, 0, &reply) : error;
    int code = error == IKV_OK
                   ? EXIT_OK
                   : cli_fail_reply(cli, error, reply, "cannot restore the eviction policy");
    ikv_reply_free(reply);
    ikv_project_close(selected);
    return code;
}

int import_eviction_set_policies(struct cli *cli, struct slice list) {
    int code = EXIT_OK;
    while (list.size > 0 && code == EXIT_OK) {
        struct slice policy = slice_cut(&list, ',');
        uint64_t database;
        code = number_parse_range(slice_cut(&policy, '='), 0, LIMIT_DATABASES - 1, &database)
                   ? set_policy(cli, (unsigned)database, policy)
                   : cli_fail(cli, EXIT_LOCAL_ERROR, "the backup's eviction policy is malformed");
    }
    return code;
}
