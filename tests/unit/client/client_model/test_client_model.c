/* Runs random calls against fake nodes that inject faults. After the faults have ended, every call
 * must succeed, and the client must release what it holds. See docs/testing.md. */
#include <fcntl.h>
#include <poll.h>

#include "client/src/lane.h"
#include "client/src/project.h"
#include "protocol/frame.h"
#include "tests/unit/client/client_model/model.h"
#include "tests/unit/test.h"

enum { PAUSE_S = 11 * 60, RECOVERY_MS = 20000, IDLE_MS = 3000, TOPOLOGY_MS = 2500 };
/* The client closes the idle lanes beyond 256 when it next sends. */
enum { BATCH = 60, IDLE_LANES_MAX = 256 + 3 * BATCH, LANE_EXEMPT_BYTES = 18 * 1024 };

struct model model;

/* --- resources -------------------------------------------------------------------------------- */

static atomic_long n_blocks;

#define COUNT_ALLOCATIONS(name, parameters, arguments, change)                                     \
    void *__real_##name parameters;                                                                \
    void *__wrap_##name parameters;                                                                \
    void *__wrap_##name parameters {                                                               \
        n_blocks += (change);                                                                      \
        return __real_##name arguments;                                                            \
    }

COUNT_ALLOCATIONS(malloc, (size_t size), (size), 1)
COUNT_ALLOCATIONS(calloc, (size_t n, size_t size), (n, size), 1)
COUNT_ALLOCATIONS(realloc, (void *block, size_t size), (block, size), block == NULL)
COUNT_ALLOCATIONS(strdup, (const char *text), (text), 1)

void __real_free(void *block);
void __wrap_free(void *block);

void __wrap_free(void *block) {
    n_blocks -= block != NULL;
    __real_free(block);
}

static unsigned count_descriptors(void) {
    unsigned n = 0;
    for (int fd = 0; fd < 128; fd++) {
        n += fcntl(fd, F_GETFD) >= 0;
    }
    return n;
}

/* An entry's start decides whether its request counts as sent, so it must lie within the output. */
static void check_starts(const struct pipeline *pipeline) {
    uint64_t end = pipeline->sent + pipeline->out.size - pipeline->out_offset;
    for (uint64_t i = pipeline->ring_tail; i > pipeline->ring_head; i--) {
        uint64_t start = pipeline->ring[(i - 1) % pipeline->ring_capacity].start;
        REQUIRE(start <= end, "output");
        end = start;
    }
}

static void recount_lanes(const struct lanes *lanes) {
    size_t charged = 0, beyond_exemption = 0, n_idle = 0;
    HASH_EACH(const struct lane, lane, &lanes->by_id, id_node) {
        const struct pipeline *pipeline = &lane->pipeline;
        size_t bytes = 0;
        check_starts(pipeline);
        for (uint64_t i = pipeline->ring_head; i < pipeline->ring_tail; i++) {
            bytes += pipeline->ring[i % pipeline->ring_capacity].body_size;
        }
        REQUIRE(bytes == pipeline->body_bytes && (bytes == 0) == (lane->charged == 0), "recount");
        charged += lane->charged;
        beyond_exemption += lane->charged > LANE_EXEMPT_BYTES ? lane->charged : 0;
        n_idle += lane->state == LANE_IDLE;
    }
    REQUIRE(charged == lanes->charged && n_idle == lanes->n_idle, "recount");
    REQUIRE(n_idle <= IDLE_LANES_MAX, "idle lanes");
    REQUIRE(beyond_exemption <= lanes->budget * 3 / 2, "budget");
}

