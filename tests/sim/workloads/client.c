#include "tests/sim/workloads/client.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/rot.h"
#include "tests/sim/workloads/client_internal.h"

enum { CONNECT_TIMEOUT_S = 3 };

static struct client_options options;
static struct client clients[CLIENTS_MAX];
static unsigned n_clients;
static bool stopped;
struct client_counts client_counts;

const struct client_options *clients_options(void) {
    return &options;
}

static void client_schedule(struct client *client, uint64_t after_ns);
static void client_drop(struct client *client);

void clients_leave_generation(const struct generation *generation) {
    for (unsigned i = 0; i < n_clients; i++) {
        if (clients[i].bound == generation) {
            clients[i].bound = NULL;
        }
    }
}

/* ---- sending ---- */

struct pending *client_send_command_with(struct client *client, enum pending_kind kind,
                                         struct slice value, const char *text) {
    ASSERT(client->n_pending < PENDING_MAX);
    line_add_command(&client->out, value, text);
    struct pending *pending = &client->pending[client->n_pending++];
    *pending = (struct pending){.kind = kind};
    return pending;
}

struct pending *client_send_command(struct client *client, enum pending_kind kind,
                                    const char *format, ...) {
    char text[OP_TEXT_SIZE + SHORT_TEXT_SIZE + 50];
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    ASSERT(size > 0 && (size_t)size < sizeof text);
    return client_send_command_with(client, kind, (struct slice){0}, text);
}

struct deadline {
    struct client *client;
    uint64_t epoch;
    uint64_t n_done;
};

static void on_deadline(void *data) {
    struct deadline deadline = *(struct deadline *)data;
    struct client *client = deadline.client;
    sim_free(data);
    if (client->epoch != deadline.epoch) {
        return;
    }
    if (!line_is_up(client->line) || (client->n_pending > 0 && client->n_done == deadline.n_done)) {
        cover("client timed out");
        client_drop(client);
    }
}

static void start_timeout(struct client *client, uint64_t ns) {
    struct deadline *deadline = sim_alloc(sizeof *deadline);
    *deadline = (struct deadline){client, client->epoch, client->n_done};
    kernel_at(kernel_now() + ns, NULL, on_deadline, deadline);
}

void client_log_in(struct client *client, const char *project) {
    if (!cluster_options()->auth) {
        client_send_command(client, PENDING_META, "AUTH %s x", project);
        return;
    }
    client_send_command(client, PENDING_META, "AUTH service " CLUSTER_SERVICE_SECRET);
    client_send_command(client, PENDING_META, "PROJECT USE %s", project);
}

void client_make_project(struct client *client, struct generation *generation) {
    const char *name = generation != NULL ? generation->name : OWNERS_PROJECT;
    client_log_in(client, name);
    client_send_command(client, PENDING_PROJECT, "PROJECT CREATE %s", name)->generation =
        generation;
    if (generation != NULL) {
        generation->users++;
    }
}

/* ---- replies ---- */

void client_fail(const struct client *client, const char *what, const struct reply_value *reply) {
    sim_fail("REPLY client %u: %s: %.*s", client->number, what,
             (int)(reply->text.size < 100 ? reply->text.size : 100), reply->text.data);
}

bool reply_is_refusal(const struct reply_value *reply) {
    static const char *const prefixes[] = {"NOLEADER", "BUSY ", "NOSPACE",
                                           "QUOTA",    "STALE", "TOOBIG"};
    for (unsigned i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        if (reply_has_error(reply, prefixes[i])) {
            cover_add("refused operations", 1);
            return true;
        }
    }
    return reply_needs_feature_level(reply) ||
           (reply->kind == LINE_ERROR && rot_explains_error(reply->text));
}

