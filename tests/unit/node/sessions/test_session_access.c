/* Who may do what on a connection: AUTH, HELLO AUTH, roles and PROJECT USE, against a router whose
 * operations the test completes. */
#include "tests/unit/node/sessions/access_fixture.h"
#include "tests/unit/test.h"

/* --- credentials and tokens ------------------------------------------------------------------ */

TEST_WITH(the_text_of_a_token, setup_required, teardown) {
    uint8_t secret[TOKEN_SECRET_BYTES];
    for (unsigned i = 0; i < sizeof secret; i++) {
        secret[i] = (uint8_t)(0xfb + i * 37);
    }
    char text[TOKEN_TEXT_SIZE + 1];
    token_text_write(text, UINT64_C(0x0123456789abcdef), secret);
    assert_string_equal(text, "ikv_0123456789abcdef_-yBFao-02f4jSG2St9wBJktwlbrfBClOc5i94gcsUXY");
    assert_true(token_text_id(slice_of(text)) == UINT64_C(0x0123456789abcdef));
    static const char *const bad[] = {
        "",
        "ikv_",
        "ikv_0123456789abcdef_-yBFao-02f4jSG2St9wBJktwlbrfBClOc5i94gcsUX",
        "ikv_0123456789abcdef_-yBFao-02f4jSG2St9wBJktwlbrfBClOc5i94gcsUXYY",
        "ikv_0123456789ABCDEF_-yBFao-02f4jSG2St9wBJktwlbrfBClOc5i94gcsUXY",
        "ikv_0123456789abcdeg_-yBFao-02f4jSG2St9wBJktwlbrfBClOc5i94gcsUXY",
        "ikx_0123456789abcdef_-yBFao-02f4jSG2St9wBJktwlbrfBClOc5i94gcsUXY",
        "ikv_0123456789abcdef--yBFao-02f4jSG2St9wBJktwlbrfBClOc5i94gcsUXY",
        "ikv_ffffffffffffffff_-yBFao-02f4jSG2St9wBJktwlbrfBClOc5i94gcsUXY",
    };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_true(token_text_id(slice_of(bad[i])) == 0);
    }
}

TEST_WITH(credentials_belong_to_their_user, setup_required, teardown) {
    uint8_t service[SECRET_DIGEST_SIZE], admin[SECRET_DIGEST_SIZE];
    secret_digest(slice_of(SERVICE_SECRET), service);
    secret_digest(slice_of(ADMIN_SECRET), admin);
    const struct credentials *good = &extra.credentials;
    assert_int_equal(credentials_check(good, slice_of("service"), service), ROLE_SERVICE);
    assert_int_equal(credentials_check(good, slice_of("admin"), admin), ROLE_ADMIN);
    assert_int_equal(credentials_check(good, slice_of("admin"), service), ROLE_NONE);
    assert_int_equal(credentials_check(good, slice_of("service"), admin), ROLE_NONE);
    assert_int_equal(credentials_check(good, slice_of("other"), admin), ROLE_NONE);
    /* One that is not configured is not matched by the digest that its place holds. */
    const struct credentials none = {.required = true};
    const uint8_t zeros[SECRET_DIGEST_SIZE] = {0};
    assert_int_equal(credentials_check(&none, slice_of("admin"), zeros), ROLE_NONE);
    assert_int_equal(credentials_check(&none, slice_of("service"), zeros), ROLE_NONE);
}

/* --- AUTH ------------------------------------------------------------------------------------ */

TEST_WITH(a_secret_in_place_of_the_name_is_not_sent_to_a_shard, setup_required, teardown) {
    feed("AUTH " ADMIN_SECRET " admin\r\n");
    const struct slice encoded = buffer_slice(&t.ops[0]->command);
    assert_int_equal(command_of(0).kind, COMMAND_AUTHENTICATE);
    assert_null(memmem(encoded.data, encoded.size, ADMIN_SECRET, strlen(ADMIN_SECRET)));
    complete_error(0, ERROR_WRONGPASS, "wrong");
    assert_memory_equal(sent(), "-WRONGPASS", 10);
}

TEST_WITH(a_token_in_place_of_the_name_is_wiped, setup_required, teardown) {
    static const char *const prefixes[] = {"", "shop:"};
    for (unsigned i = 0; i < 2; i++) {
        char line[256];
        snprintf(line, sizeof line, "AUTH %s%s shop\r\n", prefixes[i], token_text(42));
        feed(line);
        assert_true(slice_equal(command_of(i).project, slice_of("ikv_")));
        complete_error(i, ERROR_WRONGPASS, "wrong");
        assert_memory_equal(sent(), "-WRONGPASS", 10);
    }
}

