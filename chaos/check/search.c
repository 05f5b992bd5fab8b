#include "chaos/check/search.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/hash_table.h"
#include "base/mem.h"

enum { FEW = 64 /* This many unknown operations are tracked in a bit set. */ };
#define NEVER UINT64_MAX

/* A call or return in a list ordered by time. Placing an operation unlinks its entries. */
struct entry {
    const struct op *op;
    struct entry *next;
    struct entry *before;
    struct entry *end; /* a call's return; NULL for a return */
    uint64_t at;
    uint64_t wanted_by; /* the time by which a call's value must have been written */
    uint64_t seen_at;   /* the last time at which the value was still there */
    uint64_t mark[2];   /* the operation's Zobrist hash */
};

struct maybe {
    const struct op *op;
    uint64_t start;
    size_t order;
    uint64_t mark[2];
    bool used;
};

/* A memoized pair: the hash of the placed operations and the state, and the unknown operations
 * used. */
struct pair {
    uint64_t key[2]; /* both 0: empty */
    uint64_t used;
};

/* The next alternative to try. Calls come first, then spontaneous changes, then unknown
 * operations. */
struct alternative {
    size_t call;
    size_t pass;
    size_t maybe;
};

struct frame {
    struct entry *call; /* This or `maybe` was placed. Both are NULL for a spontaneous change. */
    struct maybe *maybe;
    bool is_only_way;
    struct alternative next; /* the alternative to try after backtracking */
    struct model_state before;
};

/* Calls that can come next, in the order in which to try them. */
struct candidate {
    struct entry *call;
    unsigned others_before;
};

/* The writes and reads of one value. */
struct zone {
    struct hash_node node; /* its hash is the number of the text */
    unsigned writers;
    uint64_t first_end;  /* earliest end of a read, or NEVER */
    uint64_t last_start; /* latest start of a read, or 0 */
};

struct search {
    const struct model *model;
    const struct model_context *context;
    const struct search_limits *limits;
    struct search_result *result;
    struct entry head;
    struct entry *entries;
    struct candidate *candidates;
    size_t n_candidates;
    struct zone *zones;
    struct hash_table zones_by_text;
    struct maybe *maybes; /* by start */
    size_t n_known;
    size_t n_maybes;
    struct frame *frames;
    size_t depth;
    size_t capacity;
    /* Open addressing instead of base/hash_table.h, because the memory per pair limits the search.
     */
    struct pair *pairs;
    size_t slots;
    size_t n_pairs;
    struct model_state state;
    uint64_t placed[2];
    uint64_t used;
    size_t n_placed; /* excludes unknown operations */
    size_t best;
};

static uint64_t mix(uint64_t x) {
    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
    return x ^ x >> 31;
}

/* --- zones ------------------------------------------------------------------------------------ */

static struct zone *zone_of(const struct search *search, uint32_t text) {
    return HASH_FIND(struct zone, &search->zones_by_text, node, text);
}

static void zone_add(struct search *search, uint32_t text, const struct op_times *reader) {
    if (text == 0) {
        return;
    }
    struct zone *zone = zone_of(search, text);
    if (zone == NULL) {
        zone = &search->zones[search->zones_by_text.count];
        zone->first_end = NEVER;
        hash_table_insert(&search->zones_by_text, &zone->node, text);
    }
    if (reader == NULL) {
        zone->writers++;
        return;
    }
    zone->first_end = reader->end < zone->first_end ? reader->end : zone->first_end;
    zone->last_start = reader->start > zone->last_start ? reader->start : zone->last_start;
}

static void find_zones(struct search *search, const struct op_times *times, size_t n) {
    search->zones = mem_zalloc(2 * n + 1, sizeof *search->zones);
    for (size_t i = 0; i < n; i++) {
        zone_add(search, times[i].writes, NULL);
        zone_add(search, times[i].reads, &times[i]);
    }
}

/* Returns the time by which the operation must be placed. With an unknown outcome, that is the end
 * of the first read of its unique value. */
