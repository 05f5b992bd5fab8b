/* Subscriptions of a session: what Redis clients see, and what keeps them bounded. */
#include <stdio.h>
#include <stdlib.h>

#include "base/limits.h"
#include "base/mem.h"
#include "node/connections/dispatch.h"
#include "node/feed/feed.h"
#include "node/machine/catalog/projects.h"
#include "node/metrics/status.h"
#include "node/router/op.h"
#include "node/sessions/pubsub/drain.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/state/session.h"
#include "tests/unit/test.h"

enum { HISTORY = 256 * 1024, TEXT = 512 * 1024 };

static struct {
    struct session_host host;
    struct session *session;
    struct feed *feed;
    struct projects projects;
    struct machine_events events;
    uint64_t index;
    struct op *op; /* submitted and not completed */
    uint64_t now_ms;
    bool blank; /* the node waits to be added */
    unsigned wakes;
    char text[TEXT];
} t;

static void fake_submit(void *data, struct op *op) {
    (void)data;
    assert_null(t.op);
    t.op = op;
}

static void complete_nil(void) {
    struct op *op = t.op;
    struct result result = {.kind = RESULT_NIL};
    t.op = NULL;
    op->done(op, &result);
}

static void complete_refused(void) {
    struct op *op = t.op;
    struct result result = {0};
    result_set_error(&result, ERROR_NOAUTH, "revoked");
    t.op = NULL;
    op->done(op, &result);
    result_free(&result);
}

static uint64_t fake_now_ms(void *data) {
    (void)data;
    return t.now_ms;
}

static bool fake_replica_is_whole(void *data, unsigned shard) {
    (void)data;
    assert_int_equal(shard, 0);
    return !t.blank;
}

static void on_wake(void *data) {
    (void)data;
    t.wakes++;
}

static void open_host(size_t history) {
    const struct session_limits limits = {.n_shards = 1,
                                          .max_value = MIB,
                                          .max_pipeline = 16,
                                          .max_output = 8 * MIB,
                                          .max_input = 4 * MIB};
    t.feed = feed_new(1, history);
    const struct session_port port = {.submit = fake_submit,
                                      .now_ms = fake_now_ms,
                                      .feed = t.feed,
                                      .replica_is_readable = fake_replica_is_whole};
    session_host_init(&t.host, &limits, &port);
    t.session = session_new(&t.host, "127.0.0.1:5000", "127.0.0.1:7101", on_wake, NULL);
}

static int setup(void **state) {
    (void)state;
    memset(&t, 0, sizeof t);
    t.now_ms = 1000;
    t.events.limit_bytes = HISTORY;
    open_host(HISTORY);
    return 0;
}

static int teardown(void **state) {
    (void)state;
    session_free(t.session);
    feed_free(t.feed);
    projects_free(&t.projects);
    machine_events_free(&t.events);
    return t.host.memory.client_bytes == 0 ? 0 : -1;
}

/* Answers the reads with which new subscriptions get their barrier, except those with a token. */
static void complete_barriers(void) {
    while (t.op != NULL && command_is(buffer_slice(&t.op->command), COMMAND_DBSIZE) &&
           t.session->access.role != ROLE_TOKEN) {
        complete_nil();
        drain_update(&t.host);
        session_resume(t.session);
    }
}

static void feed_text(const char *text) {
    size_t size = strlen(text);
    while (size > 0) {
        uint8_t *data;
        size_t space;
        assert_true(session_wants_read(t.session));
        session_input_space(t.session, &data, &space);
        size_t taken = space < size ? space : size;
        memcpy(data, text, taken);
        session_input_filled(t.session, taken);
        complete_barriers();
        text += taken;
        size -= taken;
    }
}

/* Everything that the session has to send, with "\r\n" as spaces. */
static const char *sent(void) {
    size_t size = 0;
    struct slice slice;
    while (output_peek(session_output(t.session), &slice, 1) > 0) {
        for (size_t i = 0; i < slice.size; i++) {
            assert_true(size + 1 < TEXT);
            if (slice.data[i] != '\r') {
                t.text[size++] = slice.data[i] == '\n' ? ' ' : (char)slice.data[i];
            }
        }
        size_t taken = slice.size;
        output_consume(session_output(t.session), taken);
        session_sent(t.session, taken);
    }
    t.text[size] = '\0';
    return t.text;
}

static void assert_reply(const char *input, const char *output) {
    feed_text(input);
    assert_string_equal(sent(), output);
}

static void record(const char *name, enum machine_event_kind kind, const char *key) {
    struct project *project = projects_find(&t.projects, slice_of(name));
    if (project == NULL) {
        project = projects_add(&t.projects, slice_of(name), t.projects.count + 1);
    }
    machine_event_record(&t.events, project, kind, slice_of(key));
}

static void hand_over(void) {
    feed_add_applied_events(t.feed, 0, &t.events, t.index, t.now_ms);
    machine_events_free(&t.events);
    t.events = (struct machine_events){.limit_bytes = HISTORY};
}

static void happen(enum machine_event_kind kind, const char *key) {
    t.events.index = ++t.index;
    record("default", kind, key);
    hand_over();
}

