#include "client/cli/transfer/import_limits.h"

#include <errno.h>

#include "base/limits.h"
#include "base/mem.h"
#include "formats/transfer/stage.h"

enum { FIRST_PROBE_BYTES = 4096 };

static int fail_request(struct import_limits *limits, int error, const ikv_reply *reply) {
    if (!limits->is_optional) {
        return cli_fail_reply(limits->cli, error, reply, NULL);
    }
    cli_note(limits->cli, "warning: max_value and quotas are not checked: %s",
             reply != NULL ? ikv_reply_message(reply) : ikv_strerror(error));
    limits->is_unavailable = true;
    return EXIT_OK;
}

/* No command reports max_value. SET ... XX on a random key is checked against it and stores
 * nothing. */
static int probe(struct import_limits *limits, size_t size) {
    uint8_t key[32];
    if (getentropy(key, sizeof key) != 0) {
        return cli_fail(limits->cli, EXIT_LOCAL_ERROR, "cannot get random bytes: %s",
                        strerror(errno));
    }
    ikv_reply *reply = NULL;
    void *value = mem_zalloc(1, size);
    ikv_bytes argv[] = {ikv_text("SET"), ikv_bytes_of(key, sizeof key), ikv_bytes_of(value, size),
                        ikv_text("XX")};
    uint32_t timeout_ms = size > FIRST_PROBE_BYTES ? limits->timeout_ms : 0;
    int error = ikv_command(limits->cli->project, 4, argv, timeout_ms, &reply);
    if (cli_reason(reply) == REASON_NO_PROJECT) {
        /* ECHO needs no project. Its argument is limited to max_value or 64 KiB, whichever is
         * larger. */
        ikv_bytes echo[] = {ikv_text("ECHO"), ikv_bytes_of(value, size)};
        ikv_reply_free(reply);
        reply = NULL;
        error = ikv_node_command(limits->cli->client, NULL, 2, echo, timeout_ms, &reply);
    }
    int code = EXIT_OK;
    if (error == IKV_ERR_TOO_BIG) {
        limits->refused_bytes = size;
    } else if (error == IKV_OK) {
        limits->accepted_bytes = size;
    } else {
        code = fail_request(limits, error, reply);
    }
    ikv_reply_free(reply);
    mem_free(value);
    return code;
}

/* Doubling keeps the number of probes small when the values of a file grow steadily. */
static size_t next_probe_size(const struct import_limits *limits, size_t size) {
    size_t doubled = 2 * limits->accepted_bytes;
    if (limits->refused_bytes > 0 || doubled > LIMIT_VALUE_SIZE_MAX) {
        return size;
    }
    return doubled == 0 ? FIRST_PROBE_BYTES : doubled > size ? doubled : size;
}

int import_limits_check_value(struct import_limits *limits, size_t size, bool *fits) {
    int code = EXIT_OK;
    while (code == EXIT_OK && !limits->is_unavailable && size > limits->accepted_bytes &&
           (limits->refused_bytes == 0 || size < limits->refused_bytes)) {
        code = probe(limits, next_probe_size(limits, size));
    }
    *fits = limits->refused_bytes == 0 || size < limits->refused_bytes;
    return code;
}

static int create_project(struct import_limits *limits, ikv_project *project,
                          struct import_usage *usage) {
    ikv_reply *reply = NULL;
    ikv_bytes argv[] = {ikv_text("PROJECT"), ikv_text("CREATE"),
                        ikv_text(ikv_project_name(project))};
    int code = cli_call_node(limits->cli, 3, argv, &reply);
    ikv_reply_free(reply);
    code = code == EXIT_OK ? import_limits_get_usage(limits, project, false, usage) : code;
    usage->is_missing = true;
    return code;
}

/* Returns UINT64_MAX after a warning if the server does not report the setting. */
static uint64_t request_default_quota(struct cli *cli) {
    ikv_reply *reply = NULL;
    ikv_bytes argv[] = {ikv_text("CONFIG"), ikv_text("GET"), ikv_text("default-quota")};
    int error = ikv_node_command(cli->client, NULL, 3, argv, 0, &reply);
    uint64_t quota = 0;
    const char *cause = "the server is too old to report its default_quota";
    if (error == IKV_OK) {
        quota = cli_field_number(ikv_reply_value(reply), "default-quota");
    } else {
        cause = reply != NULL ? ikv_reply_message(reply) : ikv_strerror(error);
    }
    if (quota == 0) {
        cli_note(cli, "warning: the quotas of new projects are not checked: %s", cause);
        quota = UINT64_MAX;
    }
    ikv_reply_free(reply);
    return quota;
}