static uint64_t end_of(const struct search *search, const struct op_times *times) {
    if (times->end != NEVER || times->writes == 0) {
        return times->end;
    }
    const struct zone *zone = zone_of(search, times->writes);
    ASSERT(zone != NULL);
    return zone->writers == 1 && zone->first_end >= times->start ? zone->first_end : times->end;
}

static void set_times(const struct search *search, struct entry *call, uint32_t writes) {
    const struct zone *zone = writes != 0 ? zone_of(search, writes) : NULL;
    call->wanted_by = call->end->at;
    call->seen_at = call->at;
    if (zone != NULL && zone->writers == 1) {
        call->wanted_by = zone->first_end < call->wanted_by ? zone->first_end : call->wanted_by;
        call->seen_at = zone->last_start > call->seen_at ? zone->last_start : call->seen_at;
    }
}

/* --- the list --------------------------------------------------------------------------------- */

/* At equal times a call sorts before a return, so the two operations overlap. */
static int by_time(const void *left, const void *right) {
    const struct entry *a = *(const struct entry *const *)left;
    const struct entry *b = *(const struct entry *const *)right;
    if (a->at != b->at) {
        return a->at < b->at ? -1 : 1;
    }
    if ((a->end == NULL) != (b->end == NULL)) {
        return a->end != NULL ? -1 : 1;
    }
    return a < b ? -1 : a > b ? 1 : 0;
}

static int maybe_by_start(const void *left, const void *right) {
    const struct maybe *a = left;
    const struct maybe *b = right;
    if (a->start != b->start) {
        return a->start < b->start ? -1 : 1;
    }
    return a->order < b->order ? -1 : a->order > b->order ? 1 : 0;
}

static void link_entries(struct search *search, struct entry **order, size_t n) {
    struct entry *last = &search->head;
    for (size_t i = 0; i < n; i++) {
        order[i]->before = last;
        last->next = order[i];
        last = order[i];
    }
    last->next = NULL;
}

static void init_search(struct search *search, const struct op *const *ops, size_t n) {
    struct op_times *times = mem_zalloc(n + 1, sizeof *times);
    for (size_t i = 0; i < n; i++) {
        times[i] = search->model->times(ops[i]);
    }
    find_zones(search, times, n);
    search->entries = mem_zalloc(2 * n + 1, sizeof *search->entries);
    search->candidates = mem_zalloc(n + 1, sizeof *search->candidates);
    search->maybes = mem_zalloc(n + 1, sizeof *search->maybes);
    struct entry **order = mem_zalloc(2 * n + 1, sizeof *order);
    size_t n_entries = 0;
    for (size_t i = 0; i < n; i++) {
        uint64_t mark[2] = {mix(2 * i + 1), mix(~(2 * i))};
        uint64_t ends = end_of(search, &times[i]);
        if (ends == NEVER) {
            search->maybes[search->n_maybes++] = (struct maybe){
                .op = ops[i], .start = times[i].start, .order = i, .mark = {mark[0], mark[1]}};
            continue;
        }
        struct entry *call = &search->entries[n_entries];
        struct entry *end = call + 1;
        *call = (struct entry){.op = ops[i], .end = end, .at = times[i].start};
        *end = (struct entry){.op = ops[i], .at = ends};
        memcpy(call->mark, mark, sizeof mark);
        set_times(search, call, times[i].writes);
        order[n_entries++] = call;
        order[n_entries++] = end;
    }
    search->n_known = n_entries / 2;
    qsort(order, n_entries, sizeof(struct entry *), by_time);
    qsort(search->maybes, search->n_maybes, sizeof *search->maybes, maybe_by_start);
    link_entries(search, order, n_entries);
    mem_free(order);
    mem_free(times);
}

static void unlink_entry(struct entry *entry) {
    entry->before->next = entry->next;
    if (entry->next != NULL) {
        entry->next->before = entry->before;
    }
}

