#include "client/cli/keys/walk.h"

#include "base/limits.h"

enum { PAGE_KEYS = 1000 };

static int visit_page(struct cli *cli, struct walk *walk, const ikv_value *keys,
                      int (*each)(void *data, struct slice key), void *data) {
    struct slice before = slice_make(NULL, 0);
    for (size_t i = 0; i < keys->size; i++) {
        struct slice key = cli_slice(&keys->elements[i]);
        if (i > 0 && slice_compare(before, key) >= 0) {
            /* Skipping would lose keys if they came in another order. */
            return cli_fail(cli, EXIT_UNREACHABLE,
                            "cannot list the keys: the server's SCAN returned keys out of order; "
                            "check that --server is an invoke-kv node");
        }
        before = key;
        if (walk->has_last && slice_compare(key, buffer_slice(&walk->last)) <= 0) {
            continue;
        }
        int code = each(data, key);
        if (code != EXIT_OK) {
            return code;
        }
        walk->has_last = true;
        buffer_assign(&walk->last, key);
    }
    return EXIT_OK;
}

int walk_next(struct cli *cli, struct walk *walk, int (*each)(void *data, struct slice key),
              void *data) {
    ikv_reply *reply = NULL;
    uint64_t next = 0;
    ikv_project *selected = NULL;
    int error =
        walk->database > 0 ? ikv_project_select(cli->project, walk->database, &selected) : IKV_OK;
    error = error != IKV_OK ? error
                            : ikv_list(selected != NULL ? selected : cli->project,
                                       ikv_bytes_of(walk->prefix.data, walk->prefix.size),
                                       walk->cursor, PAGE_KEYS, 0, &next, &reply);
    ikv_project_close(selected);
    if (error != IKV_OK) {
        int code = cli_fail_reply(cli, error, reply, NULL);
        ikv_reply_free(reply);
        return code;
    }
    int code = visit_page(cli, walk, ikv_reply_value(reply), each, data);
    ikv_reply_free(reply);
    walk->cursor = next;
    walk->is_done = next == 0;
    return code;
}

void walk_free(struct walk *walk) {
    buffer_free(&walk->last);
}

int walk_find_databases(struct cli *cli, unsigned *databases) {
    ikv_reply *reply = NULL;
    int code = cli_call_if_known(cli, "DATABASES", &reply);
    const ikv_value *numbers = code == EXIT_OK ? ikv_reply_value(reply) : NULL;
    *databases = 1;
    for (size_t i = 0; numbers != NULL && numbers->type == IKV_ARRAY && i < numbers->size; i++) {
        *databases |= 1U << (uint64_t)numbers->elements[i].integer % LIMIT_DATABASES;
    }
    ikv_reply_free(reply);
    return code;
}