static void recount(void) {
    const ikv_client *client = model.client;
    size_t bytes = 0, project_bytes = 0, project_requests = 0, n_watches = 0;
    REQUIRE(client->n_requests == model.n_pending, "recount");
    REQUIRE(model.n_pending <= client->options.max_requests * 5 / 4, "limit");
    REQUIRE(client->n_bytes <= client->options.max_bytes * 5 / 4, "limit");
    LIST_EACH(const struct connection, connection, &client->connections, link) {
        check_starts(&connection->pipeline);
        recount_lanes(&connection->lanes);
    }
    if (!list_empty(&client->inbox)) {
        return;
    }
    LIST_EACH(const struct request, request, &client->active_requests, active_link) {
        if (!request->is_internal) {
            bytes += request->body_size;
            project_bytes += request->project != NULL ? request->body_size : 0;
            project_requests += request->project != NULL;
        }
    }
    HASH_EACH(const struct identity, identity, &client->identities, node) {
        project_bytes -= identity->n_bytes;
        project_requests -= identity->n_requests;
        n_watches += identity->n_watches;
    }
    REQUIRE(bytes == client->n_bytes && project_bytes == 0 && project_requests == 0, "recount");
    REQUIRE(n_watches == client->n_watches, "recount");
}

/* --- rounds ----------------------------------------------------------------------------------- */

/* Dispatches only when an application would, so that a missing wake-up makes calls late. */
static void run_for(unsigned duration_ms) {
    ikv_client *client = model.client;
    for (uint64_t end_ms = clock_now_ms() + duration_ms; clock_now_ms() < end_ms;) {
        struct pollfd polled = {.fd = ikv_descriptor(client), .events = POLLIN};
        network_step(model.n_pending > 0 ? 4 : 25);
        bool is_due = client->alarm_ms != 0 && client->alarm_ms <= clock_now_ms();
        client->alarm_ms = is_due ? 0 : client->alarm_ms;
        if (is_due || poll(&polled, 1, 0) != 0) {
            REQUIRE(ikv_dispatch(client) == IKV_OK, "dispatch");
            recount();
        }
    }
}

static void run_until_complete(void) {
    for (uint64_t end_ms = clock_now_ms() + RECOVERY_MS; model.n_pending > 0; run_for(4)) {
        REQUIRE(clock_now_ms() < end_ms, "completion");
    }
}

static void reopen_handle_as(struct handle *handle, unsigned project, enum ikv_level level) {
    struct context *context = &handle->context;
    ikv_project *first;
    ikv_project_close(handle->project);
    *context = (struct context){.project = project, .level = level};
    context->max_stale_ms = context->level == IKV_EVENTUAL ? 100 * draw(3) : 0;
    context->database = draw(2) ? 0 : draw(16);
    if (model.login == LOGIN_TOKENS) {
        context->token = "aaaaabbbbbx"[draw(12)];
    }
    char name[16];
    snprintf(name, sizeof name, "p%u", project);
    const char token[] = {context->token, 0};
    assert_int_equal(ikv_project_open(model.client, name, token[0] != 0 ? token : NULL,
                                      context->level, context->max_stale_ms, &first),
                     IKV_OK);
    context->creates = context->token == 0 && draw(2);
    if (context->creates) {
        assert_int_equal(ikv_project_create_on_use(first), IKV_OK);
    }
    assert_int_equal(ikv_project_select(first, context->database, &handle->project), IKV_OK);
    ikv_project_close(first);
}

static void reopen_handle(struct handle *handle) {
    unsigned project = 1 + draw(PROJECTS);
    reopen_handle_as(handle, project, (enum ikv_level)draw(3));
}

