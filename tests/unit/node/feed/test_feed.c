/* The change feed: readers at the end and behind, the bound of the history, gaps. */
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/prng.h"
#include "node/feed/feed.h"
#include "node/feed/feed_history.h"
#include "node/machine/catalog/projects.h"
#include "node/machine/codec/project_name.h"
#include "tests/unit/test.h"

enum { HISTORY = 256 * 1024, TEXT = 64 * 1024, SHOWN = 20 /* characters of a key */ };

/* A reader that writes down what it is told. */
struct witness {
    struct feed_reader reader;
    struct feed_interest interest;
    unsigned patience; /* events that it takes until it refuses */
    uint64_t settled;
    unsigned lost;
    enum feed_loss loss;
    uint64_t lost_at;
    size_t size;
    char text[TEXT];
};

static struct {
    struct feed *feed;
    struct projects projects;
    struct machine_events events;
    uint64_t index;
    uint64_t now_ms;
} t;

static bool on_event(void *data, const struct machine_event *event) {
    struct witness *witness = data;
    if (witness->patience == 0) {
        return false;
    }
    witness->patience--;
    witness->size += (size_t)snprintf(witness->text + witness->size, TEXT - witness->size,
                                      "%llu:%.*s ", (unsigned long long)event->index,
                                      (int)(event->key.size < SHOWN ? event->key.size : SHOWN),
                                      (const char *)event->key.data);
    assert_true(witness->size < TEXT);
    return true;
}

static void on_settled(void *data, uint64_t index) {
    struct witness *witness = data;
    witness->settled = index;
}

static void on_lost(void *data, enum feed_loss loss, uint64_t index) {
    struct witness *witness = data;
    witness->lost++;
    witness->loss = loss;
    witness->lost_at = index;
}

static const struct feed_listener listener = {on_event, on_settled, on_lost, NULL};

static int setup(void **state) {
    (void)state;
    memset(&t, 0, sizeof t);
    t.feed = feed_new(2, HISTORY);
    t.events.limit_bytes = HISTORY;
    return 0;
}

static int teardown(void **state) {
    (void)state;
    feed_free(t.feed);
    machine_events_free(&t.events);
    projects_free(&t.projects);
    return 0;
}

static struct witness *witness_new(void) {
    struct witness *witness = mem_zalloc(1, sizeof *witness);
    witness->reader.listener = &listener;
    witness->reader.data = witness;
    witness->patience = UINT32_MAX;
    return witness;
}

static const struct feed_topic all_keys = {.space = FEED_KEYS};

static uint64_t witness_open(struct witness *witness, unsigned shard, struct slice project) {
    uint64_t index = feed_reader_open(t.feed, &witness->reader, shard, project);
    feed_interest_add(&witness->reader, &witness->interest, all_keys, true);
    return index;
}

static bool witness_open_from(struct witness *witness, unsigned shard, struct slice project,
                              uint64_t index) {
    bool is_open = feed_reader_open_from(t.feed, &witness->reader, shard, project, index);
    feed_interest_add(&witness->reader, &witness->interest, all_keys, true);
    return is_open;
}

static void witness_free(struct witness *witness) {
    feed_reader_close(&witness->reader);
    mem_free(witness);
}

static void expect(struct witness *witness, const char *text) {
    assert_string_equal(witness->text, text);
    witness->text[0] = '\0';
    witness->size = 0;
}

static void record(const char *project, const char *key) {
    struct project *found = projects_find(&t.projects, slice_of(project));
    if (found == NULL) {
        found = projects_add(&t.projects, slice_of(project), t.projects.count + 1);
    }
    machine_event_record(&t.events, found, MACHINE_EVENT_SET, slice_of(key));
}

static void hand_over(void) {
    feed_add_applied_events(t.feed, 0, &t.events, t.index, t.now_ms);
    machine_events_free(&t.events);
    t.events = (struct machine_events){.limit_bytes = HISTORY};
}

/* An entry of its own. */
static void happen(const char *project, const char *key) {
    t.events.index = ++t.index;
    record(project, key);
    hand_over();
}

/* Fills the history with entries of about 1 KiB until `bytes` have come. */
static void happen_much(size_t bytes) {
    static char key[1000];
    memset(key, 'x', sizeof key - 1);
    for (size_t sum = 0; sum < bytes; sum += sizeof key) {
        happen("noise", key);
    }
}

