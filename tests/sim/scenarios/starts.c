/* At startup, a replica's log must be consistent with itself and with the database. */
#include "base/assert.h"
#include "tests/sim/scenarios/log_process.h"

static bool send_nothing(void *data, uint64_t to, enum peer_priority priority,
                         const struct peer_message *message) {
    (void)data;
    (void)to;
    (void)priority;
    (void)message;
    return true;
}

static bool has_low_disk(void *data, unsigned number) {
    (void)data;
    (void)number;
    return false;
}

static void get_clock(void *data, unsigned number, struct group_clock *clock) {
    (void)data;
    (void)number;
    *clock = (struct group_clock){0};
}

static struct group *new_group(void) {
    static struct shard_set active_groups;
    const struct group_options options = {
        .active_groups = &active_groups,
        .self = 1,
        .log = opened,
        .heartbeat_ms = 50,
        .election_ms = 500,
        .port = {.send = send_nothing, .disk_low = has_low_disk, .clock = get_clock}};
    return group_new(&options);
}

static struct payload *config_of(uint64_t id) {
    const struct group_server server = {.id = id, .address = "10.0.0.1:7201", .voter = true};
    return group_encode_config(&server, 1);
}

static void append(enum log_entry_kind kind, uint64_t term, struct payload *payload) {
    const struct log_entry entry = {.term = term, .kind = kind, .payload = payload};
    log_append(opened, 0, log_state(opened, 0).last + 1, &entry, 1, NULL);
    payload_unref(payload);
}

/* Expects the group to refuse to start at this applied index, and ends the process. */
static void expect_refusal(uint64_t applied_index) {
    struct error error;
    struct payload *config = config_of(1);
    struct group *group = new_group();
    uint64_t last = log_state(opened, 0).last;
    EXPECT(group_start(group, 1000, applied_index, 1, applied_index > 0 ? 1 : 0,
                       payload_slice(config), &error) == ERROR_CORRUPT);
    EXPECT(log_state(opened, 0).last == last); /* No entry was discarded. */
    die();
}

static void begin_log(uint64_t term) {
    open_intact_log();
    log_set_vote(opened, 0, term, 0, NULL);
}

/* The database is an old copy, so the entries between it and the log are missing. */
static void start_behind(void *data) {
    (void)data;
    begin_log(1);
    append(LOG_ENTRY_CHANGE, 1, config_of(1));
    append_batch(0, 9, 100);
    log_truncate_prefix(opened, 0, 5);
    expect_refusal(3);
}

static void start_without_config(void *data) {
    (void)data;
    begin_log(1);
    append(LOG_ENTRY_COMMAND, 1, payload_for(1, 100));
    expect_refusal(0);
}

static void start_with_bad_config(void *data) {
    (void)data;
    begin_log(1);
    append(LOG_ENTRY_CHANGE, 1, payload_for(1, 100));
    expect_refusal(0);
}

static void start_with_falling_terms(void *data) {
    (void)data;
    begin_log(9);
    append(LOG_ENTRY_CHANGE, 1, config_of(1));
    append(LOG_ENTRY_COMMAND, 3, payload_for(1, 100));
    append(LOG_ENTRY_COMMAND, 2, payload_for(1, 100));
    expect_refusal(0);
}

static void start_with_late_term(void *data) {
    (void)data;
    begin_log(2);
    append(LOG_ENTRY_CHANGE, 1, config_of(1));
    append(LOG_ENTRY_COMMAND, 3, payload_for(1, 100));
    expect_refusal(0);
}

SCENARIO(logs_that_do_not_fit_are_refused) {
    static void (*const starts[])(void *data) = {start_behind, start_without_config,
                                                 start_with_bad_config, start_with_falling_terms,
                                                 start_with_late_term};
    for (unsigned i = 0; i < 5; i++) {
        disk_wipe(standalone_disk());
        run_to_death(starts[i], NULL);
    }
}

/* Only the first of the two bootstrap records survived. */
static void start_half_bootstrapped(void *data) {
    (void)data;
    begin_log(1);
    EXPECT(group_is_blank(new_group()));
    log_set_vote(opened, 0, 2, 0, NULL);
    EXPECT(!group_is_blank(new_group()));
    die();
}

/* The node has copied the start of the log, where an earlier node with its ID was the only
 * voter. */
static void start_joining(void *data) {
    struct error error;
    (void)data;
    begin_log(1);
    append(LOG_ENTRY_CHANGE, 1, config_of(1));
    for (unsigned i = 0; i < 2; i++) {
        bool joins = i == 0;
        struct group *group = new_group();
        if (joins) {
            group_begin_joining(group);
        }
        EXPECT(group_start(group, 1000, 0, 0, 0, (struct slice){0}, &error) == ERROR_NONE);
        for (uint64_t now_ms = 1000; now_ms < 20000; now_ms += 10) {
            group_set_received_until(group, now_ms);
            (void)group_tick(group, now_ms);
        }
        EXPECT((group_role(group) == GROUP_LEADER) != joins);
        EXPECT((group_term(group) == 1) == joins);
    }
    die();
}

static void receive(struct group *group, const struct raft_wire *wire) {
    struct buffer header = {0};
    raft_wire_encode(&header, wire);
    struct peer_message message = {.type = wire->kind, .header = buffer_slice(&header)};
    EXPECT(group_receive(group, 1001, 2, &message));
    buffer_free(&header);
}

/* A joining replica does not campaign even as the target of a leadership transfer. */
static void start_joining_others(void *data) {
    struct error error;
    const struct group_server servers[] = {{.id = 1, .address = "10.0.0.1:7201", .voter = true},
                                           {.id = 2, .address = "10.0.0.2:7201", .voter = true}};
    struct raft_wire leads = {.kind = PEER_MESSAGE_APPEND, .term = 1};
    struct raft_wire hands_over = {.kind = PEER_MESSAGE_TIMEOUT_NOW, .term = 1};
    (void)data;
    leads.append.prev_index = 1;
    leads.append.prev_term = 1;
    hands_over.timeout_now.last_index = 1;
    hands_over.timeout_now.last_term = 1;
    begin_log(1);
    append(LOG_ENTRY_CHANGE, 1, group_encode_config(servers, 2));
    for (unsigned i = 0; i < 2; i++) {
        bool joins = i == 0;
        struct group *group = new_group();
        if (joins) {
            group_begin_joining(group);
        }
        EXPECT(group_start(group, 1000, 0, 0, 0, (struct slice){0}, &error) == ERROR_NONE);
        receive(group, &leads);
        receive(group, &hands_over);
        EXPECT((group_elections(group) == 0) == joins);
    }
    die();
}

SCENARIO(what_a_replica_is_when_it_starts) {
    run_to_death(start_half_bootstrapped, NULL);
    disk_wipe(standalone_disk());
    run_to_death(start_joining, NULL);
    disk_wipe(standalone_disk());
    run_to_death(start_joining_others, NULL);
}