static void open_client(void) {
    ikv_options *options = ikv_options_new();
    ikv_options_set_number(options, IKV_OPTION_THREAD, 0);
    ikv_options_set_number(options, IKV_OPTION_TIMEOUT_MS, DEFAULT_TIMEOUT_MS);
    ikv_options_set_number(options, IKV_OPTION_CONNECT_TIMEOUT_MS, 500);
    ikv_options_set_number(options, IKV_OPTION_PROBE_MS, 200);
    ikv_options_set_number(options, IKV_OPTION_STALL_MS, 2000);
    ikv_options_set_number(options, IKV_OPTION_EXACTLY_ONCE, model.uses_once);
    ikv_options_set_number(options, IKV_OPTION_TOPOLOGY_MS,
                           model.refreshes_often ? TOPOLOGY_MS : 30000);
    ikv_options_set_number(options, IKV_OPTION_MAX_REPLY, REPLY_BYTES_MAX);
    if (!model.has_default_limits) {
        ikv_options_set_number(options, IKV_OPTION_MAX_REQUESTS, draw(2) ? 64 : 1000);
    }
    if (!model.has_default_limits && draw(4) == 0) {
        ikv_options_set_number(options, IKV_OPTION_MAX_BYTES, 65536);
    }
    if (model.login == LOGIN_CREDENTIAL) {
        ikv_options_set_text(options, IKV_OPTION_USER, "service");
        ikv_options_set_text(options, IKV_OPTION_SECRET, "secret");
    }
    /* network.c replaces connect(), so nothing is sent to these ports. */
    const char *seeds = draw(2) ? "127.0.0.1:7101" : "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";
    assert_int_equal(ikv_open(seeds, options, &model.client, NULL, 0), IKV_OK);
    ikv_options_free(options);
    prng_seed(&model.client->prng, model.seed);
    for (unsigned i = 0; i < HANDLES; i++) {
        reopen_handle(&model.handles[i]);
    }
}

static void set_all_nodes(bool is_up) {
    for (unsigned i = 1; i <= NODES; i++) {
        model.nodes[i].state = is_up ? NODE_UP : NODE_DOWN;
    }
}

/* Stops all nodes while calls are in flight. After the restart, they refuse everything at first. */
static void run_outage(void) {
    static const char *const errors[] = {"-WRONGPASS revoked", "-NOPERM denied", "-BUSY later",
                                         "-LOADING later"};
    for (unsigned i = 0; i < 10; i++) {
        calls_start_one(false);
    }
    run_for(4);
    model.loses_replies = true;
    /* These calls join output that may be partly sent. */
    const struct handle *handle = &model.handles[draw(HANDLES)];
    for (unsigned left = model.has_short_writes ? 2 + draw(4) : 0; left > 0; left--) {
        calls_start_on(handle, false);
        run_for(4);
    }
    run_for(20);
    model.loses_replies = false;
    set_all_nodes(false);
    run_for(draw(4) ? 4 : 4000);
    set_all_nodes(true);
    model.outage_error = errors[draw(4)];
    run_for(draw(1000));
    model.outage_error = NULL;
}

static void disturb_cluster(void) {
    struct model_node *node = &model.nodes[1 + draw(NODES)];
    if (draw(15) == 0) {
        node->state = draw(2) ? NODE_DOWN : NODE_SILENT;
    } else if (draw(2)) {
        node->state = NODE_UP;
    }
    if (draw(model.leader == 0 ? 3 : 12) == 0) {
        model.leader = draw(NODES + 1);
    }
    cluster_change();
    if (draw(10) == 0) {
        model.is_missing[1 + draw(PROJECTS)] = draw(2);
    }
    if (draw(50) == 0) {
        run_outage();
    }
}

static void run_faults(void) {
    model.fault_period = 8U << draw(5);
    while (model.n_calls < 300) {
        run_for(draw(30) ? draw(40) : draw(2500));
        disturb_cluster();
        watches_step();
        if (draw(8) == 0) {
            reopen_handle(&model.handles[draw(HANDLES)]);
        }
        calls_start_one(true);
        ikv_cork(model.client);
        for (unsigned left = draw(draw(10) ? 5 : 40); left > 0; left--) {
            calls_start_one(false);
        }
        ikv_uncork(model.client);
    }
}

/* Only lanes keep a slow project from delaying the others. */
static void run_slow_project(void) {
    for (unsigned i = 1; i <= NODES; i++) {
        if (!model.nodes[i].has_lanes) {
            return;
        }
    }
    model.slow_project = 1 + draw(PROJECTS);
    for (unsigned i = 0; i < 30; i++) {
        calls_start_one(false);
    }
    run_for(SLOW_MS / 2);
    model.slow_project = 0;
    run_for(DEFAULT_TIMEOUT_MS);
}