static struct project_space space_of(const ikv_value *info) {
    struct project_space space = {0};
    for (size_t i = 0; info->type == IKV_ARRAY && i + 1 < info->size; i += 2) {
        if (info->elements[i + 1].type == IKV_INTEGER) {
            project_space_set(&space, cli_slice(&info->elements[i]),
                              (uint64_t)info->elements[i + 1].integer);
        }
    }
    return space;
}

int import_limits_get_space(struct import_limits *limits, ikv_project *project,
                            struct project_space *space) {
    ikv_reply *reply = NULL;
    ikv_bytes argv[] = {ikv_text("PROJECT"), ikv_text("INFO")};
    int error = ikv_command(project, 2, argv, limits->timeout_ms, &reply);
    int code = EXIT_OK;
    if (error == IKV_OK) {
        *space = space_of(ikv_reply_value(reply));
    } else if (cli_reason(reply) == REASON_NO_PROJECT) {
        *space = (struct project_space){0};
    } else {
        code = cli_fail_reply(limits->cli, error, reply, "cannot read the project's usage");
    }
    ikv_reply_free(reply);
    return code;
}

static int read_policies(struct import_limits *limits, ikv_project *project,
                         struct project_space *space) {
    ikv_reply *reply = NULL;
    ikv_bytes argv[] = {ikv_text("PROJECT"), ikv_text("LIMITS")};
    int error = ikv_command(project, 2, argv, 0, &reply);
    const ikv_value *list =
        error == IKV_OK ? cli_field(ikv_reply_value(reply), "maxmemory_policy") : NULL;
    if (list != NULL) {
        project_space_set_policies(space, cli_slice(list));
    }
    int code = error == IKV_OK ? EXIT_OK : fail_request(limits, error, reply);
    ikv_reply_free(reply);
    return code;
}

int import_limits_get_usage(struct import_limits *limits, ikv_project *project, bool may_create,
                            struct import_usage *usage) {
    *usage = (struct import_usage){.space.quota_bytes = UINT64_MAX};
    if (limits->is_unavailable) {
        return EXIT_OK;
    }
    ikv_reply *reply = NULL;
    ikv_bytes argv[] = {ikv_text("PROJECT"), ikv_text("INFO")};
    int error = ikv_command(project, 2, argv, 0, &reply);
    int code = EXIT_OK;
    if (error == IKV_OK) {
        usage->space = space_of(ikv_reply_value(reply));
        if (limits->is_optional && usage->space.evicting_databases != 0) {
            code = read_policies(limits, project, &usage->space);
        }
    } else if (cli_reason(reply) == REASON_NO_PROJECT && limits->is_optional) {
        if (limits->default_quota == 0) {
            limits->default_quota = request_default_quota(limits->cli);
        }
        usage->is_missing = true;
        usage->space.quota_bytes = limits->default_quota;
    } else if (cli_reason(reply) == REASON_NO_PROJECT && may_create) {
        code = create_project(limits, project, usage);
    } else {
        code = fail_request(limits, error, reply);
    }
    ikv_reply_free(reply);
    return code;
}

int import_limits_get_staging(struct import_limits *limits, enum overdraft overdraft,
                              enum staging *staging) {
    ikv_reply *reply = NULL;
    bool overdraws = overdraft != OVERDRAFT_NEVER;
    ikv_bytes argv[] = {ikv_text("STAGE"), ikv_text(overdraws ? "OVERDRAW" : "ABORT"),
                        ikv_text(STAGE_PROBE_ID)};
    int error = ikv_command(limits->cli->project, 3, argv, 0, &reply);
    enum reason_code reason = cli_reason(reply);
    bool is_old = reason == REASON_UNKNOWN_COMMAND || reason == REASON_LEVEL_REQUIRED;
    int code = EXIT_OK;
    *staging = STAGING_UNAVAILABLE;
    if (error == IKV_OK || reason == REASON_NO_PROJECT) {
        *staging = overdraws ? STAGING_OVERDRAWS : STAGING_WITHIN_QUOTA;
    } else if (overdraft == OVERDRAFT_IF_PERMITTED && cli_exit_code(error) == EXIT_REFUSED) {
        code = import_limits_get_staging(limits, OVERDRAFT_NEVER, staging);
    } else if (overdraft == OVERDRAFT_REQUIRED) {
        code = cli_fail_reply(limits->cli, error, reply, "--ignore-quota");
    } else if (!is_old) {
        code = fail_request(limits, error, reply);
    }
    ikv_reply_free(reply);
    return code;
}
