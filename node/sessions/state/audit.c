#include "node/sessions/state/audit.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mem.h"
#include "node/metrics/requests.h"
#include "node/sessions/auth/redaction.h"
#include "node/sessions/verb.h"
#include "protocol/project_settings.h"

enum { DETAIL_WORDS = 2 * PROJECT_SETTING_COUNT };

/* --- fields --- */

static void append_word(const struct session_host *host, char *field, size_t size,
                        struct slice word) {
    size_t used = strlen(field);
    size_t shown = redaction_public_part(host->credentials, word).size;
    snprintf(field + used, size - used, "%s%.*s%s", used > 0 ? " " : "",
             (int)(shown < size ? shown : size), shown > 0 ? (const char *)word.data : "",
             shown < word.size ? "[redacted]" : "");
}

static void set_target(const struct session_host *host, struct audit_record *record,
                       struct slice name) {
    append_word(host, record->target, sizeof record->target, name);
}

static void set_action(struct audit_record *record, const char *verb) {
    bool clears = strcmp(verb, "flushdb") == 0 || strcmp(verb, "flushall") == 0;
    snprintf(record->action, sizeof record->action, "%s", clears ? "project.clear" : verb);
    char *bar = strchr(record->action, '|');
    if (bar != NULL) {
        *bar = '.';
    }
}

static void set_actor(struct audit_record *record, const struct session *session) {
    const struct session_access *access = &session->access;
    snprintf(record->credential, sizeof record->credential, "%s", access->credential);
    snprintf(record->peer, sizeof record->peer, "%s", session->peer);
    record->id = access->role == ROLE_TOKEN ? access->token : access->credential_id;
    record->role = session_role_name(access->role, session_access_may_write(access));
    record->protocol = session->is_http ? "http" : "resp";
}

/* --- commands --- */

/* Administrative commands that select their action with a third word, or that only report state.
 * Any other administrative command is recorded under its own name. */
static const struct form {
    const char *verb;
    const char *word;   /* NULL matches all remaining forms */
    const char *action; /* NULL: recorded only if it is denied */
} forms[] = {
    {"client|list", NULL, NULL},
    {"cluster|archive", "READ", "archive.read"},
    {"cluster|archive", NULL, NULL},
    {"cluster|backup", "BEGIN", "backup.begin"},
    {"cluster|backup", "FILES", "backup.begin"},
    {"cluster|backup", "FORGET", "backup.forget"},
    {"cluster|backup", NULL, NULL},
    {"cluster|level", "AFTER", "cluster.level-after"},
    {"cluster|level", "RAISE", "cluster.level-raise"},
    {"cluster|level", NULL, NULL},
    {"cluster|members", NULL, NULL},
    {"cluster|recover", "CONFIRM", "cluster.recover-shards"},
    {"cluster|recover", "DISCARD", "cluster.discard"},
    {"cluster|recover", NULL, NULL},
    {"credential|list", NULL, NULL},
    {"project|token", "ADD", "token.create"},
    {"project|token", "REVOKE", "token.revoke"},
    {"project|token", NULL, NULL},
    {"stage|overdraw", NULL, NULL}, /* Its commit is recorded as project.clear. */
};

static const struct form *form_of(const struct session *session) {
    const struct resp_command *command = &session->pending.command;
    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
        if (strcmp(forms[i].verb, session->pending.leaf_verb->name) == 0 &&
            (forms[i].word == NULL ||
             (command->argc > 2 && slice_equal_nocase(command->argv[2], forms[i].word)))) {
            return &forms[i];
        }
    }
    return NULL;
}

static bool configures_project(const struct session *session) {
    if (session->pending.leaf_verb->operation != COMMAND_SET_NOTIFICATIONS) {
        return false;
    }
    for (unsigned i = 2; i < session->pending.command.argc; i += 2) {
        if (project_setting_find(session->pending.command.argv[i], SETTING_IN_CONFIG) != NULL) {
            return true;
        }
    }
    return false;
}

static inline bool is_action(const struct session *session) {
    if ((session->pending.leaf_verb->flags & (VERB_ADMIN | VERB_AUDITED)) == 0) {
        return configures_project(session);
    }
    const struct form *form = form_of(session);
    return form == NULL || form->action != NULL;
}

/* Other parameters of CONFIG SET, such as requirepass, may have secret values. Only the last value
 * of a setting is recorded, so that repetitions cannot push a change out of the record. */
static void describe_settings(struct audit_record *record, const struct session *session) {
    const struct resp_command *command = &session->pending.command;
    set_target(session->host, record, session_project(session));
    snprintf(record->detail, sizeof record->detail, "DB %u", session->access.database);
    unsigned last[PROJECT_SETTING_COUNT] = {0};
    for (unsigned i = 2; i + 1 < command->argc; i += 2) {
        const struct project_setting *setting =
            project_setting_find(command->argv[i], SETTING_IN_CONFIG);
        if (setting != NULL) {
            last[setting->id] = i;
        }
    }
    PROJECT_SETTINGS_EACH (setting) {
        unsigned i = last[setting->id];
        if (i != 0) {
            append_word(session->host, record->detail, sizeof record->detail, command->argv[i]);
            append_word(session->host, record->detail, sizeof record->detail, command->argv[i + 1]);
        }
    }
}

