#include "tests/sim/workloads/client_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/cluster.h"

static bool project_exists;

static void fill_value(struct buffer *value, uint64_t sequence, uint32_t size) {
    buffer_printf(value, "w%" PRIu64 "-", sequence);
    uint8_t run[64];
    for (unsigned k = 0; value->size < size; k++) {
        size_t left = size - value->size;
        memset(run, (int)((sequence * 31 + k) & 0xff), sizeof run);
        buffer_append(value, run, left < sizeof run ? left : sizeof run);
    }
}

static uint64_t attempt_new(struct owned *owned, bool is_delete, uint32_t size) {
    if (owned->n == owned->capacity) {
        owned->capacity = owned->capacity == 0 ? 64 : 2 * owned->capacity;
        owned->attempts = sim_realloc(owned->attempts, owned->capacity * sizeof *owned->attempts);
    }
    owned->attempts[owned->n] = (struct attempt){.is_delete = is_delete, .size = size};
    return owned->n++;
}

static void owner_write(struct client *client) {
    unsigned key = (unsigned)kernel_random(OWNED_KEYS);
    bool is_delete = kernel_random(6) == 0;
    uint32_t size =
        kernel_random(3) == 0 ? (uint32_t)kernel_random(clients_options()->large_bytes) : 20;
    struct owned *owned = &client->owned[key];
    uint64_t sequence = attempt_new(owned, is_delete, size);
    struct pending *pending;
    if (is_delete) {
        pending = client_send_command(client, PENDING_WRITE, "DEL own-%u-%u", client->number, key);
    } else {
        struct buffer value = {0};
        char text[40];
        fill_value(&value, sequence, size);
        owned->attempts[sequence].size = (uint32_t)value.size;
        snprintf(text, sizeof text, "SET own-%u-%u", client->number, key);
        pending = client_send_command_with(client, PENDING_WRITE, buffer_slice(&value), text);
        buffer_free(&value);
    }
    pending->key = key;
    pending->sequence = sequence;
}

static void owner_read(struct client *client) {
    uint64_t now = kernel_now();
    unsigned key = (unsigned)kernel_random(OWNED_KEYS);
    struct pending *pending =
        client_send_command(client, PENDING_READ, "GET own-%u-%u", client->number, key);
    pending->key = key;
    switch (client->level) {
    case LEVEL_LINEARIZABLE:
        pending->must_see_before_ns = now;
        break;
    case LEVEL_SESSION:
        /* The client has kept its connection since then, or has passed a token from then. */
        pending->must_see_before_ns = client->session_since;
        break;
    case LEVEL_EVENTUAL:
        pending->must_see_before_ns = 0;
        break;
    case LEVEL_BOUNDED: {
        uint64_t stale_ns =
            (uint64_t)((double)(client->stale_ms * SIM_MS) * (1 + 3 * clients_options()->drift));
        stale_ns += clients_options()->stale_slack_ns;
        pending->must_see_before_ns = now > stale_ns ? now - stale_ns : 0;
        break;
    }
    }
}

void owner_set_level(struct client *client) {
    client->level = (enum level)kernel_random(4);
    client->stale_ms = 20 + kernel_random(2000);
    switch (client->level) {
    case LEVEL_LINEARIZABLE:
        client_send_command(client, PENDING_META, "CONSISTENCY LINEARIZABLE");
        break;
    case LEVEL_SESSION:
        if (client->token[0] == '\0') {
            client_send_command(client, PENDING_META, "CONSISTENCY SESSION");
            break;
        }
        client_send_command(client, PENDING_META, "CONSISTENCY SESSION %s", client->token);
        if (client->token_since > client->session_since) {
            client->session_since = client->token_since;
        }
        break;
    case LEVEL_EVENTUAL:
        client_send_command(client, PENDING_META, "CONSISTENCY EVENTUAL");
        break;
    case LEVEL_BOUNDED:
        client_send_command(client, PENDING_META, "CONSISTENCY EVENTUAL MAXSTALE %" PRIu64,
                            client->stale_ms);
        break;
    }
}

void owner_send(struct client *client) {
    if (client->n_pending > 0) {
        return;
    }
    if (!project_exists) {
        client_make_project(client, NULL);
        return;
    }
    uint64_t choice = kernel_random(20);
    if (choice == 0) {
        owner_set_level(client);
    } else if (choice == 1) {
        client_send_command(client, PENDING_TOKEN, "TOKEN");
        client->leaving = kernel_random(2) == 0;
    } else if (choice < 9) {
        owner_write(client);
    } else {
        owner_read(client);
    }
}