/* The reply has the form "MOVED slot 10.0.0.N:port", where node N is the leader. */
bool client_is_redirected(struct client *client, const struct reply_value *reply) {
    char text[80];
    unsigned node = 0;
    if (!reply_has_error(reply, "MOVED ")) {
        return false;
    }
    snprintf(text, sizeof text, "%.*s", (int)reply->text.size, reply->text.data);
    if (!client->follows_redirects || sscanf(text, "MOVED %*u 10.0.0.%u:", &node) != 1 ||
        node == 0 || node > cluster_options()->n_nodes) {
        sim_fail("REPLY client %u: %s", client->number, text);
    }
    cover("redirected operations");
    client->redirect_node = node;
    client->leaving = true;
    return true;
}

static void project_answered(struct client *client, const struct pending *pending,
                             const struct reply_value *reply) {
    bool exists = reply->kind == LINE_TEXT || reply_has_error(reply, "ERR project");
    if (!exists && !reply_is_refusal(reply) && !reply_has_error(reply, "UNCERTAIN") &&
        !client_is_redirected(client, reply)) {
        client_fail(client, "PROJECT CREATE", reply);
    }
    if (pending->generation == NULL) {
        if (exists) {
            owner_project_exists();
        }
        return;
    }
    pending->generation->exists = pending->generation->exists || exists;
    generation_release(pending->generation);
}

static void on_reply(void *data, const struct reply_value *reply) {
    struct client *client = data;
    if (client->n_pending == 0) {
        sim_fail("REPLY client %u: a reply that it did not ask for", client->number);
    }
    struct pending pending = client->pending[0];
    client->n_pending--;
    memmove(client->pending, client->pending + 1, client->n_pending * sizeof client->pending[0]);
    client->n_done++;
    if (pending.kind == PENDING_SESSION) {
        if (reply->kind == LINE_BULK) {
            snprintf(client->session, sizeof client->session, "%.*s", (int)reply->text.size,
                     reply->text.data);
            cover("sessions opened");
        }
        return;
    }
    if (pending.kind == PENDING_META) {
        if (reply->kind == LINE_ERROR) {
            client_fail(client, "to begin with", reply);
        }
        return;
    }
    if (pending.kind == PENDING_PROJECT) {
        project_answered(client, &pending, reply);
        return;
    }
    client_counts.operations++;
    client->n_recent_ops += reply->kind != LINE_ERROR ? 1 : 0;
    if (pending.kind == PENDING_MODEL) {
        model_answered(client, &pending, reply);
    } else {
        owner_answered(client, &pending, reply);
    }
}

/* ---- connections ---- */

static void client_connect(struct client *client) {
    unsigned node = cluster_some_member();
    node = client->redirect_node > 0 ? client->redirect_node : node;
    client->redirect_node = 0;
    client->epoch++;
    line_open(client->line, node);
    start_timeout(client, CONNECT_TIMEOUT_S * SIM_S);
}

/* Closes the connection. The outcome of operations in flight becomes unknown. */
static void client_drop(struct client *client) {
    line_close(client->line);
    client->epoch++;
    client->bound = NULL;
    client->out.size = 0;
    client->level = LEVEL_LINEARIZABLE;
    client->session_since = 0;
    client->leaving = false;
    for (unsigned i = 0; i < client->n_pending; i++) {
        struct pending *pending = &client->pending[i];
        if (pending->kind == PENDING_MODEL && pending->number > 0 && !stopped) {
            client->retry = *pending;
            client->has_retry = true;
        } else if (pending->kind == PENDING_MODEL) {
            model_lost(pending);
        } else if (pending->kind == PENDING_PROJECT && pending->generation != NULL) {
            generation_release(pending->generation);
        }
    }
    client->n_pending = 0;
    client_schedule(client, kernel_delay(50 * SIM_MS));
}