static void run_recovery(void) {
    model.fault_period = 0;
    memset(model.is_missing, 0, sizeof model.is_missing);
    model.leader = 1 + draw(NODES - 1);
    for (unsigned i = 1; i <= NODES; i++) {
        model.nodes[i].state = i == NODES && draw(3) == 0 ? NODE_DOWN : NODE_UP;
    }
    run_for(RECOVERY_MS);
    REQUIRE(model.n_pending == 0, "recovery");
    watches_require_current();
    watches_close(false);
    model.is_calm = true;
    for (unsigned i = 0; i < 50; i++) {
        calls_start_one(true);
    }
    run_for(DEFAULT_TIMEOUT_MS);
    run_slow_project();
    run_for(IDLE_MS);
    for (unsigned i = 0; i < model.client->n_nodes; i++) {
        REQUIRE(!model.client->nodes[i]->probing, "idle");
    }
    REQUIRE(model.client->n_topology_queries == 0 && list_empty(&model.client->active_requests),
            "idle");
    /* A split may have left shard 0 without calls, whose redirects would reveal its leader. */
    bool may_be_outdated = model.n_splits > 0 && !model.refreshes_often;
    REQUIRE(model.client->topology.leaders[0] == model.leader || may_be_outdated ||
                !model.client->topology.known,
            "idle");
    REQUIRE(model.n_pending == 0 && model.client->n_watches == 0, "idle");
    /* Each node keeps its lane for node commands. */
    REQUIRE(network_count_lanes() <= NODES, "idle");
    REQUIRE(network_count_connections() <= NODES * 4 + 2, "idle");
}

static void run_first_use(void) {
    unsigned project = 1 + draw(PROJECTS);
    model.is_missing[project] = model.login != LOGIN_TOKENS;
    for (unsigned i = 0; i < HANDLES; i++) {
        if (model.handles[i].context.creates) {
            calls_start_on(&model.handles[i], false);
        }
    }
    run_until_complete();
    model.is_missing[project] = false;
}

/* The sessions expire during a long pause. Every call must then succeed, including a write that
 * cannot be repeated. An idempotent write must also succeed if reads have used the connection
 * since. */
static void run_dropped_connections(void) {
    const struct handle *handle = &model.handles[draw(HANDLES)];
    bool has_once = model.uses_once && model.lacks != LACKS_ONCE && model.lacks != LACKS_TOPOLOGY;
    network_pause(PAUSE_S, draw(2));
    if (has_once && draw(2)) {
        calls_start_read(handle);
        run_until_complete();
        network_drop_silently();
        calls_start_write(handle, RECOVERY_MS);
    } else {
        network_drop_silently();
        for (unsigned left = 1 + draw(10); left > 0; left--) {
            calls_start_one(true);
        }
    }
    run_until_complete();
}

/* Once the client has had time to refresh its topology, it must route every call directly. */
static void run_settled(void) {
    /* Only a call starts a refresh. The first one disconnects a departed node, and the second one
     * frees it. */
    for (unsigned i = 0; i < 2; i++) {
        cluster_require_known();
        run_for(IDLE_MS);
    }
    for (unsigned i = 0; i < model.client->n_nodes; i++) {
        REQUIRE(model.client->nodes[i]->is_member || model.client->nodes[i]->is_seed,
                "departed node");
    }
    model.is_settled = true;
    for (unsigned i = 0; i < BATCH; i++) {
        calls_start_one(false);
    }
    run_until_complete();
}

/* Visits more projects than a connection has room for tokens or idle lanes. Projects that share a
 * slot also share a session position, so only one of them is used. */
static void run_many_projects(enum ikv_level level) {
    bool is_slot_used[SLOT_COUNT] = {false};
    for (unsigned project = 1; project <= PROJECTS_MAX; project++) {
        unsigned slot = cluster_slot_of(project);
        if (is_slot_used[slot]) {
            continue;
        }
        is_slot_used[slot] = true;
        reopen_handle_as(&model.handles[0], project, level);
        calls_start_on(&model.handles[0], false);
        if (draw(4) == 0) {
            calls_start_one(false);
        }
        if (model.n_pending >= BATCH) {
            run_until_complete();
            model.has_large_values = draw(30) == 0;
        }
    }
    run_until_complete();
}