static bool value_is_intact(struct slice got, uint64_t sequence, uint32_t size) {
    struct buffer value = {0};
    fill_value(&value, sequence, size);
    bool intact = slice_equal(got, buffer_slice(&value));
    buffer_free(&value);
    return intact;
}

/* Whether a read that must reflect everything acknowledged before `must_see_before_ns` may see the
 * result of attempt `sequence`. */
static bool may_see(const struct owned *owned, uint64_t sequence, uint64_t must_see_before_ns) {
    uint64_t newest = 0;
    for (uint64_t i = 1; i < owned->n; i++) {
        const struct attempt *attempt = &owned->attempts[i];
        if (attempt->acknowledged != 0 && attempt->acknowledged <= must_see_before_ns) {
            newest = i;
        }
    }
    const struct attempt *seen = &owned->attempts[sequence];
    if (seen->refused) {
        return false;
    }
    /* An older write that was never acknowledged may have been applied after its successors. */
    return sequence >= newest || (sequence > 0 && seen->acknowledged == 0);
}

static const char *const level_names[] = {"linearizable", "session", "eventual", "bounded"};

static void check_owner_read(struct client *client, struct pending *pending,
                             const struct reply_value *reply) {
    struct owned *owned = &client->owned[pending->key];
    bool good = false;
    char what[80] = "nil";
    if (reply->kind == LINE_NIL) {
        for (uint64_t i = 0; i < owned->n && !good; i++) {
            bool is_nothing = i == 0 || owned->attempts[i].is_delete;
            good = is_nothing && may_see(owned, i, pending->must_see_before_ns);
        }
    } else if (reply->kind == LINE_BULK && reply->text.size > 0 && reply->text.data[0] == 'w') {
        char text[24];
        snprintf(text, sizeof text, "%.*s", (int)reply->text.size, reply->text.data);
        uint64_t sequence = strtoull(text + 1, NULL, 10);
        snprintf(what, sizeof what, "w%" PRIu64 " of %" PRIu64, sequence, owned->n);
        good = sequence > 0 && sequence < owned->n && !owned->attempts[sequence].is_delete &&
               value_is_intact(reply->text, sequence, owned->attempts[sequence].size) &&
               may_see(owned, sequence, pending->must_see_before_ns);
    }
    if (!good) {
        sim_fail("OWNER client %u: a %s read of own-%u-%u answered %s, which it must not "
                 "(reflects %.6f)",
                 client->number, level_names[client->level], client->number, pending->key, what,
                 (double)pending->must_see_before_ns / 1e9);
    }
    client_counts.checked++;
    cover(client->level == LEVEL_LINEARIZABLE ? "owner reads: linearizable"
          : client->level == LEVEL_SESSION    ? "owner reads: session"
          : client->level == LEVEL_EVENTUAL   ? "owner reads: eventual"
                                              : "owner reads: bounded");
}

void owner_answered(struct client *client, struct pending *pending,
                    const struct reply_value *reply) {
    struct owned *owned = &client->owned[pending->key];
    if (pending->kind == PENDING_READ && client->level != LEVEL_LINEARIZABLE &&
        reply_has_error(reply, "NOPROJECT")) {
        /* This replica does not have the project yet, which is equivalent to a missing key. */
        const struct reply_value nothing = {.kind = LINE_NIL};
        check_owner_read(client, pending, &nothing);
        return;
    }
    if (reply->kind == LINE_ERROR) {
        if (!reply_has_error(reply, "UNCERTAIN") && !reply_is_refusal(reply)) {
            client_fail(client, "unexpected error", reply);
        }
        if (pending->kind == PENDING_WRITE && !reply_has_error(reply, "UNCERTAIN")) {
            owned->attempts[pending->sequence].refused = true;
        }
        return;
    }
    if (pending->kind == PENDING_WRITE) {
        owned->attempts[pending->sequence].acknowledged = kernel_now();
        client->session_since = kernel_now();
    } else if (pending->kind == PENDING_READ) {
        check_owner_read(client, pending, reply);
        if (client->level == LEVEL_LINEARIZABLE) {
            client->session_since = pending->must_see_before_ns;
        }
    } else if (reply->kind == LINE_BULK && reply->text.size < sizeof client->token) {
        snprintf(client->token, sizeof client->token, "%.*s", (int)reply->text.size,
                 reply->text.data);
        client->token_since = client->session_since;
        cover("session tokens taken along");
    }
}

void owner_start(struct client *client) {
    project_exists = project_exists || !cluster_options()->auth;
    for (unsigned k = 0; k < OWNED_KEYS; k++) {
        (void)attempt_new(&client->owned[k], true, 0);
    }
}

void owner_project_exists(void) {
    project_exists = true;
}