static void relink_entry(struct entry *entry) {
    entry->before->next = entry;
    if (entry->next != NULL) {
        entry->next->before = entry;
    }
}

/* --- memoization ------------------------------------------------------------------------------ */

static void pair_key(const uint64_t placed[2], const struct model_state *state, uint64_t key[2]) {
    key[0] = placed[0];
    key[1] = placed[1];
    size_t n = MODEL_STATE / 8;
    while (n > 0 && state->words[n - 1] == 0) {
        n--;
    }
    for (size_t i = 0; i < n; i++) {
        key[0] = mix(key[0] + state->words[i] + UINT64_C(0x9e3779b97f4a7c15));
        key[1] = (key[1] ^ state->words[i]) * UINT64_C(0xd6e8feb86659fd93);
        key[1] ^= key[1] >> 32;
    }
    key[0] |= 1; /* 0 marks an empty slot */
}

static void pairs_grow(struct search *search) {
    struct pair *old = search->pairs;
    size_t n = search->slots;
    search->slots = n == 0 ? 1024 : 2 * n;
    search->pairs = mem_zalloc(search->slots, sizeof *search->pairs);
    for (size_t i = 0; i < n; i++) {
        size_t at = (size_t)(old[i].key[0] >> 1) & (search->slots - 1);
        if (old[i].key[0] == 0) {
            continue;
        }
        while (search->pairs[at].key[0] != 0) {
            at = (at + 1) & (search->slots - 1);
        }
        search->pairs[at] = old[i];
    }
    mem_free(old);
}

/* Returns false if this pair was already tried with a subset of these unknown operations. */
static bool remember(struct search *search, const uint64_t placed[2], uint64_t used,
                     const struct model_state *state) {
    uint64_t key[2];
    if (2 * search->n_pairs >= search->slots) {
        pairs_grow(search);
    }
    pair_key(placed, state, key);
    size_t at = (size_t)(key[0] >> 1) & (search->slots - 1);
    for (; search->pairs[at].key[0] != 0; at = (at + 1) & (search->slots - 1)) {
        struct pair *pair = &search->pairs[at];
        if (pair->key[0] != key[0] || pair->key[1] != key[1]) {
            continue;
        }
        if ((pair->used & ~used) == 0) {
            return false;
        }
        if ((used & ~pair->used) == 0) {
            pair->used = used; /* The new pair subsumes the old one. */
            return true;
        }
    }
    search->pairs[at] = (struct pair){.key = {key[0], key[1]}, .used = used};
    search->n_pairs++;
    return true;
}

/* --- steps ------------------------------------------------------------------------------------ */

static struct frame *push(struct search *search) {
    if (search->depth == search->capacity) {
        search->capacity = search->capacity == 0 ? 256 : 2 * search->capacity;
        search->frames = mem_realloc(search->frames, search->capacity * sizeof *search->frames);
    }
    struct frame *frame = &search->frames[search->depth++];
    memset(frame, 0, sizeof *frame);
    frame->before = search->state;
    return frame;
}

static enum step try_step(struct search *search, const struct entry *call,
                          struct model_state *next) {
    *next = search->state;
    search->result->steps++;
    return search->model->step(search->context, call->op, next);
}

static void place_known(struct search *search, struct entry *call, size_t tried, bool is_only_way,
                        const struct model_state *next) {
    struct frame *frame = push(search);
    frame->call = call;
    frame->next = (struct alternative){.call = tried + 1};
    frame->is_only_way = is_only_way;
    search->state = *next;
    search->placed[0] ^= call->mark[0];
    search->placed[1] ^= call->mark[1];
    search->n_placed++;
    unlink_entry(call->end);
    unlink_entry(call);
}

/* Places the candidate if that is possible and was not tried before. */
static bool place_candidate(struct search *search, size_t i) {
    struct entry *call = search->candidates[i].call;
    struct model_state next;
    uint64_t placed[2] = {search->placed[0] ^ call->mark[0], search->placed[1] ^ call->mark[1]};
    if (try_step(search, call, &next) == STEP_NO ||
        !remember(search, placed, search->used, &next)) {
        return false;
    }
    place_known(search, call, i, false, &next);
    return true;
}