TEST_WITH(readers_and_history_follow_a_split, setup, teardown) {
    struct witness *all[] = {witness_new(), witness_new(), witness_new()};
    struct slot_map slots = {.n_bootstrap_shards = 1};
    uint16_t slot = (uint16_t)project_slot(slice_of("goes"));
    witness_open(all[0], 0, slice_of("goes"));
    witness_open(all[1], 0, slice_of("stays"));
    happen("goes", "a");
    happen("stays", "b");
    assert_true(slot_map_record_split(&slots, 1, (struct split){0, slot, slot, false, t.index}));
    feed_move_to_child(t.feed, &slots, 1);
    t.events.index = t.index + 1;
    record("goes", "c");
    feed_add_applied_events(t.feed, 1, &t.events, t.index + 1, t.now_ms);
    machine_events_free(&t.events);
    t.events = (struct machine_events){.limit_bytes = HISTORY};
    happen("stays", "d");
    assert_true(witness_open_from(all[2], 1, slice_of("goes"), 0));
    feed_reader_catch_up(&all[2]->reader);
    for (unsigned i = 0; i < 3; i++) {
        expect(all[i], i == 1 ? "2:b 3:d " : "1:a 3:c ");
        witness_free(all[i]);
    }
    slot_map_free(&slots);
}

TEST_WITH(at_the_end, setup, teardown) {
    struct witness *w = witness_new();
    struct witness *other = witness_new();
    happen("p", "before");
    assert_int_equal(witness_open(w, 0, slice_of("p")), 1);
    assert_int_equal(witness_open(other, 0, slice_of("q")), 1);
    assert_true(slice_equal(feed_reader_project(&w->reader), slice_of("p")));
    happen("p", "a");
    expect(w, "2:a ");
    assert_int_equal(w->settled, 2);
    assert_int_equal(other->settled, 0);
    happen("q", "b");
    t.events.index = ++t.index;
    record("p", "c");
    record("q", "d");
    record("p", "e");
    t.events.index = ++t.index;
    record("p", "f");
    hand_over();
    expect(w, "4:c 4:e 5:f ");
    expect(other, "3:b 4:d ");
    assert_int_equal(w->settled, 5);
    assert_int_equal(other->settled, 5);
    /* An entry without events moves the index on. */
    feed_add_applied_events(t.feed, 0, &t.events, ++t.index, t.now_ms);
    assert_int_equal(feed_index(t.feed, 0), 6);
    assert_int_equal(feed_index(t.feed, 1), 0);
    feed_reader_close(&w->reader);
    feed_reader_close(&w->reader);
    happen("p", "g");
    expect(w, "");
    witness_free(w);
    witness_free(other);
}

/* What a node without a replica does: shard 1 gets the events of shard 0 behind `after`. */
static void carry_over(uint64_t after) {
    struct buffer events = {0};
    uint64_t since = feed_export(t.feed, 0, after, &events);
    assert_true(machine_events_are_valid(buffer_slice(&events), t.index));
    feed_import(t.feed, 1, since, buffer_slice(&events), t.index, t.now_ms);
    buffer_free(&events);
}

TEST_WITH(events_of_another_node_come_once, setup, teardown) {
    struct witness *w = witness_new();
    witness_open(w, 1, slice_of("p"));
    happen("p", "a");
    happen("q", "b");
    carry_over(0);
    expect(w, "1:a ");
    happen("p", "c");
    carry_over(0); /* as after a question that was asked again */
    expect(w, "3:c ");
    carry_over(1);
    expect(w, "");
    assert_int_equal(w->lost, 0);
    assert_int_equal(feed_index(t.feed, 1), 3);
    witness_free(w);
    feed_drop_history(t.feed, 1);
    assert_int_equal(feed_index(t.feed, 1), 0);
}

TEST_WITH(events_that_another_node_has_dropped_are_a_gap, setup, teardown) {
    struct witness *w = witness_new();
    witness_open(w, 1, slice_of("noise"));
    happen_much(2 * HISTORY);
    carry_over(0);
    assert_true(w->lost > 0);
    assert_int_equal(feed_index(t.feed, 1), t.index);
    witness_free(w);
}