/* Only the arguments of administrative actions are logged: others may be keys or values. */
static void describe(struct audit_record *record, const struct session *session) {
    const struct resp_command *command = &session->pending.command;
    const struct verb *verb = session->pending.leaf_verb;
    const struct form *form = form_of(session);
    unsigned first = form != NULL ? 3 : 2;
    bool names_project =
        strcmp(verb->name, "project|use") == 0 || strcmp(verb->name, "project|info") == 0 ||
        strcmp(verb->name, "project|usage") == 0 || strcmp(verb->name, "project|limits") == 0 ||
        strcmp(verb->name, "project|token") == 0;
    set_actor(record, session);
    set_action(record, form != NULL && form->action != NULL ? form->action : verb->name);
    if (configures_project(session)) {
        describe_settings(record, session);
    } else if ((is_action(session) || names_project) && first < command->argc) {
        bool has_only_filters = strcmp(verb->name, "client|kill") == 0;
        set_target(session->host, record,
                   has_only_filters ? session_project(session) : command->argv[first++]);
        for (unsigned i = first; i < command->argc && i < first + DETAIL_WORDS; i++) {
            append_word(session->host, record->detail, sizeof record->detail, command->argv[i]);
        }
    } else if ((verb->flags & (VERB_ADMIN | VERB_SERVICE)) == 0) {
        set_target(session->host, record, session_project(session));
    }
}

struct audit_record *audit_begin(struct session *session, bool clears_project) {
    if (session->host->audit == NULL || !(clears_project || is_action(session))) {
        return NULL;
    }
    struct audit_record *record = mem_zalloc(1, sizeof *record);
    describe(record, session);
    if (clears_project) {
        set_action(record, "flushdb");
    }
    return record;
}

/* A transaction whose watched keys changed returns nil. Deletions return what they removed. */
static bool had_no_effect(const struct audit_record *record, const struct result *result) {
    bool removes =
        strstr(record->action, ".delete") != NULL || strstr(record->action, ".revoke") != NULL;
    return result->kind == RESULT_NIL ||
           (removes && result->kind == RESULT_INTEGER && result->integer == 0);
}

void audit_end(const struct session_host *host, struct audit_record *record,
               const struct result *result, const char *error, uint64_t new_id) {
    record->error = error;
    record->outcome = error != NULL                   ? audit_outcome_of(error)
                      : had_no_effect(record, result) ? AUDIT_UNCHANGED
                                                      : AUDIT_OK;
    if (new_id != 0 && (record->outcome == AUDIT_OK || record->outcome == AUDIT_UNKNOWN)) {
        char text[32];
        snprintf(text, sizeof text, "ID %016" PRIx64, new_id);
        append_word(host, record->detail, sizeof record->detail, slice_of(text));
    }
    audit_log_write(host->audit, record);
    mem_free(record);
}

/* Client libraries send PING and similar commands to find out whether they have to log in. */
static bool is_probe(const struct session *session) {
    unsigned flags = session->pending.leaf_verb->flags;
    return session->access.role == ROLE_NONE && !session->is_http &&
           (flags & (VERB_MONITOR | VERB_NO_AUTH)) != 0 && (flags & VERB_SERVICE) == 0;
}

void audit_local_reply(struct session *session, struct slice reply) {
    if (session->host->audit == NULL || session->pending.leaf_verb == NULL) {
        return;
    }
    unsigned result = requests_result_of(reply);
    const char *error = result != 0 ? requests_result_name(result) : NULL;
    enum audit_outcome outcome = error != NULL ? audit_outcome_of(error) : AUDIT_OK;
    if (outcome == AUDIT_DENIED ? is_probe(session) : !is_action(session)) {
        return;
    }
    /* The archiver reads continuously, so only its first successful read is recorded. */
    if (outcome != AUDIT_DENIED &&
        strcmp(session->pending.leaf_verb->name, "cluster|archive") == 0) {
        if (session->has_read_archive || outcome != AUDIT_OK) {
            return;
        }
        session->has_read_archive = true;
    }
    struct audit_record record = {.outcome = outcome, .error = error};
    describe(&record, session);
    audit_log_write(session->host->audit, &record);
}

void audit_refused_token(const struct session_host *host, const struct session *session,
                         const char *verb, struct slice command, enum error_code code) {
    struct audit_record record = {.outcome = AUDIT_DENIED, .error = error_prefix(code)};
    if (session != NULL) {
        set_actor(&record, session);
    }
    /* A pipeline may have switched to another project since it sent this command. */
    if (command.size > 0) {
        struct command decoded = command_view(command);
        record.id = decoded.token;
        set_target(host, &record, project_owner(decoded.project));
    }
    set_action(&record, verb);
    audit_log_write(host->audit, &record);
}

void audit_refused_login(const struct session_host *host,
                         const struct session_refused_login *login) {
    struct audit_record record = {.role = session_role_name(ROLE_NONE, false),
                                  .protocol = login->is_http ? "http" : "resp",
                                  .action = "login",
                                  .outcome = AUDIT_DENIED,
                                  .error = login->wait_ms > 0 ? "BUSY" : "WRONGPASS"};
    snprintf(record.peer, sizeof record.peer, "%s", login->peer);
    set_target(host, &record, login->user.size > 0 ? login->user : slice_of("[redacted]"));
    if (login->id != 0) {
        snprintf(record.detail, sizeof record.detail, "ID %016" PRIx64, login->id);
    }
    audit_log_write(host->audit, &record);
}
