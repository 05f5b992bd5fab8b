/* Sells one item from a stock, or reports that none is left.
 *
 *     atomic [SEEDS [PROJECT [BUYER]]]
 *
 * The stock and the receipt are updated together or not at all, even if other clients sell
 * concurrently or a node fails. */
#include <stdio.h>
#include <stdlib.h>

#include <invoke_kv.h>

static void fail(const char *what) {
    fprintf(stderr, "%s: %s\n", what, ikv_last_message());
    exit(1);
}

/* Returns the number of items in stock, and the key's version. A missing key counts as 3 items. */
static long long read_stock(ikv_project *project, uint64_t *version) {
    ikv_reply *reply;
    if (ikv_get_version(project, ikv_text("stock"), 0, version, &reply) != IKV_OK) {
        fail("stock");
    }
    long long left = *version > 0 ? atoll(ikv_reply_value(reply)->elements[0].data) : 3;
    ikv_reply_free(reply);
    return left;
}

/* Returns 0 if another client has changed the stock since it was read. */
static int sell(ikv_project *project, const char *buyer, long long left, uint64_t version) {
    char rest[24];
    char receipt[256];
    size_t unmet;
    snprintf(rest, sizeof rest, "%lld", left - 1);
    snprintf(receipt, sizeof receipt, "sold:%s", buyer);
    const ikv_part parts[] = {
        {.type = IKV_PART_CHECK, .key = ikv_text("stock"), .version = version},
        {.type = IKV_PART_SET, .key = ikv_text("stock"), .value = ikv_text(rest)},
        {.type = IKV_PART_SUM, .key = ikv_text(receipt), .number = 1},
        {.type = IKV_PART_EXPIRE, .key = ikv_text(receipt), .ttl_ms = 3600 * 1000},
    };
    if (ikv_atomic(project, parts, sizeof parts / sizeof parts[0], 0, &unmet, NULL) != IKV_OK) {
        fail("sell");
    }
    return unmet == 0;
}

int main(int argc, char **argv) {
    const char *seeds = argc > 1 ? argv[1] : "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";
    const char *buyer = argc > 3 ? argv[3] : "somebody";
    char message[256];
    ikv_client *client;
    ikv_project *project;
    if (ikv_open(seeds, NULL, &client, message, sizeof message) != IKV_OK) {
        fprintf(stderr, "%s\n", message);
        return 1;
    }
    if (ikv_project_open(client, argc > 2 ? argv[2] : NULL, NULL, IKV_LINEARIZABLE, 0, &project) !=
        IKV_OK) {
        fail("project");
    }
    uint64_t version;
    long long left = read_stock(project, &version);
    while (left > 0 && !sell(project, buyer, left, version)) {
        left = read_stock(project, &version);
    }
    if (left > 0) {
        printf("sold to %s, %lld left\n", buyer, left - 1);
    } else {
        printf("none left\n");
    }
    ikv_project_close(project);
    ikv_close(client);
    return 0;
}
