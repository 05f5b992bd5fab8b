/* An administrator creates and deletes projects and tokens and sets quotas through random nodes,
 * and checks the replies. If a command with an unknown outcome may still affect a name, the next
 * project gets a new one. Otherwise it reuses the name and must start empty. */
#include "tests/sim/checks/splits.h"
#include "tests/sim/workloads/projects.h"

#include <stdio.h>
#include <string.h>

#include "tests/sim/workloads/client.h"

enum {
    TOKENS_MAX = 8192,
    VALID_TOKENS_MAX = 5,
    RECENT_TOKENS = 8,
    TOKEN_ID_OFFSET = 4,
    TOKEN_ID_LENGTH = 16
};

enum operation {
    ADMIN_NONE,
    ADMIN_CREATE,
    ADMIN_INFO,
    ADMIN_QUOTA,
    ADMIN_ADD,
    ADMIN_REVOKE,
    ADMIN_TOKENS,
    ADMIN_DELETE,
    ADMIN_LIST
};

enum project_phase {
    PHASE_ABSENT,
    PHASE_CREATED, /* Its tokens are withheld until it is verified to be empty. */
    PHASE_IN_USE,
    PHASE_DELETING /* Its deletion was requested. */
};

struct place {
    enum project_phase state;
    char name[WORKER_NAME_SIZE];
    unsigned n_names;
    unsigned n_incarnations; /* projects that have had this name */
    uint64_t incarnation;
    int64_t quota;
    bool is_uncertain; /* a command whose outcome is unknown may still change the project of this
                          name */
};

struct admin {
    struct worker worker;
    enum operation operation; /* the operation in flight */
    struct place *place;
    uint64_t called;
    int64_t quota;               /* to be set */
    bool makes_token;            /* The project is created with a token. */
    struct token facts;          /* the token to create, or its state before the revocation */
    struct project_token *token; /* to be revoked */
    bool listing;
    char cursor[24];
    unsigned seen[LIVE_PROJECTS_MAX]; /* occurrences in the current listing */
    unsigned splits_done;             /* splits completed before the listing */
};

static struct place places[LIVE_PROJECTS_MAX];
static struct project_token *tokens;
static size_t n_tokens;
static uint64_t n_incarnations;

/* ---- known tokens ---- */

struct project_token *projects_some_token(void) {
    if (n_tokens == 0) {
        return NULL;
    }
    size_t among = n_tokens > RECENT_TOKENS && kernel_random(4) > 0 ? RECENT_TOKENS : n_tokens;
    struct project_token *token = &tokens[n_tokens - 1 - kernel_random(among)];
    const struct place *place = &places[token->place];
    return place->incarnation == token->incarnation && place->state == PHASE_CREATED ? NULL : token;
}

void projects_check_token_use(const struct worker *worker, const struct token *token,
                              const struct token_use *use, const struct reply_value *value) {
    struct client_expiry expiry = clients_expiry();
    const struct token_clocks clocks = {.strict_from = expiry.strict_from,
                                        .early_until = expiry.early_until,
                                        .drift = expiry.drift};
    const char *wrong = token_find_violation(token, use, &clocks);
    if (wrong != NULL) {
        worker_fail(worker, wrong, value);
    }
}

static void check_token_presence(const struct admin *admin, const struct token *token,
                                 bool is_there, const struct reply_value *value) {
    const struct token_use use = {.called = admin->called,
                                  .returned = kernel_now(),
                                  .answer = is_there ? TOKEN_SERVED : TOKEN_REFUSED};
    projects_check_token_use(&admin->worker, token, &use, value);
}

static void note_token(const struct admin *admin, const struct reply_value *value) {
    if (value->kind != LINE_BULK || value->text.size >= PROJECT_TOKEN_TEXT_SIZE ||
        value->text.size < TOKEN_ID_OFFSET + TOKEN_ID_LENGTH) {
        worker_fail(&admin->worker, "not the text of a token", value);
    }
    struct project_token *token = &tokens[n_tokens++];
    token->facts = admin->facts;
    token->facts.shown = kernel_now();
    token->place = (unsigned)(admin->place - places);
    token->incarnation = admin->place->incarnation;
    snprintf(token->project, sizeof token->project, "%s", admin->place->name);
    memcpy(token->text, value->text.data, value->text.size);
}