TEST_WITH(from_the_history, setup, teardown) {
    struct witness *w = witness_new();
    feed_restart(t.feed, 0, 10);
    t.index = 10;
    happen("p", "a");
    happen("q", "b");
    t.events.index = ++t.index;
    record("p", "c");
    record("p", "d");
    hand_over();
    assert_false(witness_open_from(w, 0, slice_of("p"), 9));
    assert_false(feed_reader_is_open(&w->reader));
    assert_int_equal(feed_oldest_index(t.feed, 0, slice_of("p")), 10);

    assert_true(witness_open_from(w, 0, slice_of("p"), 10));
    assert_true(feed_reader_is_behind(&w->reader));
    happen("p", "e"); /* not yet, since it is behind */
    expect(w, "");
    feed_reader_catch_up(&w->reader);
    assert_false(feed_reader_is_behind(&w->reader));
    expect(w, "11:a 13:c 13:d 14:e ");
    assert_int_equal(w->settled, 14);
    happen("p", "f");
    expect(w, "15:f ");
    feed_reader_close(&w->reader);

    assert_true(witness_open_from(w, 0, slice_of("p"), 12));
    feed_reader_catch_up(&w->reader);
    expect(w, "13:c 13:d 14:e 15:f ");
    feed_reader_close(&w->reader);

    assert_true(witness_open_from(w, 0, slice_of("p"), 15));
    assert_false(feed_reader_is_behind(&w->reader));
    witness_free(w);
}

/* A client that comes from a replica which was further ahead. */
TEST_WITH(from_ahead, setup, teardown) {
    struct witness *w = witness_new();
    happen("p", "a");
    assert_true(witness_open_from(w, 0, slice_of("p"), 3));
    happen("p", "b");
    happen("p", "c");
    expect(w, "");
    happen("p", "d");
    expect(w, "4:d ");
    feed_reader_close(&w->reader);
    /* A snapshot up to where it is has nothing that it has not seen ... */
    assert_true(witness_open_from(w, 0, slice_of("p"), 20));
    feed_restart(t.feed, 0, 20);
    assert_int_equal(w->lost, 0);
    t.index = 20;
    happen("p", "e");
    expect(w, "21:e ");
    feed_reader_close(&w->reader);
    /* ... one that goes further has. */
    assert_true(witness_open_from(w, 0, slice_of("p"), 30));
    feed_restart(t.feed, 0, 31);
    assert_int_equal(w->lost, 1);
    assert_int_equal(w->loss, FEED_GAP);
    assert_int_equal(w->lost_at, 31);
    assert_false(feed_reader_is_open(&w->reader));
    witness_free(w);
}

TEST_WITH(refusals, setup, teardown) {
    struct witness *w = witness_new();
    struct witness *quick = witness_new();
    witness_open(w, 0, slice_of("p"));
    witness_open(quick, 0, slice_of("p"));
    w->patience = 1;
    t.events.index = ++t.index;
    record("p", "a");
    record("q", "x");
    record("p", "b");
    record("p", "c");
    hand_over();
    expect(w, "1:a ");
    assert_int_equal(w->settled, 0);
    assert_true(feed_reader_is_behind(&w->reader));
    happen("p", "d");
    expect(quick, "1:a 1:b 1:c 2:d ");
    w->patience = 2;
    feed_reader_catch_up(&w->reader);
    expect(w, "1:b 1:c ");
    assert_int_equal(w->settled, 0);
    feed_reader_catch_up(&w->reader);
    expect(w, "");
    w->patience = 9;
    feed_reader_catch_up(&w->reader);
    expect(w, "2:d ");
    assert_int_equal(w->settled, 2);
    assert_false(feed_reader_is_behind(&w->reader));
    witness_free(w);
    witness_free(quick);
}