/* Whether the zones imply that `a` precedes `b`. */
static bool comes_before(const struct entry *a, const struct entry *b) {
    return a->wanted_by < b->seen_at && !(b->wanted_by < a->seen_at);
}

static int by_promise(const void *left, const void *right) {
    const struct candidate *a = left;
    const struct candidate *b = right;
    if (a->others_before != b->others_before) {
        return a->others_before < b->others_before ? -1 : 1;
    }
    if (a->call->wanted_by != b->call->wanted_by) {
        return a->call->wanted_by < b->call->wanted_by ? -1 : 1;
    }
    return a->call < b->call ? -1 : a->call > b->call ? 1 : 0;
}

/* Collects the calls before the first return entry, and returns that entry. */
static const struct entry *find_candidates(struct search *search) {
    struct entry *entry = search->head.next;
    search->n_candidates = 0;
    for (; entry->end != NULL; entry = entry->next) {
        search->candidates[search->n_candidates++] = (struct candidate){.call = entry};
    }
    return entry;
}

static void order_candidates(struct search *search) {
    for (size_t i = 0; i < search->n_candidates; i++) {
        for (size_t k = 0; k < search->n_candidates; k++) {
            search->candidates[i].others_before +=
                comes_before(search->candidates[k].call, search->candidates[i].call) ? 1 : 0;
        }
    }
    qsort(search->candidates, search->n_candidates, sizeof *search->candidates, by_promise);
}

/* Places an operation that fits and changes nothing, if there is one. */
static bool place_pure(struct search *search) {
    struct model_state next;
    for (size_t i = 0; i < search->n_candidates; i++) {
        if (try_step(search, search->candidates[i].call, &next) == STEP_PURE) {
            place_known(search, search->candidates[i].call, i, true, &next);
            return true;
        }
    }
    return false;
}

/* Tries a spontaneous change. */
static bool place_pass(struct search *search, size_t i, uint64_t now) {
    struct model_state next = search->state;
    search->result->steps++;
    if (!search->model->pass(search->context, (unsigned)i, now, &next) ||
        !remember(search, search->placed, search->used, &next)) {
        return false;
    }
    push(search)->next = (struct alternative){.call = SIZE_MAX, .pass = i + 1};
    search->state = next;
    return true;
}

static bool place_maybe(struct search *search, size_t i) {
    struct maybe *maybe = &search->maybes[i];
    struct model_state next = search->state;
    search->result->steps++;
    if (search->model->step(search->context, maybe->op, &next) == STEP_NO) {
        return false;
    }
    uint64_t placed[2] = {search->placed[0], search->placed[1]};
    uint64_t used = search->used;
    if (i < FEW) {
        used |= UINT64_C(1) << i;
    } else {
        placed[0] ^= maybe->mark[0];
        placed[1] ^= maybe->mark[1];
    }
    if (!remember(search, placed, used, &next)) {
        return false;
    }
    struct frame *frame = push(search);
    frame->maybe = maybe;
    frame->next = (struct alternative){.call = SIZE_MAX, .pass = SIZE_MAX, .maybe = i + 1};
    search->state = next;
    memcpy(search->placed, placed, sizeof placed);
    search->used = used;
    maybe->used = true;
    return true;
}

/* Undoes the last step. The frame is valid until the next push. */
static const struct frame *undo_step(struct search *search) {
    const struct frame *frame = &search->frames[--search->depth];
    search->state = frame->before;
    if (frame->call != NULL) {
        relink_entry(frame->call);
        relink_entry(frame->call->end);
        search->placed[0] ^= frame->call->mark[0];
        search->placed[1] ^= frame->call->mark[1];
        search->n_placed--;
        return frame;
    }
    if (frame->maybe == NULL) {
        return frame;
    }
    size_t i = (size_t)(frame->maybe - search->maybes);
    frame->maybe->used = false;
    if (i < FEW) {
        search->used &= ~(UINT64_C(1) << i);
    } else {
        search->placed[0] ^= frame->maybe->mark[0];
        search->placed[1] ^= frame->maybe->mark[1];
    }
    return frame;
}