TEST_WITH(a_token_is_asked_for_at_its_shard, setup_required, teardown) {
    char line[256];
    snprintf(line, sizeof line, "AUTH shop %s\r\nGET k\r\nPING\r\n", token_text(42));
    feed(line);
    /* What is behind waits. */
    assert_int_equal(t.n_ops, 1);
    assert_string_equal(sent(), "");
    struct command command = command_of(0);
    assert_int_equal(command.kind, COMMAND_AUTHENTICATE);
    assert_true(command.token == COMMAND_TOKEN_OPEN);
    assert_true(slice_equal(command.project, slice_of("shop")));
    assert_true(bytes_get_u64(arg_of(&command, 0).data) == 42);
    uint8_t digest[32];
    SHA256((const uint8_t *)token_text(42), TOKEN_TEXT_SIZE, digest);
    assert_true(slice_equal(arg_of(&command, 1), slice_make(digest, 32)));
    assert_int_equal(t.ops[0]->level, READ_LINEARIZABLE);
    complete_integer(0, COMMAND_ACCESS_READWRITE);
    assert_string_equal(sent(), "+OK\r\n");
    assert_int_equal(t.n_ops, 2);
    command = command_of(1);
    assert_int_equal(command.kind, COMMAND_GET);
    assert_true(command.token == 42);
    assert_true(slice_equal(command.project, slice_of("shop")));
    complete(1, (struct result){.kind = RESULT_NIL});
    assert_string_equal(sent(), "$-1\r\n+PONG\r\n");
}

/* Whatever is wrong, the shard is asked and the answer is the same. */
TEST_WITH(every_refusal_looks_alike, setup_required, teardown) {
    char good[256];
    snprintf(good, sizeof good, "AUTH shop %s\r\n", token_text(42));
    static char huge[2048];
    memset(huge, 'x', sizeof huge - 1);
    char longest[4096];
    snprintf(longest, sizeof longest, "AUTH shop %s\r\n", huge);
    const struct {
        const char *line;
        const char *project;
        uint64_t id;
    } cases[] = {
        {good, "shop", 42},
        {"AUTH shop nonsense\r\n", "shop", 0},
        {"AUTH nonsense\r\n", "default", 0},
        {"AUTH shop \"\"\r\n", "shop", 0},
        {"AUTH service wrong\r\n", "service", 0},
        {"AUTH admin " SERVICE_SECRET "\r\n", "admin", 0},
        {"AUTH shop " ADMIN_SECRET "\r\n", "shop", 0},
        {longest, "shop", 0},
    };
    for (unsigned i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        feed(cases[i].line);
        assert_int_equal(t.n_ops, i + 1);
        struct command command = command_of(i);
        assert_int_equal(command.kind, COMMAND_AUTHENTICATE);
        assert_true(slice_equal(command.project, slice_of(cases[i].project)));
        assert_true(bytes_get_u64(arg_of(&command, 0).data) == cases[i].id);
        complete_error(i, ERROR_WRONGPASS, error_describe(ERROR_WRONGPASS));
        assert_string_equal(sent(), WRONGPASS);
        assert_reply("GET k\r\n", NOAUTH);
    }
    /* A token of a project that has a reserved name is not looked at. */
    char line[256];
    snprintf(line, sizeof line, "AUTH service %s\r\n", token_text(42));
    unsigned at = t.n_ops;
    feed(line);
    struct command command = command_of(at);
    assert_true(bytes_get_u64(arg_of(&command, 0).data) == 0);
    complete_error(at, ERROR_NOLEADER, "nobody leads");
    assert_string_equal(sent(), "-NOLEADER nobody leads\r\n");
}

TEST_WITH(a_connection_may_go_while_it_waits, setup_required, teardown) {
    feed("AUTH shop nonsense\r\nGET k\r\n");
    assert_int_equal(t.n_ops, 1);
    /* teardown() frees the session and completes the operation afterwards */
}

TEST_WITH(credentials_need_no_shard, setup_required, teardown) {
    assert_reply("AUTH admin " ADMIN_SECRET "\r\nPING\r\n", "+OK\r\n+PONG\r\n");
    assert_int_equal(t.n_ops, 0);
    feed("GET k\r\n");
    struct command command = command_of(0);
    assert_true(command.token == COMMAND_TOKEN_SERVICE);
    assert_true(slice_equal(command.project, slice_of("default")));
    assert_reply("CLIENT INFO\r\n", "");
    complete(0, (struct result){.kind = RESULT_NIL});
    const char *text = sent();
    assert_non_null(strstr(text, " user=default\n"));
    assert_null(strstr(text, ADMIN_SECRET));
}

/* --- bounds on failures ---------------------------------------------------------------------- */

static uint64_t counted(enum login_kind kind, enum login_outcome outcome) {
    return logins_stats(extra.logins)->counts[kind][outcome];
}