TEST_WITH(subscribe, setup, teardown) {
    assert_reply("SUBSCRIBE __keyspace@0__:a news\r\n",
                 "*3 $9 subscribe $16 __keyspace@0__:a :1 *3 $9 subscribe $4 news :2 ");
    assert_reply("SUBSCRIBE news\r\n", "*3 $9 subscribe $4 news :2 ");
    assert_reply("PSUBSCRIBE __keyspace@0__:*\r\n", "*3 $10 psubscribe $16 __keyspace@0__:* :3 ");
    t.wakes = 0;
    happen(MACHINE_EVENT_SET, "a");
    assert_int_equal(t.wakes, 2);
    assert_string_equal(sent(), "*3 $7 message $16 __keyspace@0__:a $3 set "
                                "*4 $8 pmessage $16 __keyspace@0__:* $16 __keyspace@0__:a $3 set ");
    happen(MACHINE_EVENT_EXPIRED, "b");
    assert_string_equal(sent(),
                        "*4 $8 pmessage $16 __keyspace@0__:* $16 __keyspace@0__:b $7 expired ");
    happen(MACHINE_EVENT_CLEAR, "");
    assert_string_equal(sent(),
                        "*4 $8 pmessage $16 __keyspace@0__:* $15 __keyspace@0__: $5 clear ");
    feed_text("CLIENT LIST\r\n");
    assert_reply(
        "UNSUBSCRIBE other\r\n",
        "-ERR Can't execute 'client': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT "
        "/ RESET are allowed in this context *3 $11 unsubscribe $5 other :3 ");
    assert_reply("UNSUBSCRIBE\r\n", "*3 $11 unsubscribe $16 __keyspace@0__:a :2 "
                                    "*3 $11 unsubscribe $4 news :1 ");
    assert_reply("UNSUBSCRIBE\r\n", "*3 $11 unsubscribe $-1 :1 ");
    assert_reply("PUNSUBSCRIBE __keyspace@0__:*\r\n",
                 "*3 $12 punsubscribe $16 __keyspace@0__:* :0 ");
    happen(MACHINE_EVENT_SET, "a");
    assert_string_equal(sent(), "");
    assert_reply("PING\r\n", "+PONG ");
    assert_reply("PUNSUBSCRIBE\r\n", "*3 $12 punsubscribe $-1 :0 ");
}

/* Each change on the channel of its key, then on that of its kind. */
TEST_WITH(events_of_kinds, setup, teardown) {
    feed_text("SUBSCRIBE __keyevent@0__:expired __keyevent@0__:expire __keyevent@0__:clear\r\n");
    sent();
    happen(MACHINE_EVENT_SET, "a");
    happen(MACHINE_EVENT_EXPIRED, "a");
    assert_string_equal(sent(), "*3 $7 message $22 __keyevent@0__:expired $1 a ");
    /* A value that comes with an expiry is two events. */
    happen(MACHINE_EVENT_SET_TIMED, "b");
    assert_string_equal(sent(), "*3 $7 message $21 __keyevent@0__:expire $1 b ");
    happen(MACHINE_EVENT_CLEAR, "");
    assert_string_equal(sent(), "");
    feed_text("UNSUBSCRIBE\r\nPSUBSCRIBE __key*__:*\r\n");
    sent();
    happen(MACHINE_EVENT_SET_TIMED, "b");
    assert_string_equal(sent(), "*4 $8 pmessage $10 __key*__:* $16 __keyspace@0__:b $3 set "
                                "*4 $8 pmessage $10 __key*__:* $18 __keyevent@0__:set $1 b "
                                "*4 $8 pmessage $10 __key*__:* $16 __keyspace@0__:b $6 expire "
                                "*4 $8 pmessage $10 __key*__:* $21 __keyevent@0__:expire $1 b ");
}

static void assert_setting(const char *flags, const char *reply) {
    char command[128];
    snprintf(command, sizeof command, "CONFIG SET notify-keyspace-events \"%s\"\r\n", flags);
    feed_text(command);
    const char *text = sent();
    if (strstr(text, reply) == NULL) {
        fail_msg("'%s': %s", flags, text);
    }
}

/* tests/conversations/pubsub.txt has the valid settings. */
TEST_WITH(invalid_notification_flags, setup, teardown) {
    assert_setting("KEAm", "the event classes n (new key) and m (key miss) are not supported");
    assert_setting("En", "the event classes n (new key) and m (key miss) are not supported");
    assert_setting("Eq", "Invalid event class character");
    assert_reply("CONFIG SET notify-keyspace-events\r\n",
                 "-ERR wrong number of arguments for 'config|set' command ");
    assert_reply("CONFIG SET notify-keyspace-events Ex save\r\n", "-ERR syntax error ");
    feed_text("CONFIG SET notify-keyspace-events Ex save 1\r\n");
    assert_non_null(strstr(sent(), "settings cannot be changed"));
}

TEST_WITH(resp2_while_subscribed, setup, teardown) {
    assert_reply("SUBSCRIBE c\r\n", "*3 $9 subscribe $1 c :1 ");
    assert_reply("PING\r\nPING hi\r\n", "*2 $4 pong $0  *2 $4 pong $2 hi ");
    assert_reply("GET k\r\n",
                 "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / "
                 "RESET are allowed in this context ");
    assert_reply("NOSUCH\r\n", "-ERR unknown command 'NOSUCH', with args beginning with:  ");
    assert_reply("GET\r\n", "-ERR wrong number of arguments for 'get' command ");
    assert_reply("RESET\r\n", "+RESET ");
    assert_reply("PING\r\n", "+PONG ");
    feed_text("WATCHKEYS x\r\n");
    sent();
    assert_reply(
        "ECHO x\r\n",
        "-ERR Can't execute 'echo': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / "
        "RESET are allowed in this context ");
    assert_reply("QUIT\r\n", "+OK ");
    happen(MACHINE_EVENT_SET, "x");
    assert_string_equal(sent(), "");
    assert_true(session_is_finished(t.session));
}