static void on_up(void *data) {
    struct client *client = data;
    if (client->is_owner) {
        client_log_in(client, OWNERS_PROJECT);
        if (client->token[0] != '\0' && kernel_random(2) == 0) {
            owner_set_level(client);
        }
        line_write(client->line, &client->out);
        start_timeout(client, options.reply_timeout_ns);
    }
    if (client->follows_redirects) {
        if (cluster_options()->auth) {
            client_send_command(client, PENDING_META, "AUTH service " CLUSTER_SERVICE_SECRET);
        }
        client_send_command(client, PENDING_META, "CLUSTER REDIRECT ON");
    }
    client_schedule(client, 0);
}

static void on_done(void *data) {
    struct client *client = data;
    if (!client->is_owner && client->n_pending == 0 && kernel_random(100) == 0) {
        client->leaving = true;
    }
    if (client->leaving && client->n_pending == 0) {
        client_drop(client);
        return;
    }
    if (client->n_pending < PENDING_MAX) {
        client_schedule(client, kernel_delay(options.think_ns));
    }
}

static void on_down(void *data) {
    client_drop(data);
}

static void client_continue(void *data) {
    struct client *client = data;
    client->is_step_scheduled = false;
    if (stopped) {
        return;
    }
    if (!line_is_open(client->line)) {
        client_connect(client);
        return;
    }
    if (!line_is_up(client->line)) {
        return;
    }
    if (client->is_owner) {
        owner_send(client);
    } else {
        model_send(client);
    }
    line_write(client->line, &client->out);
    start_timeout(client, options.reply_timeout_ns);
}

static void client_schedule(struct client *client, uint64_t after_ns) {
    if (!client->is_step_scheduled) {
        client->is_step_scheduled = true;
        kernel_at(kernel_now() + after_ns, NULL, client_continue, client);
    }
}

/* ---- all clients ---- */

void clients_start(const struct client_options *wanted) {
    options = *wanted;
    ASSERT(options.n_model_clients + options.n_key_owner_clients <= CLIENTS_MAX);
    model_start();
    static const struct connection_callbacks events = {
        .up = on_up, .reply = on_reply, .done = on_done, .down = on_down};
    n_clients = options.n_model_clients + options.n_key_owner_clients;
    for (unsigned i = 0; i < n_clients; i++) {
        struct client *client = &clients[i];
        client->number = i;
        client->line = line_new(&events, client);
        client->is_owner = i >= options.n_model_clients;
        client->project = model_project(i % options.n_projects);
        client->only_reads = !client->is_owner && kernel_random(3) == 0;
        client->uses_idempotent_writes =
            !client->is_owner && kernel_chance(options.idempotent_share);
        client->follows_redirects = !client->is_owner && kernel_random(5) == 0;
        owner_start(client);
        client_schedule(client, kernel_delay(100 * SIM_MS));
    }
}

void clients_stop(void) {
    stopped = true;
}

bool clients_are_idle(void) {
    for (unsigned i = 0; i < n_clients; i++) {
        if (clients[i].n_pending > 0) {
            return false;
        }
    }
    return true;
}

void clients_finish(void) {
    for (unsigned i = 0; i < n_clients; i++) {
        if (clients[i].has_retry) {
            clients[i].has_retry = false;
            model_lost(&clients[i].retry);
        }
        if (line_is_open(clients[i].line)) {
            client_drop(&clients[i]);
        }
    }
    model_finish();
}

void clients_set_reply_timeout(uint64_t ns) {
    options.reply_timeout_ns = ns;
}

uint64_t clients_min_progress(bool resets) {
    uint64_t least = UINT64_MAX;
    for (unsigned i = 0; i < n_clients; i++) {
        least = clients[i].n_recent_ops < least ? clients[i].n_recent_ops : least;
        clients[i].n_recent_ops = resets ? 0 : clients[i].n_recent_ops;
    }
    return least;
}

uint64_t clients_operations(void) {
    return client_counts.operations;
}

uint64_t clients_checked(void) {
    return client_counts.checked;
}

uint64_t clients_unchecked(void) {
    return client_counts.unchecked;
}