/* One write stays incomplete while more writes follow than a ONCE session has room for. */
static void run_full_window(void) {
    enum { LONG_MS = 100000 };
    struct model_call *held = calls_start_write(&model.handles[0], LONG_MS);
    held->is_held = true;
    for (unsigned i = 1; i <= SERVER_ONCE_WINDOW + 100; i++) {
        calls_start_write(&model.handles[0], LONG_MS);
        if (i % 100 == 0) {
            run_for(40);
        }
    }
    run_for(SLOW_MS);
    held->is_held = false;
    run_until_complete();
}

static void close_client(void) {
    assert_int_equal(ikv_close(model.client), IKV_OK);
    REQUIRE(model.n_pending == 0, "close");
    watches_close(true);
    for (unsigned i = 0; i < HANDLES; i++) {
        ikv_project_close(model.handles[i].project);
    }
    model.fault_period = 0;
    network_step(RECOVERY_MS);
    REQUIRE(network_count_connections() == 0, "close");
    for (unsigned i = 1; i <= model.n_calls; i++) {
        buffer_free(&model.calls[i].request);
        buffer_free(&model.calls[i].reply);
    }
}

static void draw_model(uint64_t seed) {
    static struct model_call calls[CALLS_MAX];
    memset(&model, 0, sizeof model);
    model.calls = calls;
    model.seed = seed;
    prng_seed(&model.prng, seed);
    model.login = draw(2) ? LOGIN_TOKENS : draw(2) ? LOGIN_CREDENTIAL : LOGIN_NONE;
    model.uses_once = draw(8) != 0;
    model.leader = 1 + draw(NODES);
    for (unsigned i = 1; i <= NODES; i++) {
        model.nodes[i].has_lanes = draw(2);
    }
    model.lacks = draw(4)   ? LACKS_NOTHING
                  : draw(2) ? LACKS_PROJECT_USE
                  : draw(2) ? LACKS_ONCE
                            : LACKS_TOPOLOGY;
    model.sends_garbage = draw(3) == 0;
    model.has_short_writes = draw(3) == 0;
    model.refreshes_often = draw(2);
    model.n_members = NODES;
    model.n_stable_nodes = model.lacks == LACKS_TOPOLOGY ? 1 : NODES - draw(2);
}

static void draw_large_model(uint64_t seed, bool has_lanes) {
    draw_model(seed);
    model.lacks = LACKS_NOTHING;
    model.has_default_limits = model.uses_once = model.refreshes_often = true;
    for (unsigned i = 1; i <= NODES; i++) {
        model.nodes[i].has_lanes = has_lanes;
    }
}

static void run_round(void (*scenario)(void)) {
    long blocks_before = n_blocks;
    unsigned descriptors_before = count_descriptors();
    network_start();
    watches_start();
    open_client();
    scenario();
    close_client();
    nodes_stop();
    REQUIRE(n_blocks == blocks_before, "memory");
    REQUIRE(count_descriptors() == descriptors_before, "descriptors");
}

static void run_random_calls(void) {
    run_faults();
    if (draw(3) == 0) {
        return;
    }
    run_recovery();
    if (model.refreshes_often && model.lacks != LACKS_TOPOLOGY) {
        run_settled();
    }
    model.is_settled = false;
    run_first_use();
    run_dropped_connections();
}

TEST(random_calls_keep_their_promises) {
    uint64_t seed = tests_seed();
    for (unsigned i = 0; i < tests_rounds(300, 1000); i++) {
        draw_model(seed + i);
        run_round(run_random_calls);
    }
}

static void run_crowd(void) {
    static const enum ikv_level levels[] = {IKV_SESSION,  IKV_SESSION,  IKV_SESSION,
                                            IKV_SESSION,  IKV_EVENTUAL, IKV_EVENTUAL,
                                            IKV_EVENTUAL, IKV_EVENTUAL, IKV_LINEARIZABLE};
    run_faults();
    run_recovery();
    run_settled();
    for (unsigned i = 0; i < sizeof levels / sizeof levels[0]; i++) {
        run_many_projects(levels[i]);
    }
}