TEST_WITH(resp3, setup, teardown) {
    feed_text("HELLO 3\r\n");
    sent();
    assert_reply("SUBSCRIBE __keyspace@0__:a\r\n", ">3 $9 subscribe $16 __keyspace@0__:a :1 ");
    assert_reply("PING\r\n", "+PONG ");
    /* A push does not wait for a reply, and stands beside it. */
    feed_text("GET k\r\nPING\r\n");
    happen(MACHINE_EVENT_DELETE, "a");
    assert_string_equal(sent(), ">3 $7 message $16 __keyspace@0__:a $3 del ");
    complete_nil();
    assert_string_equal(sent(), "_ +PONG ");
    /* SUBSCRIBE waits for what is under way, so that its own reply stands in its place. */
    feed_text("GET k\r\nSUBSCRIBE b\r\n");
    assert_string_equal(sent(), "");
    complete_nil();
    assert_true(session_needs_resume(t.session));
    session_resume(t.session);
    complete_barriers();
    assert_string_equal(sent(), "_ >3 $9 subscribe $1 b :2 ");
    assert_reply("UNSUBSCRIBE a b __keyspace@0__:a\r\nUNSUBSCRIBE\r\n",
                 ">3 $11 unsubscribe $1 a :2 >3 $11 unsubscribe $1 b :1 "
                 ">3 $11 unsubscribe $16 __keyspace@0__:a :0 >3 $11 unsubscribe _ :0 ");
}

TEST_WITH(watch, setup, teardown) {
    happen(MACHINE_EVENT_SET, "user:0");
    assert_reply("WATCHKEYS user:\r\n", "*3 $9 watchkeys $5 user: :1 ");
    happen(MACHINE_EVENT_SET, "user:1");
    assert_string_equal(sent(), "*4 $5 event :2 $3 set $6 user:1 *4 $5 event :2 $8 progress $0  ");
    happen(MACHINE_EVENT_SET, "user");
    happen(MACHINE_EVENT_SET, "other");
    assert_string_equal(sent(), "");
    t.events.index = ++t.index;
    record("default", MACHINE_EVENT_EXPIRE, "user:1");
    record("elsewhere", MACHINE_EVENT_SET, "user:1");
    record("default", MACHINE_EVENT_CLEAR, "");
    t.events.index = ++t.index;
    record("default", MACHINE_EVENT_PERSIST, "user:2");
    hand_over();
    assert_string_equal(sent(), "*4 $5 event :5 $6 expire $6 user:1 *4 $5 event :5 $5 clear $0  "
                                "*4 $5 event :6 $7 persist $6 user:2 "
                                "*4 $5 event :6 $8 progress $0  ");
    assert_reply("WATCHKEYS b\r\n",
                 "-ERR WATCHKEYS is already active on this connection; send UNWATCHKEYS first ");
    happen(MACHINE_EVENT_SET, "other");
    assert_reply("UNWATCHKEYS\r\n", "*3 $11 unwatchkeys $5 user: :7 ");
    assert_reply("UNWATCHKEYS\r\n", "*3 $11 unwatchkeys $-1 :0 ");
    happen(MACHINE_EVENT_SET, "user:3");
    assert_string_equal(sent(), "");
    assert_reply("WATCHKEYS user: FROM 5\r\n",
                 "*3 $9 watchkeys $5 user: :5 *4 $5 event :6 $7 persist $6 user:2 "
                 "*4 $5 event :8 $3 set $6 user:3 *4 $5 event :8 $8 progress $0  ");
    assert_reply("UNWATCHKEYS\r\nWATCHKEYS a FROM\r\n",
                 "*3 $11 unwatchkeys $5 user: :8 -ERR syntax error ");
    assert_reply("WATCHKEYS a FROM -1\r\nWATCHKEYS a TO 1\r\n",
                 "-ERR FROM must be a non-negative log index -ERR syntax error ");
}

/* A node that waits to be added has nothing to tell, and says so. */
TEST_WITH(blank_node, setup, teardown) {
    const char *refusal = "-STALE this replica has not started or is being replaced by a snapshot; "
                          "try another node ";
    t.blank = true;
    assert_reply("WATCHKEYS a\r\n", refusal);
    assert_reply("WATCHKEYS a FROM 3\r\n", refusal);
    assert_reply("SUBSCRIBE a b\r\n", refusal);
    assert_reply("PSUBSCRIBE *\r\n", refusal);
    t.blank = false;
    assert_reply("UNWATCHKEYS\r\n", "*3 $11 unwatchkeys $-1 :0 ");
    assert_reply("WATCHKEYS a\r\n", "*3 $9 watchkeys $1 a :0 ");
    t.blank = true;
    assert_reply("UNWATCHKEYS\r\n", "*3 $11 unwatchkeys $1 a :0 ");
}

TEST_WITH(progress, setup, teardown) {
    assert_reply("WATCHKEYS a FROM 3\r\n", "*3 $9 watchkeys $1 a :3 ");
    happen(MACHINE_EVENT_SET, "b");
    t.now_ms += SUBSCRIPTIONS_PROGRESS_MS - 1;
    subscriptions_tick(&t.host, t.now_ms);
    assert_string_equal(sent(), "");
    t.now_ms++;
    subscriptions_tick(&t.host, t.now_ms);
    subscriptions_tick(&t.host, t.now_ms);
    /* This replica is behind the client: what it was told is still true. */
    assert_string_equal(sent(), "*4 $5 event :3 $8 progress $0  ");
    for (unsigned i = 0; i < 4; i++) {
        happen(MACHINE_EVENT_SET, "b");
    }
    t.now_ms += SUBSCRIPTIONS_PROGRESS_MS;
    subscriptions_tick(&t.host, t.now_ms);
    assert_string_equal(sent(), "*4 $5 event :5 $8 progress $0  ");
}