static unsigned count_valid(const struct place *place) {
    unsigned n = 0;
    for (size_t i = 0; i < n_tokens; i++) {
        const struct token *facts = &tokens[i].facts;
        bool is_over = facts->ttl_ms > 0 && kernel_now() > facts->shown + facts->ttl_ms * SIM_MS;
        n += tokens[i].incarnation == place->incarnation && facts->revoke_sent_ns == TOKEN_NEVER &&
                     !is_over
                 ? 1
                 : 0;
    }
    return n;
}

/* Returns a random token whose revocation has not been acknowledged, or NULL. */
static struct project_token *pick_unrevoked(const struct place *place) {
    struct project_token *chosen = NULL;
    uint64_t n = 0;
    for (size_t i = 0; i < n_tokens; i++) {
        if (tokens[i].incarnation == place->incarnation && tokens[i].facts.ended == TOKEN_NEVER &&
            kernel_random(++n) == 0) {
            chosen = &tokens[i];
        }
    }
    return chosen;
}

/* ---- commands ---- */

static void take_new_name(struct place *place) {
    snprintf(place->name, sizeof place->name, "shop-%u-%u", (unsigned)(place - places),
             place->n_names++);
    place->n_incarnations = 0;
    place->is_uncertain = false;
}

static void admin_init(struct worker *worker, unsigned number) {
    (void)number;
    snprintf(worker->project, sizeof worker->project, "admin");
    tokens = sim_alloc(TOKENS_MAX * sizeof *tokens);
    for (unsigned i = 0; i < LIVE_PROJECTS_MAX; i++) {
        take_new_name(&places[i]);
    }
}

/* Picks the properties of a token, and formats them as command arguments. */
static void draw_token(struct admin *admin, char words[48]) {
    admin->facts = (struct token){.reads_only = kernel_random(3) == 0,
                                  .asked = kernel_now(),
                                  .ttl_ms = kernel_random(3) == 0 ? 50 + kernel_random(2000) : 0,
                                  .revoke_sent_ns = TOKEN_NEVER,
                                  .ended = TOKEN_NEVER};
    int n = snprintf(words, 48, admin->facts.reads_only ? "READONLY" : "READWRITE");
    if (admin->facts.ttl_ms > 0) {
        snprintf(words + n, 48 - (size_t)n, " EXPIRES %llu",
                 (unsigned long long)admin->facts.ttl_ms);
    }
}

static int64_t draw_quota(void) {
    return kernel_random(4) == 0 ? 20 : 10000 + (int64_t)kernel_random(10000);
}

static void create(struct admin *admin) {
    char words[48];
    admin->operation = ADMIN_CREATE;
    admin->quota = draw_quota();
    admin->makes_token = n_tokens < TOKENS_MAX && kernel_random(3) > 0;
    if (admin->makes_token) {
        draw_token(admin, words);
        worker_send(&admin->worker, "PROJECT CREATE %s QUOTA %lld TOKEN %s", admin->place->name,
                    (long long)admin->quota, words);
    } else {
        worker_send(&admin->worker, "PROJECT CREATE %s QUOTA %lld", admin->place->name,
                    (long long)admin->quota);
    }
}

static void revoke(struct admin *admin) {
    admin->token = pick_unrevoked(admin->place);
    if (admin->token == NULL) {
        admin->operation = ADMIN_TOKENS;
        worker_send(&admin->worker, "PROJECT TOKEN LIST %s", admin->place->name);
        return;
    }
    struct token *facts = &admin->token->facts;
    admin->operation = ADMIN_REVOKE;
    admin->facts = *facts;
    facts->revoke_sent_ns =
        facts->revoke_sent_ns == TOKEN_NEVER ? kernel_now() : facts->revoke_sent_ns;
    worker_send(&admin->worker, "PROJECT TOKEN REVOKE %s %.*s", admin->place->name, TOKEN_ID_LENGTH,
                admin->token->text + TOKEN_ID_OFFSET);
}

static void delete_project(struct admin *admin) {
    admin->operation = ADMIN_DELETE;
    admin->place->state = PHASE_DELETING;
    for (size_t i = 0; i < n_tokens; i++) {
        struct token *facts = &tokens[i].facts;
        if (tokens[i].incarnation == admin->place->incarnation &&
            facts->revoke_sent_ns == TOKEN_NEVER) {
            facts->revoke_sent_ns = kernel_now();
        }
    }
    worker_send(&admin->worker, "PROJECT DELETE %s", admin->place->name);
}

