#include "client/cli/settings.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/nearest.h"
#include "base/redact.h"
#include "base/settings_text.h"
#include "client/cli/units.h"
#include "client/include/invoke_kv.h"
#include "os/fs.h"
#include "protocol/credential.h"

enum { FILE_MAX = 64 * 1024, SECRET_MAX = 4096 };

static const char host_file[] = "/etc/invoke-kv/client.conf";
static const char default_seeds[] = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";

static const char *const names[SETTING_COUNT] = {
#define SETTING_NAME(symbol, option, ...) option,
    SETTING_LIST(SETTING_NAME)
#undef SETTING_NAME
};

static void free_secret(char *text) {
    if (text != NULL) {
        explicit_bzero(text, strlen(text));
        mem_free(text);
    }
}

void settings_free(struct settings *settings) {
    for (int i = 0; i < SETTING_COUNT; i++) {
        free_secret(settings->values[i]);
    }
    *settings = (struct settings){0};
}

void settings_set(struct settings *settings, enum setting setting, const char *value,
                  enum settings_origin origin) {
    if (origin < settings->origins[setting]) {
        return;
    }
    free_secret(settings->values[setting]);
    settings->values[setting] = mem_strdup(value);
    settings->origins[setting] = origin;
}

void settings_inherit(struct settings *settings, const struct settings *from) {
    for (int i = 0; i < SETTING_COUNT; i++) {
        bool is_from_file = from->origins[i] == FROM_FILE;
        if (from->values[i] != NULL && !(is_from_file && from->has_host_file)) {
            settings_set(settings, (enum setting)i, from->values[i],
                         is_from_file ? FROM_EARLIER_FILE : from->origins[i]);
        }
    }
}

static struct nearest find_nearest(struct slice name) {
    struct nearest nearest = {.word = name};
    for (int i = 0; i < SETTING_COUNT; i++) {
        nearest_try(&nearest, slice_of(names[i]));
    }
    return nearest;
}

static enum error_code take(void *data, const struct assignment *line, struct error *error) {
    struct settings *settings = data;
    if (line->value.size == 0) {
        return error_set(error, ERROR_SYNTAX, "the key has no value; set one or remove the line");
    }
    for (int i = 0; i < SETTING_COUNT; i++) {
        if (!settings_text_is_key(line->key, names[i])) {
            continue;
        }
        char *text = slice_dup(line->value);
        bool is_other = settings->origins[i] == FROM_FILE && strcmp(settings->values[i], text) != 0;
        settings_set(settings, (enum setting)i, text, FROM_FILE);
        free_secret(text);
        return is_other ? error_set(error, ERROR_SYNTAX, "'%s' is already set to a different value",
                                    names[i])
                        : ERROR_NONE;
    }
    struct nearest nearest = find_nearest(line->key);
    const char *hint = nearest_hint(&nearest);
    /* A file with a base64 secret looks like a key that is followed by an equals sign. */
    struct slice key = redact_looks_random(line->key) ? slice_of(REDACTED) : line->key;
    return error_set(error, ERROR_SYNTAX, "unknown key '%.*s'%s",
                     (int)(key.size < 64 ? key.size : 64), (const char *)key.data,
                     *hint != '\0' ? hint : "; see invoke-kv --help");
}

enum error_code settings_parse(struct settings *settings, const char *name, struct slice file,
                               struct error *error) {
    return settings_text_each(name, file, take, settings, error);
}

/* Reads a whole small file. If it cannot be opened, *open_errno holds the errno value. */
static enum error_code read_small_file(const char *path, size_t max, struct buffer *out,
                                       struct stat *status, int *open_errno, struct error *error) {
    int file = open(path, O_RDONLY | O_CLOEXEC);
    *open_errno = file < 0 ? errno : 0;
    if (file < 0) {
        return error_set_errno(error, *open_errno, "cannot read %s", redact_value(path));
    }
    enum error_code code = ERROR_NONE;
    if (fstat(file, status) != 0 || fs_read_all(file, max, out) != 0) {
        code = errno == EFBIG
                   ? error_set(error, ERROR_TOOBIG, "%s is larger than %zu bytes", path, max)
                   : error_set_errno(error, errno, "cannot read %s", path);
    }
    close(file);
    return code;
}

static char *default_path(void) {
    const char *folder = getenv("XDG_CONFIG_HOME");
    const char *home = getenv("HOME");
    struct buffer path = {0};
    if (folder != NULL && folder[0] == '/') {
        buffer_append(&path, folder, strlen(folder));
    } else if (home != NULL && home[0] != '\0') {
        buffer_append(&path, home, strlen(home));
        buffer_append(&path, "/.config", 8);
    } else {
        return NULL;
    }
    buffer_append(&path, "/invoke-kv.conf", sizeof "/invoke-kv.conf");
    return (char *)path.data;
}