/* Subscriptions stay with the project in which they were made. */
TEST_WITH(projects, setup, teardown) {
    feed_text("HELLO 3 AUTH blue x\r\nPSUBSCRIBE *space*\r\nWATCHKEYS k\r\nAUTH red x\r\n"
              "PSUBSCRIBE *space*\r\n");
    sent();
    happen(MACHINE_EVENT_SET, "k");
    assert_string_equal(sent(), "");
    t.events.index = ++t.index;
    record("blue", MACHINE_EVENT_SET, "k");
    hand_over();
    const char *text = sent();
    assert_non_null(strstr(text, ">4 $8 pmessage $7 *space* $16 __keyspace@0__:k $3 set "));
    assert_non_null(strstr(text, ">4 $5 event :2 $3 set $1 k "));
    t.events.index = ++t.index;
    record("red", MACHINE_EVENT_SET, "k");
    hand_over();
    assert_string_equal(sent(), ">4 $8 pmessage $7 *space* $16 __keyspace@0__:k $3 set ");
    assert_reply("PUNSUBSCRIBE *space*\r\n", ">3 $12 punsubscribe $7 *space* :0 ");
    t.events.index = ++t.index;
    record("blue", MACHINE_EVENT_SET, "other");
    record("red", MACHINE_EVENT_SET, "k");
    hand_over();
    assert_string_equal(sent(), "");
}

/* Entries of about 1 KiB each. */
static void happen_much(size_t bytes) {
    static char key[1000];
    memset(key, 'x', sizeof key - 1);
    for (size_t sum = 0; sum < bytes; sum += sizeof key) {
        happen(MACHINE_EVENT_SET, key);
    }
}

TEST_WITH(slow_watcher, setup, teardown) {
    feed_text("WATCHKEYS x\r\n");
    sent();
    happen_much(HISTORY / 2);
    size_t waiting = output_size(session_output(t.session));
    assert_in_range(waiting, SUBSCRIPTIONS_UNSENT_BYTES / 2, SUBSCRIPTIONS_UNSENT_BYTES + 2000);
    /* It reads in time: nothing is missing. */
    uint64_t seen = 0;
    for (unsigned i = 0; i < 100 && seen < t.index; i++) {
        const char *text = sent();
        for (const char *at = text; (at = strstr(at, "event :")) != NULL; at++) {
            uint64_t index = strtoull(at + 7, NULL, 10);
            assert_true(index == seen + 1 || (index == seen && strstr(at, "progress") != NULL));
            seen = index;
        }
        if (session_needs_resume(t.session)) {
            session_resume(t.session);
        }
    }
    assert_int_equal(seen, t.index);
    /* It does not: bounded, and told. */
    happen_much(4 * HISTORY);
    assert_true(output_size(session_output(t.session)) < SUBSCRIPTIONS_UNSENT_BYTES + 2000);
    const char *gone = strstr(sent(), "-GONE ");
    assert_non_null(gone);
    assert_true(strtoull(gone + 6, NULL, 10) <= feed_oldest_index(t.feed, 0, slice_of("default")));
    assert_null(strstr(gone, "event"));
    assert_false(session_is_finished(t.session));
    assert_reply("PING\r\n", "+PONG ");
    char input[64], expected[64];
    snprintf(input, sizeof input, "WATCHKEYS x FROM %llu\r\n",
             (unsigned long long)feed_oldest_index(t.feed, 0, slice_of("default")) - 1);
    snprintf(expected, sizeof expected, "-GONE %llu is the oldest index",
             (unsigned long long)feed_oldest_index(t.feed, 0, slice_of("default")));
    feed_text(input);
    assert_memory_equal(sent(), expected, strlen(expected));
}

TEST_WITH(slow_subscriber, setup, teardown) {
    feed_text("PSUBSCRIBE *x*\r\n");
    happen_much(HISTORY / 2);
    assert_null(session_drop_reason(t.session));
    happen_much(4 * HISTORY);
    assert_true(output_size(session_output(t.session)) < SUBSCRIPTIONS_UNSENT_BYTES + 3000);
    assert_non_null(strstr(session_drop_reason(t.session), "feed_history"));
    assert_true(session_is_finished(t.session));
    assert_false(session_needs_resume(t.session));
    sent();
}

TEST_WITH(copies_of_a_large_message_wait_for_memory, setup, teardown) {
    static const uint8_t text[SUBSCRIPTIONS_UNSENT_BYTES];
    struct session *sessions[2];
    struct buffer key = {0};
    session_free(t.session);
    feed_free(t.feed);
    t.host.port.feed = t.feed = feed_new(1, MIB);
    t.host.projects = project_limits_new(7, &t.host.memory);
    project_limits_set_totals(t.host.projects, &(struct project_shares){.names = 2 * sizeof text});
    for (unsigned i = 0; i < 2; i++) {
        t.session = sessions[i] = session_new(&t.host, "client", "node", on_wake, NULL);
        assert_reply("SUBSCRIBE c\r\n", "*3 $9 subscribe $1 c :1 ");
    }
    buffer_put_bytes(&key, slice_of("c"));
    buffer_put_bytes(&key, slice_make(text, sizeof text));
    t.events.index = ++t.index;
    machine_event_record(&t.events, projects_add(&t.projects, slice_of("default"), 1),
                         MACHINE_EVENT_MESSAGE, buffer_slice(&key));
    hand_over();
    assert_string_equal(sent(), "");
    assert_false(session_needs_resume(sessions[1]));
    for (unsigned i = 0; i < 2; i++) {
        t.session = sessions[i];
        subscriptions_tick(&t.host, t.now_ms);
        assert_int_equal(session_needs_resume(t.session), i == 1);
        session_resume(t.session);
        assert_string_equal(sent(), "*3 $7 message $1 c $131072 ");
    }
    session_free(sessions[0]);
    session_free(sessions[1]);
    project_limits_free(t.host.projects);
    t.host.projects = NULL;
    t.session = session_new(&t.host, "client", "node", on_wake, NULL);
    buffer_free(&key);
}