TEST_WITH(the_history_is_bounded, setup, teardown) {
    struct witness *slow = witness_new();
    struct witness *skipping = witness_new();
    struct witness *live = witness_new();
    skipping->reader.may_skip = true;
    struct witness *both[] = {slow, skipping};
    for (unsigned i = 0; i < 2; i++) {
        witness_open(both[i], 0, slice_of("noise"));
        both[i]->patience = 0;
    }
    witness_open(live, 0, slice_of("p"));
    happen("p", "a");
    happen_much(HISTORY / 2);
    assert_int_equal(slow->lost, 0);
    happen_much(3 * HISTORY);
    assert_true(feed_bytes(t.feed) <= HISTORY);
    assert_true(feed_bytes(t.feed) > HISTORY / 2);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(both[i]->lost, 1);
        assert_int_equal(both[i]->loss, FEED_TOO_SLOW);
        assert_false(feed_reader_is_open(&both[i]->reader));
    }
    uint64_t oldest = feed_oldest_index(t.feed, 0, slice_of("noise"));
    assert_int_equal(oldest, feed_oldest_of_all(t.feed, 0));
    assert_true(oldest >= slow->lost_at && oldest < t.index);
    expect(live, "1:a ");
    assert_int_equal(live->lost, 0);
    /* What is there is whole. */
    assert_false(witness_open_from(slow, 0, slice_of("noise"), oldest - 1));
    assert_true(witness_open_from(slow, 0, slice_of("noise"), oldest));
    slow->patience = 1;
    feed_reader_catch_up(&slow->reader);
    assert_int_equal(strtoull(slow->text, NULL, 10), oldest + 1);
    witness_free(slow);
    witness_free(skipping);
    witness_free(live);
}

/* A flood pushes out its own past. Who reads a project that wrote little resumes, and is not lost
 * while it is slow. */
TEST_WITH(a_flood_keeps_others, setup, teardown) {
    struct witness *quiet = witness_new();
    struct witness *slow = witness_new();
    struct witness *silent = witness_new();
    witness_open(slow, 0, slice_of("quiet"));
    slow->patience = 0;
    happen("quiet", "a");
    happen_much(2 * HISTORY);
    happen("quiet", "b");
    happen_much(4 * HISTORY);
    happen("quiet", "c");
    assert_false(witness_open_from(quiet, 0, slice_of("noise"), 1));
    assert_true(witness_open_from(quiet, 0, slice_of("quiet"), 1));
    feed_reader_catch_up(&quiet->reader);
    assert_non_null(strstr(quiet->text, ":b "));
    assert_non_null(strstr(quiet->text, ":c "));
    assert_null(strstr(quiet->text, ":a "));
    assert_int_equal(slow->lost, 0);
    slow->patience = 9;
    feed_reader_catch_up(&slow->reader);
    assert_memory_equal(slow->text, "1:a ", 4);
    assert_non_null(strstr(slow->text, ":c "));
    /* Nothing happened there, so nothing is lost. */
    assert_true(witness_open_from(silent, 0, slice_of("silent"), 0));
    witness_free(quiet);
    witness_free(slow);
    witness_free(silent);
}

/* What nobody has come for in minutes makes room for what happens today. */
TEST_WITH(old_events_go_first, setup, teardown) {
    struct witness *w = witness_new();
    happen("quiet", "a");
    t.now_ms += FEED_EVICT_FIRST_AGE_MS;
    happen("quiet", "b");
    assert_true(witness_open_from(w, 0, slice_of("quiet"), 0));
    feed_reader_close(&w->reader);
    happen("other", "c");
    t.now_ms += FEED_EVICT_FIRST_AGE_MS - 1;
    happen_much(2 * HISTORY);
    assert_int_equal(feed_oldest_index(t.feed, 0, slice_of("quiet")), 0);
    t.now_ms++;
    happen_much(HISTORY / 8);
    assert_int_equal(feed_oldest_index(t.feed, 0, slice_of("quiet")), 2);
    assert_int_equal(feed_oldest_index(t.feed, 0, slice_of("other")), 3);
    assert_false(witness_open_from(w, 0, slice_of("quiet"), 1));
    witness_free(w);
}

/* Several floods share what there is. */
TEST_WITH(floods_share, setup, teardown) {
    static const char *const names[] = {"one", "two", "three"};
    static char key[200];
    memset(key, 'x', sizeof key - 1);
    uint64_t began = 0;
    for (unsigned i = 0; i < 20000; i++) {
        began = i == 20000 - 600 ? t.index : began;
        happen(i % 16 < 14 ? "one" : names[i % 16 - 13], key);
    }
    /* The last 37 events of the slow ones, and then some. */
    for (unsigned i = 1; i < 3; i++) {
        assert_true(feed_oldest_index(t.feed, 0, slice_of(names[i])) <= began);
    }
    assert_true(feed_oldest_index(t.feed, 0, slice_of("one")) > began - 600);
}