TEST(many_projects_share_the_connections) {
    uint64_t first = tests_seed();
    for (uint64_t seed = first; seed < first + tests_rounds(4, 12); seed++) {
        draw_large_model(seed, seed % 4 == 0);
        model.login = seed % 4 == 1 ? LOGIN_CREDENTIAL : LOGIN_TOKENS;
        model.wants_large_part = true;
        run_round(run_crowd);
    }
}

TEST(writes_wait_for_room_in_the_once_window) {
    draw_large_model(tests_seed(), true);
    model.login = LOGIN_NONE;
    model.is_calm = model.is_settled = true;
    run_round(run_full_window);
}

/* Opens a handle with valid credentials, whatever reopen_handle_as() draws. */
static const struct handle *open_valid_handle(unsigned project) {
    struct handle *handle = &model.handles[0];
    do {
        reopen_handle_as(handle, project, IKV_LINEARIZABLE);
    } while (model.login == LOGIN_TOKENS && handle->context.token != 'a');
    return handle;
}

static void on_limits(void *data, ikv_reply *reply) {
    REQUIRE(ikv_reply_error(reply) == IKV_OK, "node command");
    *(uint64_t *)data = clock_now_ms();
    model.n_pending--;
}

static void ask_for_limits(const char *project, uint64_t *answered_ms) {
    const ikv_bytes argv[] = {ikv_text("PROJECT"), ikv_text("LIMITS"), ikv_text(project)};
    model.n_pending++;
    REQUIRE(ikv_node_command_async(model.client, NULL, 3, argv, 0, on_limits, answered_ms) ==
                IKV_OK,
            project);
}

/* A new client's first topology query, or its first ONCE OPEN, is sent in the slow project's name.
 */
static void run_slow_first_project(void) {
    uint64_t slow_ms = 0, other_ms = 0;
    *(model.login == LOGIN_TOKENS && draw(2) ? &model.slow_login : &model.slow_project) = 1;
    calls_start_write(open_valid_handle(1), RECOVERY_MS);
    run_for(40);
    for (unsigned project = 2; project < 10; project++) {
        calls_start_write(open_valid_handle(project), SLOW_MS / 2);
    }
    run_until_complete();
    if (model.login != LOGIN_TOKENS) {
        ask_for_limits("p1", &slow_ms);
        ask_for_limits("p2", &other_ms);
        run_until_complete();
        REQUIRE(other_ms < slow_ms, "node command");
    }
}

TEST(a_slow_project_does_not_delay_shared_requests) {
    uint64_t first = tests_seed();
    for (uint64_t seed = first; seed < first + tests_rounds(20, 100); seed++) {
        draw_large_model(seed, true);
        model.is_calm = true;
        run_round(run_slow_first_project);
    }
}

/* The client last saw a shard without a leader, and then the nodes rejected its only token. */
static void run_rejection_without_leader(void) {
    const struct handle *handle = open_valid_handle(1);
    model.leader = 0;
    calls_start_write(handle, IDLE_MS);
    run_until_complete();
    model.outage_error = "-WRONGPASS revoked";
    run_for(IDLE_MS);
    model.outage_error = NULL;
    model.leader = 1;
    run_for(IDLE_MS);
    model.is_calm = true;
    calls_start_write(handle, RECOVERY_MS / 2);
    run_until_complete();
}

TEST(an_outdated_topology_does_not_hold_writes_forever) {
    uint64_t first = tests_seed();
    for (uint64_t seed = first; seed < first + 8; seed++) {
        draw_large_model(seed, seed % 2 == 0);
        model.login = LOGIN_TOKENS;
        run_round(run_rejection_without_leader);
    }
}

/* Returns how many bytes of later uploads may overtake an upload. The client starts others only
 * while the upload waits for credit, and then only fills the buffers, behind which the upload
 * continues. A node withholds less than a quarter of the window, so each wait lets the rest
 * through. The budget also limits the uploads that are in progress, and since those take equal
 * turns, each of them is replaced at most once. */