/* Counts the messages for patterns of `stars` stars and an x in `seen`. */
static void count_stars(const char *text, unsigned *seen, unsigned n) {
    while ((text = strstr(text, " pmessage $")) != NULL) {
        text = strchr(text, '*');
        size_t stars = strspn(text, "*");
        assert_in_range(stars, 1, n - 1);
        seen[stars]++;
    }
}

/* One event for many patterns is more than may wait: it comes in parts, to each pattern once,
 * whatever the client unsubscribes from meanwhile. */
TEST_WITH(an_event_in_parts, setup, teardown) {
    enum { PATTERNS = 100, KEY = 4000 };
    static char key[KEY + 1];
    char stars[PATTERNS + 1];
    char text[2 * PATTERNS + 64];
    unsigned seen[PATTERNS + 1] = {0};
    memset(key, 'x', KEY);
    memset(stars, '*', PATTERNS);
    stars[PATTERNS] = '\0';
    feed_text("HELLO 3\r\n");
    for (unsigned i = 1; i <= PATTERNS; i++) {
        snprintf(text, sizeof text, "PSUBSCRIBE %.*sx\r\n", (int)(PATTERNS + 1 - i), stars);
        feed_text(text);
    }
    sent();
    happen(MACHINE_EVENT_SET, key);
    assert_true(output_size(session_output(t.session)) < SUBSCRIPTIONS_UNSENT_BYTES + 2 * KEY);
    /* The longest pattern is the first in their order, and has been told. */
    snprintf(text, sizeof text, "PUNSUBSCRIBE %sx\r\n", stars);
    feed_text(text);
    for (const char *part = sent(); part[0] != '\0'; part = sent()) {
        count_stars(part, seen, PATTERNS + 1);
        session_resume(t.session);
    }
    for (unsigned i = 1; i <= PATTERNS; i++) {
        assert_int_equal(seen[i], 1);
    }
    happen(MACHINE_EVENT_DELETE, "x");
    count_stars(sent(), seen, PATTERNS + 1);
    assert_int_equal(seen[1], 2);
    assert_int_equal(seen[PATTERNS], 1);
}

/* Subscribers in many projects that are behind all get their turn. */
TEST_WITH(many_projects_behind, setup, teardown) {
    enum { PROJECTS = 30 };
    char text[96];
    feed_text("HELLO 3\r\n");
    for (unsigned i = 0; i < PROJECTS; i++) {
        snprintf(text, sizeof text, "AUTH p%u x\r\nPSUBSCRIBE *\r\n", i);
        feed_text(text);
    }
    sent();
    feed_text("AUTH p0 x\r\n");
    static char key[1000];
    memset(key, 'x', sizeof key - 1);
    for (unsigned i = 0; i < 180; i++) { /* until the output is full */
        t.events.index = ++t.index;
        record("p0", MACHINE_EVENT_SET, key);
        hand_over();
    }
    for (unsigned i = 1; i < PROJECTS; i++) {
        snprintf(text, sizeof text, "p%u", i);
        t.events.index = ++t.index;
        record(text, MACHINE_EVENT_SET, text);
        hand_over();
    }
    unsigned told = 0;
    for (unsigned round = 0; round < 20; round++) {
        const char *at = sent();
        while ((at = strstr(at, "__keyspace@0__:p")) != NULL) {
            at++;
            told++;
        }
        if (session_needs_resume(t.session)) {
            session_resume(t.session);
        }
    }
    assert_int_equal(told, PROJECTS - 1);
    assert_false(session_needs_resume(t.session));
}

TEST_WITH(gap, setup, teardown) {
    feed_text("HELLO 3\r\nSUBSCRIBE __keyspace@0__:a\r\nWATCHKEYS a\r\n");
    sent();
    t.index = 50;
    feed_restart(t.feed, 0, 50);
    const char *text = sent();
    assert_memory_equal(text, ">4 $5 event :50 $4 gone $", 25);
    assert_non_null(strstr(text, "50 is the oldest index"));
    happen(MACHINE_EVENT_SET, "a");
    assert_string_equal(sent(), ">3 $7 message $16 __keyspace@0__:a $3 set ");
    assert_reply("WATCHKEYS a FROM 49\r\n",
                 "-GONE 50 is the oldest index to resume from on this node: the "
                 "requested index is no longer in the "
                 "history; reload the keys ");
    assert_reply("WATCHKEYS a FROM 50\r\n",
                 ">3 $9 watchkeys $1 a :50 >4 $5 event :51 $3 set $1 a >4 $5 event :51 $8 progress "
                 "$0  ");
}

/* --- tokens --- */

enum { TOKEN = 77 };

static void show_token(void) {
    assert_int_equal(
        session_access_add(&t.session->access, slice_of("default"), TOKEN, true, 0, NULL),
        ERROR_NONE);
}

static void record_revoked(uint64_t token) {
    uint8_t number[8];
    bytes_put_u64(number, token);
    struct project *project = projects_find(&t.projects, slice_of("default"));
    machine_event_record(&t.events, project, MACHINE_EVENT_REVOKED,
                         slice_make(number, sizeof number));
}

static void revoke(uint64_t token) {
    t.events.index = ++t.index;
    record_revoked(token);
    hand_over();
}