/* As many projects as a shard may have, with an event each: memory stays bounded, and each is told
 * the event or the loss. */
TEST_WITH(many_projects, setup, teardown) {
    enum { MANY = 100000 };
    char name[16];
    for (unsigned i = 0; i < MANY; i++) {
        snprintf(name, sizeof name, "p%u", i);
        happen(name, "k");
        assert_true(feed_bytes(t.feed) <= HISTORY);
    }
    struct witness *w = witness_new();
    unsigned kept = 0;
    for (unsigned i = 0; i < MANY; i++) {
        snprintf(name, sizeof name, "p%u", i);
        if (witness_open_from(w, 0, slice_of(name), i)) {
            feed_reader_catch_up(&w->reader);
            assert_int_equal(strtoull(w->text, NULL, 10), i + 1);
            w->size = 0;
            w->text[0] = '\0';
            feed_reader_close(&w->reader);
            kept++;
        } else {
            assert_true(feed_oldest_index(t.feed, 0, slice_of(name)) > i);
        }
    }
    assert_true(kept > HISTORY / 400);
    witness_free(w);
}

/* A snapshot, or more events at once than a job may hold. */
TEST_WITH(gaps, setup, teardown) {
    for (unsigned i = 0; i < 2; i++) {
        struct witness *strict = witness_new();
        struct witness *behind = witness_new();
        struct witness *skipping = witness_new();
        struct witness *elsewhere = witness_new();
        skipping->reader.may_skip = true;
        behind->reader.may_skip = true;
        behind->patience = 0;
        witness_open(strict, 0, slice_of("p"));
        witness_open(behind, 0, slice_of("p"));
        witness_open(skipping, 0, slice_of("p"));
        witness_open(elsewhere, 1, slice_of("other"));
        happen("p", "a");
        t.index += 100;
        if (i == 0) {
            feed_restart(t.feed, 0, t.index);
        } else {
            t.events.lost = true;
            hand_over();
        }
        assert_int_equal(strict->lost, 1);
        assert_int_equal(strict->loss, FEED_GAP);
        assert_int_equal(strict->lost_at, t.index);
        assert_false(feed_reader_is_open(&strict->reader));
        assert_int_equal(skipping->lost, 1);
        assert_int_equal(elsewhere->lost, 0);
        assert_int_equal(feed_oldest_index(t.feed, 0, slice_of("p")), t.index);
        assert_int_equal(feed_oldest_of_all(t.feed, 0), t.index);
        assert_int_equal(feed_bytes(t.feed), 0);
        behind->patience = 9;
        skipping->size = 0;
        happen("p", "b");
        char expected[32];
        snprintf(expected, sizeof expected, "%llu:b ", (unsigned long long)t.index);
        expect(behind, expected);
        expect(skipping, expected);
        witness_free(strict);
        witness_free(behind);
        witness_free(skipping);
        witness_free(elsewhere);
    }
}

/* More happened to one project than a portion may tell: only its own readers are lost. */
TEST_WITH(gap_of_one_project, setup, teardown) {
    struct witness *strict = witness_new();
    struct witness *behind = witness_new();
    struct witness *skipping = witness_new();
    struct witness *other = witness_new();
    skipping->reader.may_skip = true;
    behind->patience = 0;
    witness_open(strict, 0, slice_of("loud"));
    witness_open(behind, 0, slice_of("loud"));
    witness_open(skipping, 0, slice_of("loud"));
    witness_open(other, 0, slice_of("p"));
    happen("loud", "a");
    happen("p", "b");
    t.events.index = ++t.index;
    for (unsigned i = 0; i < HISTORY; i++) {
        record("loud", "k");
    }
    record("p", "c");
    skipping->size = 0;
    strict->patience = skipping->patience = 0;
    hand_over();
    expect(other, "2:b 3:c ");
    assert_int_equal(other->lost + skipping->lost, 1);
    assert_true(feed_reader_is_open(&skipping->reader));
    struct witness *gone[] = {strict, behind};
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(gone[i]->lost, 1);
        assert_int_equal(gone[i]->loss, FEED_GAP);
        assert_int_equal(gone[i]->lost_at, 3);
        assert_false(feed_reader_is_open(&gone[i]->reader));
    }
    assert_int_equal(feed_oldest_index(t.feed, 0, slice_of("loud")), 3);
    assert_int_equal(feed_oldest_index(t.feed, 0, slice_of("p")), 0);
    skipping->patience = 9;
    skipping->size = 0;
    happen("loud", "d");
    expect(skipping, "4:d ");
    witness_free(strict);
    witness_free(behind);
    witness_free(skipping);
    witness_free(other);
}