static void administer(struct admin *admin) {
    char words[48];
    const char *name = admin->place->name;
    uint64_t choice = kernel_random(20);
    if (choice == 0) {
        delete_project(admin);
    } else if (choice == 1) {
        admin->operation = ADMIN_QUOTA;
        admin->quota = draw_quota();
        worker_send(&admin->worker, "PROJECT SET-QUOTA %s %lld", name, (long long)admin->quota);
    } else if (choice < 5) {
        admin->operation = ADMIN_INFO;
        worker_send(&admin->worker, "PROJECT INFO %s", name);
    } else if (choice < 8) {
        admin->operation = ADMIN_TOKENS;
        worker_send(&admin->worker, "PROJECT TOKEN LIST %s", name);
    } else if (count_valid(admin->place) < VALID_TOKENS_MAX && n_tokens < TOKENS_MAX) {
        admin->operation = ADMIN_ADD;
        draw_token(admin, words);
        worker_send(&admin->worker, "PROJECT TOKEN ADD %s %s", name, words);
    } else {
        revoke(admin);
    }
}

static void list(struct admin *admin) {
    if (!admin->listing) {
        admin->listing = true;
        snprintf(admin->cursor, sizeof admin->cursor, "0");
        memset(admin->seen, 0, sizeof admin->seen);
        admin->splits_done = slot_map_steps(splits_known()) / 3;
    }
    admin->operation = ADMIN_LIST;
    worker_send(&admin->worker, "PROJECT LIST CURSOR %s COUNT %u", admin->cursor,
                1 + (unsigned)kernel_random(60));
}

static void admin_act(struct worker *worker) {
    struct admin *admin = (struct admin *)worker;
    if (kernel_random(40) == 0) {
        worker_switch_node(worker);
        return;
    }
    admin->called = kernel_now();
    if (admin->listing || kernel_random(30) == 0) {
        list(admin); /* No project changes until the listing is complete. */
        return;
    }
    admin->place = &places[kernel_random(LIVE_PROJECTS_MAX)];
    switch (admin->place->state) {
    case PHASE_ABSENT:
        create(admin);
        return;
    case PHASE_CREATED:
        admin->operation = ADMIN_INFO;
        worker_send(worker, "PROJECT INFO %s", admin->place->name);
        return;
    case PHASE_IN_USE:
        administer(admin);
        return;
    case PHASE_DELETING:
        delete_project(admin);
        return;
    }
}

/* ---- replies ---- */

static void created(struct admin *admin, const struct reply_value *value) {
    struct place *place = admin->place;
    place->state = PHASE_CREATED;
    place->incarnation = ++n_incarnations;
    place->quota = admin->quota;
    if (place->n_incarnations++ > 0) {
        cover("projects made anew under the same name");
    }
    if (admin->makes_token) {
        note_token(admin, value);
    }
}

static void check_info(struct admin *admin, const struct reply_value *value) {
    struct place *place = admin->place;
    if (!place->is_uncertain && reply_find_field(value, "quota_bytes") != place->quota) {
        worker_fail(&admin->worker, "another quota than was set", value);
    }
    if (place->state == PHASE_CREATED) {
        if (reply_find_field(value, "keys") != 0 || reply_find_field(value, "used_bytes") != 0) {
            worker_fail(&admin->worker, "a new project is not empty", value);
        }
        place->state = PHASE_IN_USE;
    }
}

/* The tokens come as maps: id, access, ... */
static const struct reply_value *find_token(const struct reply_value *list, const char *text) {
    const struct reply_value *at = list + 1;
    for (int64_t i = 0; i < list->integer; i++) {
        const struct reply_value *id = at + 2;
        if (id->text.size == TOKEN_ID_LENGTH &&
            memcmp(id->text.data, text + TOKEN_ID_OFFSET, TOKEN_ID_LENGTH) == 0) {
            return at;
        }
        at = at->next;
    }
    return NULL;
}

static void check_tokens(const struct admin *admin, const struct reply_value *value) {
    int64_t n_known = 0;
    for (size_t i = 0; i < n_tokens; i++) {
        if (tokens[i].incarnation != admin->place->incarnation) {
            continue;
        }
        const struct reply_value *found = find_token(value, tokens[i].text);
        check_token_presence(admin, &tokens[i].facts, found != NULL, value);
        if (found != NULL) {
            n_known++;
            if (!reply_equals(found + 4, tokens[i].facts.reads_only ? "READONLY" : "READWRITE")) {
                worker_fail(&admin->worker, "a token with another right", found + 4);
            }
        }
    }
    /* When TOKEN ADD ends without an answer, the token may be there although its text is lost. */
    if (value->integer != n_known && !admin->place->is_uncertain) {
        worker_fail(&admin->worker, "a token that nobody has made", value);
    }
    cover("lists of tokens checked");
}