TEST_WITH(failures_are_bounded, setup_bounded, teardown) {
    static const char busy[] = "-BUSY too many failed logins from your address "
                               "(login_failures); try again in 30000 ms\r\n";
    for (unsigned i = 0; i < 2; i++) {
        feed("AUTH shop nonsense\r\n");
        complete_error(i, ERROR_WRONGPASS, error_describe(ERROR_WRONGPASS));
        assert_string_equal(sent(), WRONGPASS);
        assert_string_equal(extra.refused, "127.0.0.1:5000 shop");
        assert_int_equal(extra.wait_ms, 0);
    }
    /* Nobody is asked any more, whatever is shown. */
    assert_reply("AUTH shop nonsense\r\n", busy);
    assert_reply("HELLO 3 AUTH shop nonsense\r\n", busy);
    assert_int_equal(t.n_ops, 2);
    assert_int_equal(extra.refusals, 4);
    assert_int_equal(extra.wait_ms, 30000);
    assert_int_equal(counted(LOGIN_PROJECT, LOGIN_WRONG), 2);
    assert_int_equal(counted(LOGIN_PROJECT, LOGIN_THROTTLED), 2);
    /* Another token of the project, another project, the administrator. */
    authenticate("shop", 42);
    authenticate("other", 43);
    assert_reply("AUTH admin " ADMIN_SECRET "\r\n", "+OK\r\n");
    assert_int_equal(counted(LOGIN_PROJECT, LOGIN_GOOD), 2);
    assert_int_equal(counted(LOGIN_ADMIN, LOGIN_GOOD), 1);
}

TEST_WITH(credentials_are_bounded, setup_bounded, teardown) {
    for (unsigned i = 0; i < 2; i++) {
        feed("AUTH admin " SERVICE_SECRET "\r\n");
        complete_error(i, ERROR_WRONGPASS, error_describe(ERROR_WRONGPASS));
        assert_string_equal(sent(), WRONGPASS);
    }
    feed("AUTH admin " ADMIN_SECRET "\r\n");
    assert_memory_equal(sent(), "-BUSY ", 6);
    assert_string_equal(extra.refused, "127.0.0.1:5000 admin");
    assert_int_equal(counted(LOGIN_ADMIN, LOGIN_THROTTLED), 1);
    assert_reply("AUTH service " SERVICE_SECRET "\r\n", "+OK\r\n");
}

TEST_WITH(a_wrong_admin_secret_counts_before_the_shard_replies, setup_bounded, teardown) {
    feed("AUTH admin nonsense\r\n");
    assert_int_equal(counted(LOGIN_ADMIN, LOGIN_WRONG), 1);
    complete_error(0, ERROR_WRONGPASS, error_describe(ERROR_WRONGPASS));
    assert_string_equal(sent(), WRONGPASS);
    assert_int_equal(counted(LOGIN_ADMIN, LOGIN_WRONG), 1);
    assert_int_equal(extra.refusals, 1);
}

/* Neither good nor wrong: nothing is counted, and nothing is used up. */
TEST_WITH(no_answer_is_no_failure, setup_bounded, teardown) {
    for (unsigned i = 0; i < 5; i++) {
        feed("AUTH shop nonsense\r\n");
        complete_error(i, ERROR_NOLEADER, "nobody leads");
        assert_string_equal(sent(), "-NOLEADER nobody leads\r\n");
    }
    assert_int_equal(extra.refusals, 0);
    assert_int_equal(counted(LOGIN_PROJECT, LOGIN_WRONG), 0);
    feed("AUTH shop nonsense\r\n");
    /* teardown() frees the session while it waits */
}

/* Who shows a secret in the wrong place must not find it in the log. */
TEST_WITH(secrets_in_the_place_of_names, setup_bounded, teardown) {
    char by_mistake[256];
    snprintf(by_mistake, sizeof by_mistake, "AUTH %s shop\r\n", token_text(42));
    const char *const lines[] = {by_mistake, "AUTH " ADMIN_SECRET " admin\r\n",
                                 "AUTH " SERVICE_SECRET " service\r\n", "AUTH ikv_cut shop\r\n"};
    for (unsigned i = 0; i < 4; i++) {
        feed(lines[i]);
        complete_error(i, ERROR_WRONGPASS, error_describe(ERROR_WRONGPASS));
        assert_string_equal(sent(), WRONGPASS);
        assert_string_equal(extra.refused, "127.0.0.1:5000 ");
    }
}

/* --- roles ----------------------------------------------------------------------------------- */