static size_t max_overtaking_bytes(size_t size) {
    enum {
        WINDOW = FRAME_WINDOW_MIN,
        BYTES_PER_WAIT = WINDOW / 4 * 3,
        HEADERS_BYTES = 1024,
        /* Linux doubles the largest SO_SNDBUF of network.c, and one packet may exceed that. */
        SOCKET_BYTES = 3 * 65536,
        BATCH_BYTES = 65536 + FRAME_DATA_MAX,
        BUDGET_BYTES = 16 * WINDOW
    };
    size_t n_waits = (size + HEADERS_BYTES + BYTES_PER_WAIT - 1 - WINDOW) / BYTES_PER_WAIT;
    size_t bytes = n_waits * (SOCKET_BYTES + BATCH_BYTES);
    return bytes < (size_t)2 * BUDGET_BYTES ? bytes : (size_t)2 * BUDGET_BYTES;
}

/* The uploads take much longer than a probe or a stall. */
static void run_slow_uploads(void) {
    /* The overhead is that of the headers, the small requests and the steps of the clock. */
    enum { LONG_MS = 100000, SMALL_WAIT_MS = 1000, OVERHEAD_MS = 50 };
    const struct model_call *uploads[40];
    unsigned n = 8 + draw(32);
    size_t size = 20000 + draw(draw(2) ? 40000 : 280000);
    for (unsigned project = 1; project <= 40; project++) {
        calls_start_write(open_valid_handle(project), 0);
    }
    run_until_complete();
    unsigned connects = network_count_connects();
    uint64_t began_ms = clock_now_ms();
    model.upload_bytes_per_ms = 300 + draw(300);
    for (unsigned i = 0; i < n; i++) {
        uploads[i] = calls_start_upload(open_valid_handle(1 + i), size, LONG_MS);
    }
    run_for(100);
    calls_start_write(open_valid_handle(40), SMALL_WAIT_MS);
    while (model.n_pending > 0) {
        run_for(100);
    }
    size_t queued_bytes[NODES + 1] = {0}; /* Each node has its own link. */
    for (unsigned i = 0; i < n; i++) {
        size_t *queued = &queued_bytes[cluster_leader_of(1 + i)];
        *queued += size;
        uint64_t due_ms = began_ms + OVERHEAD_MS +
                          (*queued + max_overtaking_bytes(size)) / model.upload_bytes_per_ms;
        REQUIRE(uploads[i]->arrivals == 1, uploads[i]->label);
        REQUIRE(uploads[i]->completed_ms <= due_ms, uploads[i]->label);
    }
    REQUIRE(network_count_connects() == connects, "no connection is dropped");
    model.upload_bytes_per_ms = 0;
}

TEST(uploads_on_a_slow_link_finish_one_after_another) {
    uint64_t first = tests_seed();
    for (uint64_t seed = first; seed < first + tests_rounds(6, 40); seed++) {
        draw_large_model(seed, true);
        model.is_calm = true;
        model.leader = 1 + draw(2);
        run_round(run_slow_uploads);
    }
}

static void open_ordered_handles(void) {
    order_model_start();
    for (unsigned i = 0; i < 2; i++) {
        reopen_handle_as(&model.handles[i], 1 + i, draw(4) ? IKV_LINEARIZABLE : IKV_SESSION);
        REQUIRE(ikv_project_keep_order(model.handles[i].project) == IKV_OK, "order");
    }
}

static void start_ordered_calls(unsigned n, bool has_short_timeouts) {
    ikv_cork(model.client);
    for (unsigned i = 0; i < n; i++) {
        unsigned handle = draw(4) == 0;
        uint32_t timeout_ms = has_short_timeouts && draw(12) == 0 ? 1 + draw(200) : 0;
        order_model_call(model.handles[handle].project, handle, timeout_ms);
    }
    ikv_uncork(model.client);
}