static void deleted(struct admin *admin, const struct reply_value *value) {
    struct place *place = admin->place;
    if (value->integer != 1 && !place->is_uncertain) {
        worker_fail(&admin->worker, "the project to be deleted was not there", value);
    }
    for (size_t i = 0; i < n_tokens; i++) {
        if (tokens[i].incarnation == place->incarnation && tokens[i].facts.ended == TOKEN_NEVER) {
            tokens[i].facts.ended = kernel_now();
        }
    }
    place->state = PHASE_ABSENT;
    if (place->is_uncertain) {
        take_new_name(place);
    }
}

static void check_list(const struct admin *admin) {
    for (unsigned i = 0; i < LIVE_PROJECTS_MAX; i++) {
        enum project_phase state = places[i].state;
        unsigned expected = state == PHASE_ABSENT ? 0 : 1;
        /* Each split may repeat a project in the listing. */
        unsigned n_moves = splits_known()->n_splits - admin->splits_done;
        if (state != PHASE_DELETING &&
            (admin->seen[i] < expected || admin->seen[i] > expected * (1 + n_moves))) {
            sim_fail("WORKLOAD admin: a whole walk by PROJECT LIST showed %s %u times, not %u",
                     places[i].name, admin->seen[i], expected);
        }
    }
    cover("whole walks by PROJECT LIST");
}

static void listed(struct admin *admin, const struct reply_value *value) {
    const struct reply_value *names = value[1].next;
    for (int64_t i = 0; i < names->integer; i++) {
        for (unsigned k = 0; k < LIVE_PROJECTS_MAX; k++) {
            admin->seen[k] += reply_equals(&names[1 + i], places[k].name) ? 1 : 0;
        }
    }
    snprintf(admin->cursor, sizeof admin->cursor, "%.*s", (int)value[1].text.size,
             (const char *)value[1].text.data);
    if (strcmp(admin->cursor, "0") == 0) {
        admin->listing = false;
        check_list(admin);
    }
}

/* Handles a command with an unknown outcome. */
static void handle_unknown_outcome(struct admin *admin) {
    switch (admin->operation) {
    case ADMIN_CREATE:
        take_new_name(admin->place);
        break;
    case ADMIN_QUOTA:
    case ADMIN_ADD:
    case ADMIN_DELETE:
        admin->place->is_uncertain = true;
        break;
    default:
        break; /* The command changes nothing, or only a token that is never reissued. */
    }
    admin->operation = ADMIN_NONE;
}

static void admin_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    struct admin *admin = (struct admin *)worker;
    (void)at;
    if (value->kind == LINE_ERROR) {
        if (!worker_is_refusal(value)) {
            worker_fail(worker, "unexpected error", value);
        }
        if (reply_has_error(value, "UNCERTAIN")) {
            handle_unknown_outcome(admin);
        }
        admin->operation = ADMIN_NONE;
        return;
    }
    switch (admin->operation) {
    case ADMIN_CREATE:
        created(admin, value);
        break;
    case ADMIN_INFO:
        check_info(admin, value);
        break;
    case ADMIN_QUOTA:
        admin->place->quota = admin->quota;
        break;
    case ADMIN_ADD:
        note_token(admin, value);
        break;
    case ADMIN_REVOKE:
        check_token_presence(admin, &admin->facts, value->integer == 1, value);
        admin->token->facts.ended = kernel_now();
        break;
    case ADMIN_TOKENS:
        check_tokens(admin, value);
        break;
    case ADMIN_DELETE:
        deleted(admin, value);
        break;
    case ADMIN_LIST:
        listed(admin, value);
        break;
    case ADMIN_NONE:
        worker_fail(worker, "a reply that it did not ask for", value);
    }
    admin->operation = ADMIN_NONE;
}

static void admin_down(struct worker *worker) {
    handle_unknown_outcome((struct admin *)worker);
}

const struct worker_kind worker_projects = {.size = sizeof(struct admin),
                                            .login = WORKER_AS_ADMIN,
                                            .init = admin_init,
                                            .act = admin_act,
                                            .reply = admin_reply,
                                            .down = admin_down};