static void check_verb(const struct verb *verb) {
    bool admin = (verb->flags & VERB_ADMIN) != 0;
    bool service = (verb->flags & VERB_SERVICE) != 0;
    bool anybody = (verb->flags & VERB_NO_AUTH) != 0;
    assert_int_equal(permission_of(ROLE_NONE, verb->flags),
                     anybody ? PERMISSION_GRANTED : PERMISSION_NOAUTH);
    assert_int_equal(permission_of(ROLE_OPEN, verb->flags), PERMISSION_GRANTED);
    assert_int_equal(permission_of(ROLE_ADMIN, verb->flags), PERMISSION_GRANTED);
    assert_int_equal(permission_of(ROLE_SERVICE, verb->flags),
                     admin ? PERMISSION_NOPERM : PERMISSION_GRANTED);
    assert_int_equal(permission_of(ROLE_TOKEN, verb->flags),
                     admin || service ? PERMISSION_NOPERM : PERMISSION_GRANTED);
    /* What has keys is for everybody: the token decides. */
    assert_false((admin || service || anybody) && verb_has_keys(verb));
}

TEST_WITH(every_verb_has_its_roles, setup_required, teardown) {
    const struct verb *verbs = verb_table();
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        check_verb(&verbs[i]);
    }
}

/* The lists, in words, so that a flag that is forgotten shows. */
TEST_WITH(who_may_give_what, setup_required, teardown) {
    static const char *const of_admins[] = {
        "cluster|archive",    "cluster|backup",   "cluster|add",       "cluster|members",
        "cluster|rebalance",  "cluster|recover",  "cluster|remove",    "cluster|replace",
        "cluster|transfer",   "config|resetstat", "project|delete",    "project|set-quota",
        "project|set-limits", "project|token",    "cluster|level",     "cluster|drain",
        "cluster|split",      "cluster|isolate",  "credential|create", "credential|list",
        "credential|revoke",  "stage|overdraw",
    };
    static const char *const of_services[] = {"cluster|health",  "cluster|history", "cluster|plan",
                                              "cluster|slowlog", "project|create",  "project|list",
                                              "cluster|splits",  "cluster|backups"};
    static const char *const of_anybody[] = {"auth",  "hello",          "quit",
                                             "reset", "client|context", "client|multiplex"};
    const struct {
        unsigned flag;
        const char *const *names;
        unsigned n;
    } lists[] = {{VERB_ADMIN, of_admins, sizeof of_admins / sizeof of_admins[0]},
                 {VERB_SERVICE, of_services, 8},
                 {VERB_NO_AUTH, of_anybody, 6}};
    const struct verb *verbs = verb_table();
    for (unsigned l = 0; l < 3; l++) {
        for (unsigned i = 0; i < VERB_COUNT; i++) {
            bool listed = false;
            for (unsigned k = 0; k < lists[l].n; k++) {
                listed = listed || strcmp(lists[l].names[k], verbs[i].name) == 0;
            }
            if (listed != ((verbs[i].flags & lists[l].flag) != 0)) {
                fail_msg("%s: the list and its flags differ", verbs[i].name);
            }
        }
    }
}

TEST_WITH(what_info_tells_of_projects, setup_required, teardown) {
    authenticate("shop", 42);
    feed("INFO\r\n");
    complete_key_count(7);
    const char *text = sent();
    assert_null(strstr(text, "shard0"));
    assert_non_null(strstr(text, "\r\n\r\n# Keyspace\r\ndb0:keys=7,"));
    /* A shard in trouble does not make the node look dead. */
    feed("INFO keyspace server\r\n");
    complete_error(t.n_ops - 1, ERROR_NOLEADER, "no leader");
    text = sent();
    assert_non_null(strstr(text, "# Server"));
    assert_non_null(strstr(text, "# Keyspace\r\n\r\n"));
    feed("INFO server\r\n");
    assert_null(strstr(sent(), "Keyspace"));
    assert_reply("AUTH service " SERVICE_SECRET "\r\n", "+OK\r\n");
    feed("INFO keyspace\r\n");
    assert_non_null(strstr(sent(), "db0:keys=40"));
}

/* --- PROJECT USE ----------------------------------------------------------------------------- */

TEST_WITH(a_connection_knows_so_many_projects, setup_required, teardown) {
    char name[16];
    for (unsigned i = 0; i < SESSION_PROJECTS_MAX; i++) {
        snprintf(name, sizeof name, "p%u", i);
        authenticate(name, 1 + i);
    }
    unsigned at = t.n_ops;
    feed("AUTH more nonsense\r\n");
    complete_integer(at, COMMAND_ACCESS_READONLY);
    assert_string_equal(sent(),
                        "-TOOBIG this connection has authenticated for 1024 projects, which "
                        "is the limit; use another connection\r\n");
    authenticate("p7", 77);
    assert_reply("PROJECT USE p1023\r\n", "+OK\r\n");
    feed("GET k\r\n");
    assert_true(command_of(t.n_ops - 1).token == 1024);
}