/* With a token the shard is asked; what happens meanwhile is not told but noticed. */
TEST_WITH(token_is_asked_for, setup, teardown) {
    happen(MACHINE_EVENT_SET, "a");
    show_token();
    feed_text("SUBSCRIBE __keyspace@0__:a\r\n");
    assert_string_equal(sent(), "");
    assert_non_null(t.op);
    complete_refused();
    assert_string_equal(sent(), "-NOAUTH revoked ");
    assert_reply("PING\r\n", "+PONG ");

    feed_text("SUBSCRIBE __keyspace@0__:a\r\n");
    happen(MACHINE_EVENT_SET, "a");
    revoke(TOKEN + 1);
    complete_nil();
    session_resume(t.session);
    assert_string_equal(sent(), "*3 $9 subscribe $16 __keyspace@0__:a :1 ");
    happen(MACHINE_EVENT_SET, "a");
    assert_string_equal(sent(), "*3 $7 message $16 __keyspace@0__:a $3 set ");

    feed_text("WATCHKEYS a FROM 1\r\n");
    happen(MACHINE_EVENT_DELETE, "a");
    complete_nil();
    session_resume(t.session);
    assert_string_equal(sent(), "*3 $7 message $16 __keyspace@0__:a $3 del "
                                "*3 $9 watchkeys $1 a :1 *4 $5 event :2 $3 set $1 a "
                                "*4 $5 event :4 $3 set $1 a *4 $5 event :5 $3 del $1 a "
                                "*4 $5 event :5 $8 progress $0  ");
    feed_text("UNWATCHKEYS\r\nWATCHKEYS a\r\n");
    happen(MACHINE_EVENT_EXPIRE, "a");
    complete_nil();
    session_resume(t.session);
    happen(MACHINE_EVENT_PERSIST, "a");
    const char *text = sent();
    assert_non_null(strstr(text, "*3 $9 watchkeys $1 a :6 "));
    assert_non_null(strstr(text, "*4 $5 event :7 $7 persist $1 a "));
    assert_null(strstr(text, "event :6"));
}

TEST_WITH(revoked_token_ends_subscriptions, setup, teardown) {
    const char *const commands[] = {"WATCHKEYS a\r\n", "SUBSCRIBE __keyspace@0__:a\r\n"};
    for (unsigned i = 0; i < 4; i++) {
        teardown(NULL);
        setup(NULL);
        happen(MACHINE_EVENT_SET, "a");
        show_token();
        feed_text(commands[i % 2]);
        if (i < 2) { /* while the shard is asked, whose answer came before it */
            revoke(TOKEN);
            complete_nil();
            session_resume(t.session);
        } else {
            complete_nil();
            t.events.index = ++t.index;
            record("default", MACHINE_EVENT_SET, "a");
            record_revoked(TOKEN);
            record("default", MACHINE_EVENT_SET, "a");
            hand_over();
        }
        const char *text = sent();
        const char *end = strstr(text, "-NOAUTH a token used by this connection's subscriptions");
        assert_non_null(end);
        assert_null(strstr(end, "set"));
        assert_int_equal(strstr(text, "$3 set") != NULL, i >= 2);
        assert_true(session_is_finished(t.session));
    }
}

/* A gap may hide a revocation. */
TEST_WITH(gap_with_a_token, setup, teardown) {
    show_token();
    feed_text("SUBSCRIBE a\r\n");
    complete_nil();
    sent();
    feed_restart(t.feed, 0, 50);
    assert_memory_equal(sent(), "-NOAUTH the subscription ended", 30);
    assert_true(session_is_finished(t.session));
}

TEST_WITH(bounds, setup, teardown) {
    static char line[64 * 1024];
    size_t size;
    for (unsigned i = 0; i < SUBSCRIPTIONS_MAX; i++) {
        snprintf(line, sizeof line, "SUBSCRIBE c%u\r\n", i);
        feed_text(line);
        sent();
    }
    assert_reply("SUBSCRIBE c0\r\n", "*3 $9 subscribe $2 c0 :100000 ");
    feed_text("PSUBSCRIBE p\r\n");
    assert_memory_equal(sent(), "-TOOBIG a connection may have at most 100000 subscriptions", 58);
    assert_reply("UNSUBSCRIBE c0\r\nPSUBSCRIBE p\r\n",
                 "*3 $11 unsubscribe $2 c0 :99999 *3 $10 psubscribe $1 p :100000 ");
    feed_text("RESET\r\n");
    sent();
    size = (size_t)snprintf(line, sizeof line, "PSUBSCRIBE ");
    memset(line + size, 'x', LIMIT_PATTERN_SIZE + 1);
    snprintf(line + size + LIMIT_PATTERN_SIZE + 1, 3, "\r\n");
    feed_text(line);
    assert_memory_equal(sent(), "-TOOBIG pattern of 1025 bytes", 29);
    /* Bytes of names, by a few long ones. */
    for (unsigned i = 0; i < SUBSCRIPTIONS_BYTES / 60000 + 2; i++) {
        size = (size_t)snprintf(line, sizeof line, "SUBSCRIBE %u", i);
        memset(line + size, 'x', 60000);
        snprintf(line + size + 60000, 3, "\r\n");
        feed_text(line);
        assert_int_equal(strncmp(sent(), "-TOOBIG a connection", 20) == 0,
                         i >= SUBSCRIPTIONS_BYTES / 60001);
    }
}