/* The replica falls back, and installs a snapshot whose events it has already delivered. */
TEST_WITH(a_snapshot_of_delivered_events_causes_no_gap, setup, teardown) {
    struct witness *w = witness_new();
    happen("p", "a");
    happen("p", "b");
    assert_true(witness_open_from(w, 0, slice_of("p"), 0));
    feed_reader_catch_up(&w->reader);
    feed_restart(t.feed, 0, 1);
    feed_restart(t.feed, 0, 2);
    assert_int_equal(w->lost, 0);
    assert_int_equal(feed_oldest_index(t.feed, 0, slice_of("p")), 0);
    assert_int_equal(feed_index(t.feed, 0), 2);
    happen("p", "c");
    expect(w, "1:a 2:b 3:c ");
    witness_free(w);
}

/* A long catch-up is done in steps. */
TEST_WITH(runs_are_bounded, setup, teardown) {
    feed_free(t.feed);
    t.feed = feed_new(1, 8 * FEED_RUN_BYTES);
    struct witness *w = witness_new();
    happen_much(4 * FEED_RUN_BYTES);
    happen("noise", "a");
    assert_true(witness_open_from(w, 0, slice_of("noise"), 0));
    unsigned runs = 0;
    while (feed_reader_is_behind(&w->reader)) {
        feed_reader_catch_up(&w->reader);
        runs++;
    }
    assert_in_range(runs, 4, 6);
    assert_non_null(strstr(w->text, ":a "));
    witness_free(w);
}

TEST_WITH(off, setup, teardown) {
    struct feed *off = feed_new(1, 0);
    assert_false(feed_is_on(off));
    assert_false(feed_is_on(NULL));
    feed_restart(off, 0, 5);
    t.events.index = 6;
    record("p", "a");
    feed_add_applied_events(off, 0, &t.events, 6, 0);
    assert_int_equal(feed_bytes(off), 0);
    feed_free(off);
}

/* Random portions, readers that come, refuse, go on and resume: each sees every event of its
 * project behind its index once and in order, until it is told of a loss. */

enum { MODEL_EVENTS = 20000, MODEL_READERS = 8, MODEL_PROJECTS = 3 };

struct model_reader {
    struct feed_reader reader;
    struct feed_interest interest;
    unsigned project;
    unsigned next; /* place in the list of all events that it has to see next */
    unsigned patience;
    bool lost;
};

static struct {
    uint64_t indexes[MODEL_EVENTS];
    unsigned projects[MODEL_EVENTS];
    unsigned n;
    struct model_reader readers[MODEL_READERS];
} model;

static const char *const model_names[MODEL_PROJECTS] = {"a", "b", "ab"};

/* The next event of the reader's project at or behind `from`. */
static unsigned model_next(unsigned project, unsigned from) {
    while (from < model.n && model.projects[from] != project) {
        from++;
    }
    return from;
}

static bool model_on_event(void *data, const struct machine_event *event) {
    struct model_reader *reader = data;
    if (reader->patience == 0) {
        return false;
    }
    reader->patience--;
    reader->next = model_next(reader->project, reader->next);
    assert_true(reader->next < model.n);
    assert_int_equal(event->index, model.indexes[reader->next]);
    assert_int_equal(bytes_get_u32(event->key.data), reader->next);
    reader->next++;
    return true;
}

static void model_on_settled(void *data, uint64_t index) {
    struct model_reader *reader = data;
    reader->next = model_next(reader->project, reader->next);
    assert_true(reader->next == model.n || model.indexes[reader->next] > index);
}

static void model_on_lost(void *data, enum feed_loss loss, uint64_t index) {
    struct model_reader *reader = data;
    (void)loss;
    reader->next = model_next(reader->project, reader->next);
    assert_true(reader->next < model.n && model.indexes[reader->next] <= index);
    reader->lost = true;
}

static const struct feed_listener model_listener = {model_on_event, model_on_settled, model_on_lost,
                                                    NULL};

