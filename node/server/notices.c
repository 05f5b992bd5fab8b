/* What operators are told without asking: lines of the log, each only now and then, and figures for
 * the thread that serves HTTP. */
#include "base/mem.h"
#include "node/commands/commands.h"
#include "node/machine/project_name.h"
#include "node/process/logging.h"
#include "node/server/parts.h"
#include "node/server/places.h"

/* Between two ... */
enum {
    WALK_MS = 10000,  /* walks through the projects of a shard, for metrics */
    SLOW_MS = 1000,   /* lines about slow operations */
    LOGIN_MS = 1000,  /* about refused logins */
    FOREIGN_MS = 1000 /* about clients of other protocols */
};

void server_notices_init(struct server *server) {
    unsigned count;
    const struct verb *verbs = verb_table(&count);
    requests_init(&server->status.requests, verbs, count);
}

void server_notices_free(struct server *server) {
    for (unsigned i = 0; i < server->n_shards; i++) {
        mem_free(server->notices.tops[i]);
    }
}

void server_note_leader(struct server *server, unsigned shard) {
    struct server_notices *notices = &server->notices;
    uint64_t leader = server_leader_of(server, shard);
    if (leader != 0 && leader != notices->leaders[shard]) {
        server->status.shards[shard].leader_changes += notices->leaders[shard] != 0 ? 1 : 0;
        notices->leaders[shard] = leader;
    }
}

/* --- slow operations -------------------------------------------------------------------------- */

/* When everything is slow a line a second tells it as well as thousands. */
void server_on_slow(void *data, const struct session_slow *slow) {
    struct server *server = data;
    struct server_notices *notices = &server->notices;
    uint64_t now_ms = server_now(server);
    if (notices->slow_said_ms != 0 && now_ms < notices->slow_said_ms + SLOW_MS) {
        notices->slow_unsaid++;
        return;
    }
    say_warn("slow operation",
             "command=%s project=%.*s shard=%u duration_ms=%llu failed=%s others_unsaid=%llu",
             slow->command, (int)slow->project.size, (const char *)slow->project.data, slow->shard,
             (unsigned long long)(slow->duration_us / 1000), slow->failed ? "yes" : "no",
             (unsigned long long)notices->slow_unsaid);
    notices->slow_said_ms = now_ms;
    notices->slow_unsaid = 0;
}

/* --- refused logins --------------------------------------------------------------------------- */

void server_on_login_refused(void *data, const struct session_login *login) {
    struct server *server = data;
    struct server_notices *notices = &server->notices;
    uint64_t now_ms = server_now(server);
    if (notices->login_said_ms != 0 && now_ms < notices->login_said_ms + LOGIN_MS) {
        notices->login_unsaid++;
        return;
    }
    static const char *const roles[] = {
        [LOGIN_PROJECT] = "project", [LOGIN_SERVICE] = "service", [LOGIN_ADMIN] = "admin"};
    enum login_kind kind = login_kind_of(login->user);
    bool hidden = login->user.size == 0;
    say_warn("login refused", "peer=%s as=%s project=%s reason=%s wait_ms=%llu others_unsaid=%llu",
             login->peer, roles[kind],
             kind != LOGIN_PROJECT ? "-"
             : hidden              ? "not told, it may be a secret"
                                   : project_label(login->user).text,
             login->wait_ms > 0 ? "too many failures" : "wrong", (unsigned long long)login->wait_ms,
             (unsigned long long)notices->login_unsaid);
    notices->login_said_ms = now_ms;
    notices->login_unsaid = 0;
}

/* --- other protocols -------------------------------------------------------------------------- */

void server_on_foreign(void *data, const char *peer) {
    struct server *server = data;
    uint64_t now_ms = server_now(server);
    if (server->notices.foreign_said_ms == 0 ||
        now_ms >= server->notices.foreign_said_ms + FOREIGN_MS) {
        server->notices.foreign_said_ms = now_ms;
        say_warn("connection closed that spoke another protocol", "peer=%s what=%s total=%llu",
                 peer, "a web page in a browser, or a client for HTTP",
                 (unsigned long long)server->sessions.stats.foreign);
    }
}

/* --- bounds ----------------------------------------------------------------------------------- */

void server_on_bound(void *data, enum bound bound, const char *peer, struct slice project,
                     const char *text) {
    const struct server *server = data;
    say_warn("limit reached", "limit=%s total=%llu peer=%s project=%.*s what=%s", bound_name(bound),
             (unsigned long long)server->sessions.bounds.reached[bound], peer, (int)project.size,
             project.size > 0 ? (const char *)project.data : "", text);
}

/* --- projects --------------------------------------------------------------------------------- */

static void forget_projects(struct server_notices *notices, unsigned shard) {
    mem_free(notices->tops[shard]);
    notices->tops[shard] = NULL;
    notices->walked_ms[shard] = 0;
}

static void walk_step(struct server *server, struct machine_top *top);

static void walked(struct job *job) {
    struct server *server = job->data;
    struct server_notices *notices = &server->notices;
    struct machine_top *top = job->top;
    unsigned shard = job->shard;
    job->top = NULL;
    job_free(job);
    notices->walking[shard] = false;
    if (server->closing || group_role(server->groups[shard]) != GROUP_LEADER) {
        mem_free(top);
        return;
    }
    if (!top->done) {
        walk_step(server, top);
        return;
    }
    mem_free(notices->tops[shard]);
    notices->tops[shard] = top;
}

static void walk_step(struct server *server, struct machine_top *top) {
    struct job *job = job_new(JOB_TOP, top->shard, walked, server);
    job->top = top;
    server->notices.walking[top->shard] = true;
    workers_submit(server->workers, job);
}

/* Only the leader tells of a shard's projects: three nodes would tell the same. */
static void update_walks(struct server *server, uint64_t now_ms) {
    struct server_notices *notices = &server->notices;
    for (unsigned i = 0; i < server->n_shards; i++) {
        if (group_role(server->groups[i]) != GROUP_LEADER) {
            forget_projects(notices, i);
            continue;
        }
        bool due = notices->walked_ms[i] == 0 || now_ms >= notices->walked_ms[i] + WALK_MS;
        if (due && !notices->walking[i] && shard_is_ready(&server->shards[i])) {
            struct machine_top *top = mem_zalloc(1, sizeof *top);
            top->shard = i;
            top->most = server->config->metrics_projects;
            notices->walked_ms[i] = now_ms;
            walk_step(server, top);
        }
    }
}

static void gather_projects(struct server *server) {
    struct machine_top *all = &server->status.top;
    all->most = server->config->metrics_projects;
    all->n = 0;
    for (unsigned i = 0; i < server->n_shards; i++) {
        const struct machine_top *top = server->notices.tops[i];
        struct status_shard *shard = &server->status.shards[i];
        shard->has_projects = top != NULL;
        if (top == NULL) {
            continue;
        }
        shard->projects = top->projects;
        shard->projects_near_quota = top->near_quota;
        for (unsigned k = 0; k < top->n; k++) {
            machine_top_add(all, &top->entries[k]);
        }
    }
}

void server_publish(struct server *server, uint64_t now_ms) {
    if (server->started) {
        update_walks(server, now_ms);
    }
    gather_projects(server);
    http_publish(server->http, server_status(server));
}