TEST_WITH(off, setup, teardown) {
    session_free(t.session);
    feed_free(t.feed);
    open_host(0);
    assert_reply("WATCHKEYS a\r\n", "-ERR the change feed of this node is off (feed_history = 0) ");
    assert_reply("SUBSCRIBE c\r\n", "*3 $9 subscribe $1 c :1 ");
    assert_reply("UNSUBSCRIBE\r\n", "*3 $11 unsubscribe $1 c :0 ");
}

/* Patterns that do not match produce no output, so the output limit does not bound their cost. */
TEST_WITH(many_patterns_are_matched_over_several_turns, setup, teardown) {
    char command[64];
    for (unsigned i = 0; i < 500; i++) {
        snprintf(command, sizeof command, "PSUBSCRIBE *:%u\r\n", i);
        session_host_begin_iteration(&t.host);
        feed_text(command);
        sent();
    }
    t.wakes = 0;
    t.events.index = ++t.index;
    for (unsigned i = 0; i < 500; i++) {
        record("default", MACHINE_EVENT_SET, "other");
    }
    record("default", MACHINE_EVENT_SET, "7");
    hand_over();
    assert_true(t.wakes > 0);
    unsigned turns = 0;
    for (; session_needs_resume(t.session) && turns < 100; turns++) {
        session_host_begin_iteration(&t.host);
        session_resume(t.session);
    }
    assert_in_range(turns, 4, 20);
    assert_string_equal(sent(), "*4 $8 pmessage $3 *:7 $16 __keyspace@0__:7 $3 set ");
}

TEST_WITH(unrelated_events_cost_no_work, setup, teardown) {
    feed_text("SUBSCRIBE ab __keyspace@0__:a __keyevent@0__:del\r\nSSUBSCRIBE ab\r\n"
              "PSUBSCRIBE a* __keyspace@0__:abc* __keyevent@0__:p*\r\nWATCHKEYS abc\r\n");
    sent();
    happen(MACHINE_EVENT_SET_TIMED, "ab");
    assert_int_equal(t.host.iteration_feed_work, 0);
    happen(MACHINE_EVENT_PERSIST, "ab");
    assert_string_equal(sent(),
                        "*4 $8 pmessage $17 __keyevent@0__:p* $22 __keyevent@0__:persist $2 ab ");
}

TEST_WITH(patterns_that_share_a_prefix_are_independent, setup, teardown) {
    feed_text("PSUBSCRIBE __keyspace@0__:a? __keyspace@0__:a\\b *x *y\r\nPUNSUBSCRIBE *x\r\n");
    sent();
    happen(MACHINE_EVENT_SET, "y");
    assert_string_equal(sent(), "*4 $8 pmessage $2 *y $16 __keyspace@0__:y $3 set ");
    feed_text("PUNSUBSCRIBE *y __keyspace@0__:a?\r\n");
    sent();
    happen(MACHINE_EVENT_SET, "ab");
    assert_string_equal(sent(),
                        "*4 $8 pmessage $18 __keyspace@0__:a\\b $17 __keyspace@0__:ab $3 set ");
}

TEST_WITH(the_pattern_at_which_delivery_paused_is_removed, setup, teardown) {
    static char key[LIMIT_KEY_SIZE + 1];
    unsigned seen[5] = {0};
    memset(key, 'x', LIMIT_KEY_SIZE);
    feed_text("PSUBSCRIBE *x **x ***x ****x\r\n");
    sent();
    happen(MACHINE_EVENT_SET, key); /* Two copies fill the output. */
    feed_text("PUNSUBSCRIBE ***x\r\n");
    count_stars(sent(), seen, 5);
    session_resume(t.session);
    count_stars(sent(), seen, 5);
    assert_memory_equal(seen, ((unsigned[]){0, 1, 1, 0, 1}), sizeof seen);
}

/* After an error reply, a client library would keep the connection and never subscribe again. */
TEST_WITH(a_failed_subscribe_on_a_stale_feed_closes_the_connection, setup, teardown) {
    struct result result = {0};
    show_token();
    feed_set_stale(t.feed, 0, true);
    feed_text("SUBSCRIBE c\r\n");
    result_set_error(&result, ERROR_NOLEADER, "no leader");
    t.op->done(t.op, &result);
    result_free(&result);
    assert_string_equal(sent(), "");
    assert_true(session_is_finished(t.session));
}

/* ---- CLIENT TRACKING, where the test chooses the order of replies and events ---- */

#define INVALIDATE_K ">2 $10 invalidate *1 $1 k "

static void complete_at_current_index(void) {
    assert_non_null(t.op);
    t.op->run.seen_index = t.index;
    complete_nil();
    session_resume(t.session);
}

static void start_tracking(const char *command) {
    t.host.level = MACHINE_LEVEL_6;
    happen(MACHINE_EVENT_SET, "earlier");
    feed_text("HELLO 3\r\n");
    sent();
    feed_text(command);
    complete_at_current_index();
    assert_string_equal(sent(), "+OK ");
}

TEST_WITH(a_broadcast_is_repeated_after_the_reply_that_it_overtook, setup, teardown) {
    static const char *const cases[][2] = {{"GETEX k EX 100\r\n", "_ " INVALIDATE_K},
                                           {"SET k 1 PXAT 9000000000000\r\n", "_ " INVALIDATE_K},
                                           {"MULTI\r\nSET k 1\r\nEXEC\r\n", "_ " INVALIDATE_K},
                                           {"ATOMIC SET a 1 GET k\r\n", "_ >2 $10 invalidate _ "},
                                           {"GETEX other EX 100\r\n", "_ "}};
    start_tracking("CLIENT TRACKING ON BCAST NOLOOP PREFIX k\r\n");
    for (unsigned i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        feed_text(cases[i][0]);
        sent();
        happen(MACHINE_EVENT_SET, "k");
        assert_string_equal(sent(), INVALIDATE_K);
        complete_at_current_index();
        assert_string_equal(sent(), cases[i][1]);
    }
}