static void model_portion(struct prng *prng) {
    static uint8_t key[3000];
    unsigned n = 1 + (unsigned)prng_below(prng, prng_below(prng, 20) == 0 ? 60 : 5);
    t.events.index = ++t.index;
    for (unsigned i = 0; i < n && model.n < MODEL_EVENTS; i++) {
        unsigned project = (unsigned)prng_below(prng, MODEL_PROJECTS);
        struct slice name = slice_of(model_names[project]);
        struct project *found = projects_find(&t.projects, name);
        found = found != NULL ? found : projects_add(&t.projects, name, t.projects.count + 1);
        bytes_put_u32(key, model.n);
        size_t size = 4 + prng_below(prng, prng_below(prng, 10) == 0 ? sizeof key - 4 : 30);
        if (prng_below(prng, 4) == 0) {
            t.events.index = ++t.index;
        }
        model.projects[model.n] = project;
        model.indexes[model.n++] = t.index;
        machine_event_record(&t.events, found, MACHINE_EVENT_SET, slice_make(key, size));
    }
    hand_over();
}

/* Nobody is told of a loss that is none: something of the project happened at that index. */
static void model_check_loss(unsigned project, uint64_t index) {
    unsigned next = model_next(project, 0);
    while (next < model.n && model.indexes[next] < index) {
        next = model_next(project, next + 1);
    }
    assert_true(index == 0 || (next < model.n && model.indexes[next] == index));
}

static void model_open(struct prng *prng, struct model_reader *reader) {
    *reader = (struct model_reader){.project = (unsigned)prng_below(prng, MODEL_PROJECTS)};
    uint64_t oldest = feed_oldest_index(t.feed, 0, slice_of(model_names[reader->project]));
    model_check_loss(reader->project, oldest);
    reader->reader.listener = &model_listener;
    reader->reader.data = reader;
    struct slice name = slice_of(model_names[reader->project]);
    uint64_t index = oldest + prng_below(prng, t.index - oldest + 3);
    if (prng_below(prng, 3) == 0) {
        index = feed_reader_open(t.feed, &reader->reader, 0, name);
        assert_int_equal(index, t.index);
    } else {
        assert_true(feed_reader_open_from(t.feed, &reader->reader, 0, name, index));
    }
    feed_interest_add(&reader->reader, &reader->interest, all_keys, true);
    while (reader->next < model.n && model.indexes[reader->next] <= index) {
        reader->next++;
    }
    /* One from ahead sees nothing up to its index, whatever comes. */
    if (index > t.index) {
        feed_reader_close(&reader->reader);
    }
}

TEST_WITH(random_readers, setup, teardown) {
    for (uint64_t seed = 1; seed <= 30; seed++) {
        struct prng prng;
        teardown(NULL);
        setup(NULL);
        memset(&model, 0, sizeof model);
        prng_seed(&prng, seed);
        for (unsigned step = 0; step < 3000; step++) {
            struct model_reader *reader = &model.readers[prng_below(&prng, MODEL_READERS)];
            switch (prng_below(&prng, 5)) {
            case 0:
            case 1:
                t.now_ms += prng_below(&prng, FEED_EVICT_FIRST_AGE_MS / 100);
                model_portion(&prng);
                break;
            case 2:
                if (!feed_reader_is_open(&reader->reader)) {
                    model_open(&prng, reader);
                } else if (prng_below(&prng, 10) == 0) {
                    feed_reader_close(&reader->reader);
                }
                break;
            case 3:
                reader->patience = (unsigned)prng_below(&prng, 30);
                break;
            default:
                reader->patience += (unsigned)prng_below(&prng, 100);
                feed_reader_catch_up(&reader->reader);
                break;
            }
            assert_true(feed_bytes(t.feed) <= HISTORY);
        }
        for (unsigned i = 0; i < MODEL_READERS; i++) {
            struct model_reader *reader = &model.readers[i];
            reader->patience = UINT32_MAX;
            while (feed_reader_is_behind(&reader->reader)) {
                feed_reader_catch_up(&reader->reader);
            }
            if (feed_reader_is_open(&reader->reader)) {
                assert_int_equal(model_next(reader->project, reader->next), model.n);
            }
            feed_reader_close(&reader->reader);
        }
    }
}