static bool has_earlier_equivalent(const struct search *search, size_t i) {
    for (size_t k = 0; search->model->alike != NULL && k < i; k++) {
        if (!search->maybes[k].used &&
            search->model->alike(search->maybes[k].op, search->maybes[i].op)) {
            return true;
        }
    }
    return false;
}

/* Places an unknown operation from the i-th on that began before `until`. */
static bool place_any_maybe(struct search *search, size_t i, uint64_t until) {
    for (; i < search->n_maybes && search->maybes[i].start <= until; i++) {
        if (!search->maybes[i].used && !has_earlier_equivalent(search, i) &&
            place_maybe(search, i)) {
            return true;
        }
    }
    return false;
}

/* Records the state at a dead end, unless another branch has placed more operations. */
static void note_dead_end(struct search *search, const struct entry *blocked) {
    struct search_result *result = search->result;
    if (search->n_placed > search->best || result->blocked == NULL) {
        search->best = search->n_placed;
        result->n_states = 0;
    }
    if (search->n_placed < search->best) {
        return;
    }
    result->blocked = blocked->op;
    for (unsigned i = 0; i < result->n_states; i++) {
        if (memcmp(&result->states[i], &search->state, sizeof search->state) == 0) {
            return;
        }
    }
    if (result->n_states < SEARCH_STATES) {
        result->states[result->n_states++] = search->state;
    }
}

/* Takes one step. Returns false if no alternative is left. */
static bool forward(struct search *search, const struct alternative *alternative) {
    const struct entry *first_return = find_candidates(search);
    if (alternative->call == 0 && alternative->pass == 0 && alternative->maybe == 0 &&
        place_pure(search)) {
        return true;
    }
    order_candidates(search);
    for (size_t i = alternative->call; i < search->n_candidates; i++) {
        if (place_candidate(search, i)) {
            return true;
        }
    }
    for (size_t i = alternative->pass; i < search->model->n_passes; i++) {
        if (place_pass(search, i, first_return->at)) {
            return true;
        }
    }
    if (place_any_maybe(search, alternative->maybe, first_return->at)) {
        return true;
    }
    note_dead_end(search, first_return);
    return false;
}

/* Backtracks to the next alternative. Returns false if there is none. */
static bool backward(struct search *search, struct alternative *alternative) {
    while (search->depth > 0) {
        const struct frame *frame = undo_step(search);
        if (!frame->is_only_way) {
            *alternative = frame->next;
            return true;
        }
    }
    return false;
}

static bool is_over(const struct search *search) {
    return search->result->steps > search->limits->steps ||
           search->n_pairs > search->limits->states;
}

static enum verdict run(struct search *search) {
    struct alternative alternative = {0};
    while (search->head.next != NULL) {
        if (is_over(search)) {
            return VERDICT_UNDECIDED;
        }
        if (forward(search, &alternative)) {
            alternative = (struct alternative){0};
        } else if (!backward(search, &alternative)) {
            return VERDICT_VIOLATION;
        }
    }
    return VERDICT_GOOD;
}

void search_run(const struct model *model, const struct model_context *context,
                const struct op *const *ops, size_t n, const struct search_limits *limits,
                struct search_result *result) {
    struct search search = {.model = model, .context = context, .limits = limits, .result = result};
    memset(result, 0, sizeof *result);
    init_search(&search, ops, n);
    result->verdict = run(&search);
    result->peak_states = search.n_pairs;
    mem_free(search.entries);
    mem_free(search.candidates);
    mem_free(search.zones);
    hash_table_free(&search.zones_by_text);
    mem_free(search.maybes);
    mem_free(search.frames);
    mem_free(search.pairs);
}