static void run_ordered_calls(void) {
    open_ordered_handles();
    model.fault_period = 16U << draw(5);
    for (unsigned i = 0; i < 25; i++) {
        start_ordered_calls(1 + draw(draw(4) ? 6 : 30), true);
        run_for(draw(20) ? draw(60) : draw(2500));
        model.nodes[1 + draw(NODES)].state = draw(12) ? NODE_UP : draw(2) ? NODE_DOWN : NODE_SILENT;
        model.leader = draw(model.leader == 0 ? 2 : 8) == 0 ? draw(NODES + 1) : model.leader;
        cluster_change();
        if (draw(20) == 0) {
            nodes_expire_sessions();
        }
    }
    model.fault_period = 0;
    model.leader = 1 + draw(NODES - 1);
    set_all_nodes(true);
    run_until_complete();
    run_for(RECOVERY_MS);
    order_model_check();
    start_ordered_calls(60, false);
    run_until_complete();
    REQUIRE(order_model_check() == 0, "calls succeed after the faults");
}

TEST(calls_on_one_key_keep_their_order) {
    uint64_t first = tests_seed();
    for (uint64_t seed = first; seed < first + tests_rounds(150, 1000); seed++) {
        draw_large_model(seed, seed % 4 != 0);
        model.login = LOGIN_NONE;
        run_round(run_ordered_calls);
    }
}

static void run_long_chains(void) {
    enum { CALLS = 200 };
    open_ordered_handles();
    model.ordered_call_ms = 400;
    uint64_t began_ms = clock_now_ms();
    for (unsigned i = 0; i < 2 * CALLS; i++) {
        order_model_call(model.handles[0].project, 0, 0);
    }
    while (model.n_pending > 0) {
        run_for(100);
    }
    REQUIRE(clock_now_ms() > began_ms + (uint64_t)2 * DEFAULT_TIMEOUT_MS, "the chain is long");
    order_model_require_due_timeouts();
    order_model_check();

    for (unsigned i = 0; i < CALLS; i++) {
        order_model_call(model.handles[0].project, 0, 0);
    }
    run_for(SLOW_MS);
    model.outage_error = "-TRYAGAIN later";
    run_for(DEFAULT_TIMEOUT_MS + SLOW_MS);
    REQUIRE(model.n_pending == 0 && order_model_check() > 0, "a chain that is stuck times out");

    model.outage_error = NULL;
    for (unsigned i = 0; i < CALLS; i++) {
        order_model_call(model.handles[0].project, 0, SLOW_MS);
    }
    run_for(SLOW_MS + 100);
    REQUIRE(model.n_pending == 0 && order_model_check() > 0, "a call keeps its own timeout");
}

TEST(the_default_timeout_does_not_limit_the_length_of_a_chain) {
    uint64_t first = tests_seed();
    for (uint64_t seed = first; seed < first + tests_rounds(30, 50); seed++) {
        draw_large_model(seed, true);
        model.login = LOGIN_NONE;
        run_round(run_long_chains);
    }
}

static void run_stuck_key(void) {
    enum { STEP_MS = DEFAULT_TIMEOUT_MS / 10 };
    open_ordered_handles();
    model.is_key_a_stuck = true;
    model.ordered_key = "a";
    for (unsigned i = 0; i < 30; i++) {
        order_model_call(model.handles[0].project, 0, 0);
        run_for(draw(20));
    }
    model.ordered_key = "b";
    for (unsigned ms = 0; ms < 3 * DEFAULT_TIMEOUT_MS; ms += STEP_MS) {
        for (unsigned i = 0; i < 4; i++) {
            order_model_call(model.handles[0].project, 0, 0);
        }
        run_for(STEP_MS);
    }
    run_for(DEFAULT_TIMEOUT_MS / 2);
    REQUIRE(model.n_pending == 0, "the calls on a stuck key do not take one timeout each");
    REQUIRE(order_model_check() >= 30, "the key is stuck");
}

TEST(progress_on_other_keys_does_not_prolong_a_stuck_chain) {
    uint64_t first = tests_seed();
    for (uint64_t seed = first; seed < first + tests_rounds(20, 100); seed++) {
        draw_large_model(seed, true);
        model.login = LOGIN_NONE;
        run_round(run_stuck_key);
    }
}

TEST(watches_are_limited_per_project_and_in_total) {
    draw_model(tests_seed());
    model.login = LOGIN_NONE;
    run_round(watches_require_limits);
}