/* A leader that reruns the script reports the index of its reply, which includes the write. */
TEST_WITH(a_write_during_a_read_only_script_invalidates_its_reply, setup, teardown) {
    start_tracking("CLIENT TRACKING ON\r\n");
    feed_text("EVAL_RO script 1 k\r\n");
    happen(MACHINE_EVENT_SET, "k");
    complete_at_current_index();
    assert_string_equal(sent(), "_ " INVALIDATE_K);
    feed_text("EVAL_RO script 1 k\r\n");
    happen(MACHINE_EVENT_SET, "other");
    complete_at_current_index();
    assert_string_equal(sent(), "_ ");
}

TEST_WITH(another_projects_subscriptions_leave_room_for_tracked_keys, setup, teardown) {
    struct session *unlimited = t.session;
    struct project_limits *limits = t.host.projects = project_limits_new(7, &t.host.memory);
    uint64_t project = project_limits_key(limits, slice_of("default"));
    project_limits_set_totals(limits, &(struct project_shares){.names = MIB});
    uint64_t other = project_limits_key(limits, slice_of("other"));
    memory_ledger_charge(&t.host.memory, other, MEMORY_SUBSCRIPTIONS, MIB / 3);
    t.session = session_new(&t.host, "client", "node", on_wake, NULL);
    start_tracking("CLIENT TRACKING ON\r\n");
    unsigned n_keys = 0;
    do {
        char command[32];
        snprintf(command, sizeof command, "GET k%u\r\n", n_keys);
        feed_text(command);
        complete_at_current_index();
    } while (strcmp(sent(), "_ ") == 0 && ++n_keys < 1000);
    assert_in_range(n_keys, 300, 600);
    assert_true(project_limits_may_subscribe(limits, project));
    session_free(t.session);
    assert_true(project_limits_may_track(limits, project));
    memory_ledger_charge(&t.host.memory, other, MEMORY_SUBSCRIPTIONS, -(int64_t)(MIB / 3));
    project_limits_free(limits);
    t.host.projects = NULL;
    t.session = unlimited;
}

/* ---- other nodes ---- */

TEST_WITH(unsubscribe_waits_for_a_client_that_reads_slowly, setup, teardown) {
    static char key[LIMIT_KEY_SIZE + 1];
    memset(key, 'x', LIMIT_KEY_SIZE);
    feed_text("SUBSCRIBE __keyevent@0__:set\r\n");
    happen(MACHINE_EVENT_SET, key);
    happen(MACHINE_EVENT_SET, key);
    happen(MACHINE_EVENT_SET, "last");
    show_token();
    feed_text("UNSUBSCRIBE\r\n");
    complete_at_current_index();
    drain_update(&t.host);
    assert_false(session_needs_resume(t.session));
    sent();
    session_resume(t.session);
    drain_update(&t.host);
    session_resume(t.session);
    assert_string_equal(sent(), "*3 $7 message $18 __keyevent@0__:set $4 last "
                                "*3 $11 unsubscribe $18 __keyevent@0__:set :0 ");
}

TEST(a_project_gets_its_share_of_the_mirror) {
    struct channel_index index = {0}, mirror = {0};
    struct buffer records = {0};
    for (uint64_t i = 0; i < 1000; i++) {
        (void)channel_index_join(&index, slice_of("greedy"), CHANNEL_PLAIN, SLICE_U64(i), 1);
    }
    (void)channel_index_join(&index, slice_of("modest"), CHANNEL_PATTERN, slice_of("c*"), 1);
    channel_index_export(&index, MIB, &records);
    channel_index_forget(&index, 0);
    for (uint64_t node = 1; node <= 3; node++) {
        assert_true(channel_index_import(&mirror, node, buffer_slice(&records), 100000));
    }
    assert_in_range(mirror.bytes, 30000, 50000);
    channel_index_forget(&mirror, 2);
    assert_int_equal(
        channel_index_receivers(&index, &mirror, slice_of("modest"), CHANNEL_PLAIN, slice_of("c")),
        2);
    channel_index_forget(&mirror, 0);
    assert_int_equal(mirror.bytes, 0);
    buffer_free(&records);
}

/* ---- closing sessions ---- */

/* Ignoring an event costs time too, so it is charged, and stops once the budget is used up. */
static void assert_closing_reader_is_budgeted(void) {
    enum { EVENTS = 1000, EXHAUSTED = 1 << 30 };
    feed_text("QUIT\r\n");
    assert_true(t.session->closing);
    t.host.iteration_feed_work = EXHAUSTED;
    for (unsigned i = 0; i < EVENTS; i++) {
        happen(MACHINE_EVENT_SET, "k");
    }
    uint64_t n_handled = (t.host.iteration_feed_work - EXHAUSTED) / CHANNEL_COMPARISON_WORK;
    assert_in_range(n_handled, 1, EVENTS / 10);
    sent();
    assert_true(session_is_finished(t.session));
}

TEST_WITH(a_closing_subscriber_is_budgeted, setup, teardown) {
    feed_text("SUBSCRIBE __keyspace@0__:k\r\n");
    assert_closing_reader_is_budgeted();
}

TEST_WITH(a_closing_watch_is_budgeted, setup, teardown) {
    feed_text("WATCHKEYS k\r\n");
    assert_closing_reader_is_budgeted();
}

TEST_WITH(a_stopped_tracking_reader_is_budgeted, setup, teardown) {
    start_tracking("CLIENT TRACKING ON BCAST\r\n");
    assert_closing_reader_is_budgeted();
}
