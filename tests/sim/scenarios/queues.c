/* The search for due jobs. */
#include <stdio.h>
#include <string.h>

#include "tests/sim/scenario.h"

/* Follows the cursor to its end. Returns whether any page lists the key. */
static bool is_due(const char *key, unsigned *n_pages) {
    char cursor[100] = "0";
    bool is_listed = false;
    *n_pages = 0;
    do {
        const char *page = call_node(1, "PROJECT LIST DUE CURSOR %s", cursor);
        EXPECT(sscanf(page, "[%99[^,]", cursor) == 1);
        is_listed = is_listed || strstr(page, key) != NULL;
        ++*n_pages;
    } while (strcmp(cursor, "0") != 0);
    return is_listed;
}

SCENARIO(the_earliest_job_of_many_queues_is_found) {
    enum { QUEUES = 2100, EARLIEST = 1500 };
    unsigned n_pages;
    bootstrap_cluster((struct cluster_options){0});
    settle_levels();
    struct conn *conn = conn_open(1);
    for (unsigned i = 0; i < QUEUES; i++) {
        conn_send(conn, "QADD kv:queue:%04u x DELAY %u", i, i == EARLIEST ? 20000 : 3600000);
        while (i % 20 == 19 && conn_unread_replies(conn) < 20) {
            run_for_ms(1);
        }
        while (i % 20 == 19 && conn_unread_replies(conn) > 0) {
            (void)conn_next_reply(conn);
        }
    }
    EXPECT(!is_due("kv:queue:", &n_pages) && n_pages >= 3);
    EXPECT(!is_due("kv:queue:", &n_pages) && n_pages == 1);
    run_for_ms(20000);
    EXPECT(is_due("kv:queue:1500", &n_pages));
    EXPECT(is_due("kv:queue:1500", &n_pages));
    EXPECT_ANSWER("ERR invalid cursor", 1, "PROJECT LIST DUE CURSOR 1.zz");
}