static enum error_code read_file(struct settings *settings, const char *path, bool is_optional,
                                 bool *others_can_read, struct error *error) {
    struct buffer text = {0};
    struct stat status = {0};
    int open_errno = 0;
    enum error_code code = read_small_file(path, FILE_MAX, &text, &status, &open_errno, error);
    /* runuser and su keep the previous user's HOME, which this user may be unable to access. */
    bool is_inaccessible = open_errno == EACCES && stat(path, &status) != 0;
    if (is_optional && (open_errno == ENOENT || open_errno == ENOTDIR || is_inaccessible)) {
        return ERROR_NONE;
    }
    if (code == ERROR_NONE) {
        code = settings_parse(settings, path, buffer_slice(&text), error);
    }
    *others_can_read =
        settings->values[SETTING_TOKEN] != NULL && (status.st_mode & (S_IRGRP | S_IROTH)) != 0;
    buffer_free(&text);
    return code;
}

/* The host's file names a cluster and an administrator's secret. That secret must not go to another
 * server, nor replace the identity that the user chose. */
static bool uses_host_file(const struct settings *settings) {
    static const enum setting own[] = {SETTING_SERVER, SETTING_TOKEN, SETTING_TOKEN_FILE};
    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++) {
        if (settings->values[own[i]] != NULL) {
            return false;
        }
    }
    return geteuid() == 0 && access(host_file, R_OK) == 0;
}

enum error_code settings_read_file(struct settings *settings, const char *path,
                                   bool *others_can_read, struct error *error) {
    *others_can_read = false;
    if (path != NULL) {
        return read_file(settings, path, false, others_can_read, error);
    }
    char *found = default_path();
    if ((found == NULL || access(found, F_OK) != 0) && uses_host_file(settings)) {
        mem_free(found);
        found = mem_strdup(host_file);
        settings->has_host_file = true;
    }
    enum error_code code =
        found != NULL ? read_file(settings, found, true, others_can_read, error) : ERROR_NONE;
    mem_free(found);
    return code;
}

enum { ENV_NAME_SIZE = 64 };

static const char env_prefix[] = "INVOKE_KV_";

static void format_env_name(int setting, char variable[ENV_NAME_SIZE]) {
    size_t size = (size_t)snprintf(variable, ENV_NAME_SIZE, "%s", env_prefix);
    for (const char *c = names[setting]; *c != '\0'; c++) {
        variable[size++] = (char)(*c == '-' ? '_' : toupper((unsigned char)*c));
    }
    variable[size] = '\0';
}

void settings_write_environment(const struct settings *settings) {
    const enum settings_origin *origins = settings->origins;
    for (int i = 0; i < SETTING_COUNT; i++) {
        char variable[ENV_NAME_SIZE];
        format_env_name(i, variable);
        /* Of `token` and `token-file`, export only the one with the higher precedence. */
        bool is_overridden =
            (i == SETTING_TOKEN && origins[SETTING_TOKEN_FILE] > origins[SETTING_TOKEN]) ||
            (i == SETTING_TOKEN_FILE && origins[SETTING_TOKEN] > origins[SETTING_TOKEN_FILE]);
        if (settings->values[i] != NULL && !is_overridden) {
            (void)setenv(variable, settings->values[i], 1);
        } else {
            (void)unsetenv(variable);
        }
    }
}

char *settings_read_variable(char *(*get)(const char *name), const char *name) {
    const char *text = get(name);
    struct slice value = settings_text_trim_env(text != NULL ? text : "");
    return value.size > 0 ? slice_dup(value) : NULL;
}

void settings_read_environment(struct settings *settings, char *(*get)(const char *name)) {
    for (int i = 0; i < SETTING_COUNT; i++) {
        char variable[ENV_NAME_SIZE];
        format_env_name(i, variable);
        char *value = settings_read_variable(get, variable);
        if (value != NULL) {
            settings_set(settings, (enum setting)i, value, FROM_ENVIRONMENT);
            free_secret(value);
        }
    }
}

enum error_code settings_check_environment(char *const *environment, struct error *error) {
    size_t size = sizeof env_prefix - 1;
    for (; *environment != NULL; environment++) {
        const char *name = *environment + size;
        if (strncmp(*environment, env_prefix, size) != 0) {
            continue;
        }
        struct nearest nearest = find_nearest(slice_make(name, strcspn(name, "=")));
        nearest_try(&nearest, slice_of("config"));
        bool is_known = settings_text_is_key(nearest.word, nearest.name);
        if (nearest.name[0] != '\0' && nearest.edits == 1 && !is_known) {
            return error_set(
                error, ERROR_INVALID,
                "the environment variable %.*s is not known; did you mean the variable for --%s?",
                (int)(size + nearest.word.size), *environment, nearest.name);
        }
    }
    return ERROR_NONE;
}

static enum error_code read_secret(const char *path, char **secret, struct error *error) {
    struct buffer file = {0};
    struct buffer decoded = {0};
    struct stat status;
    int open_errno;
    enum error_code code = read_small_file(path, SECRET_MAX, &file, &status, &open_errno, error);
    if (code == ERROR_NONE) {
        struct slice text = settings_text_secret(buffer_slice(&file), &decoded);
        if (text.size > 0) {
            *secret = slice_dup(text);
        } else {
            code = error_set(error, ERROR_INVALID,
                             "%s must hold one line with the secret and nothing else", path);
        }
    }
    buffer_wipe(&file);
    buffer_wipe(&decoded);
    return code;
}

/* A token never contains quotes, so any in the file were saved by mistake. */
static enum error_code read_token(const char *path, char **token, struct error *error) {
    enum error_code code = read_secret(path, token, error);
    if (code == ERROR_NONE && strpbrk(*token, "\"'") != NULL) {
        free_secret(*token);
        *token = NULL;
        code = error_set(error, ERROR_INVALID, "%s: remove the quotes around the token", path);
    }
    return code;
}

/* `token` and `token-file` are alternatives. The one with the higher precedence is used. */
static enum error_code resolve_token(const struct settings *settings,
                                     struct connection_settings *out, struct error *error) {
    enum settings_origin direct = settings->origins[SETTING_TOKEN];
    enum settings_origin by_file = settings->origins[SETTING_TOKEN_FILE];
    if (direct != FROM_NOWHERE && direct == by_file) {
        return error_set(error, ERROR_INVALID, "--token and --token-file are mutually exclusive");
    }
    if (by_file > direct) {
        return read_token(settings->values[SETTING_TOKEN_FILE], &out->token, error);
    }
    if (direct != FROM_NOWHERE) {
        out->token = mem_strdup(settings->values[SETTING_TOKEN]);
    }
    return ERROR_NONE;
}

static enum error_code resolve_user(const struct settings *settings,
                                    struct connection_settings *out, struct error *error) {
    const char *user = settings->values[SETTING_USER];
    const char *file = settings->values[SETTING_SECRET_FILE];
    if (user == NULL && file == NULL) {
        return ERROR_NONE;
    }
    if (user == NULL) {
        return error_set(error, ERROR_INVALID, "--secret-file needs --user");
    }
    if (file == NULL) {
        return error_set(error, ERROR_INVALID, "--user needs --secret-file");
    }
    out->user = user;
    enum error_code code = read_secret(file, &out->secret, error);
    if (code == ERROR_NONE && !credential_is_login(user, out->secret)) {
        return error_set(error, ERROR_INVALID,
                         "--user must be service or admin, unless --secret-file contains a named "
                         "credential's secret, which begins with " CREDENTIAL_PREFIX);
    }
    return code;
}

static enum error_code resolve_duration(const struct settings *settings, enum setting setting,
                                        int64_t max_ms, int64_t *ms, struct error *error) {
    const char *text = settings->values[setting];
    if (text == NULL) {
        return ERROR_NONE;
    }
    if (!units_parse_duration(text, ms) || *ms > max_ms) {
        return error_set(error, ERROR_INVALID,
                         "--%s: '%s' is not a duration, such as 500ms, 30s or 5m, of at most a day",
                         names[setting], text);
    }
    return ERROR_NONE;
}

static enum error_code resolve_consistency_level(const struct settings *settings,
                                                 struct connection_settings *out,
                                                 struct error *error) {
    const char *text = settings->values[SETTING_CONSISTENCY];
    if (text == NULL || strcmp(text, "linearizable") == 0) {
        out->level = IKV_LINEARIZABLE;
    } else if (strcmp(text, "session") == 0) {
        out->level = IKV_SESSION;
    } else if (strcmp(text, "eventual") == 0) {
        out->level = IKV_EVENTUAL;
    } else {
        return error_set(error, ERROR_INVALID,
                         "--consistency: '%s' is not linearizable, session or eventual", text);
    }
    if (out->max_stale_ms > 0 && out->level != IKV_EVENTUAL) {
        return error_set(error, ERROR_INVALID, "--max-stale requires --consistency eventual");
    }
    return ERROR_NONE;
}

enum error_code settings_resolve(const struct settings *settings, struct connection_settings *out,
                                 struct error *error) {
    static const int64_t day_ms = 86400000;
    const char *seeds = settings->values[SETTING_SERVER];
    *out = (struct connection_settings){.seeds = seeds != NULL ? seeds : default_seeds,
                                        .project = settings->values[SETTING_PROJECT],
                                        .timeout_ms = 5000};
    enum error_code code = resolve_token(settings, out, error);
    if (code == ERROR_NONE) {
        code = resolve_user(settings, out, error);
    }
    if (code == ERROR_NONE) {
        code = resolve_duration(settings, SETTING_TIMEOUT, day_ms, &out->timeout_ms, error);
    }
    if (code == ERROR_NONE) {
        code = resolve_duration(settings, SETTING_MAX_STALE, day_ms, &out->max_stale_ms, error);
    }
    if (code == ERROR_NONE) {
        code = resolve_consistency_level(settings, out, error);
    }
    if (code != ERROR_NONE) {
        connection_settings_free(out);
    }
    return code;
}

void connection_settings_free(struct connection_settings *settings) {
    free_secret(settings->token);
    free_secret(settings->secret);
    settings->token = NULL;
    settings->secret = NULL;
}
