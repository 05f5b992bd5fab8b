#include "client/cli/dump/dump_server.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/cli/dump/dump_file.h"
#include "client/cli/read_file.h"
#include "client/cli/redis/redis_client.h"
#include "os/clock.h"

enum {
    NOT_INSTALLED = 127,
    POLL_MS = 20,
    LISTEN_MS = 60000,
    LOG_TAIL_BYTES = 500,
    LOG_HEAD_BYTES = 64 * 1024
};

/* Each program has RDB versions that the other one cannot load. Recent releases of Valkey can try
 * a foreign version, and then fail only at an encoding that they lack. */
static const struct attempt {
    const char *program;
    const char *directory; /* for the log, and for the files that a server creates beside an AOF */
    const char *settings;
} attempts[] = {{"valkey-server", "valkey", ""},
                {"redis-server", "redis", ""},
                {"valkey-server", "relaxed", "rdb-version-check relaxed\n"}};

static bool write_settings(const struct attempt *attempt, bool is_aof) {
    /* The server runs the commands of an AOF, which have no reason to reach beyond its keys. */
    static const char *const disabled[] = {"CONFIG",  "DEBUG",     "MODULE",
                                           "MIGRATE", "REPLICAOF", "SLAVEOF"};
    FILE *file = fopen("settings", "ae");
    if (file == NULL) {
        return false;
    }
    fprintf(file,
            "port 0\nunixsocket ../socket\nsave \"\"\ndatabases %d\nloglevel warning\n"
            "appendonly %s\nappendfsync no\naof-load-truncated no\n"
            "auto-aof-rewrite-percentage 0\n%s",
            DUMP_DATABASES, is_aof ? "yes" : "no", attempt->settings);
    for (size_t i = 0; i < sizeof disabled / sizeof disabled[0]; i++) {
        fprintf(file, "rename-command %s \"\"\n", disabled[i]);
    }
    return fclose(file) == 0;
}

static _Noreturn void exec_server(const struct dump_server *server, const struct attempt *attempt,
                                  const struct dump_file *dump) {
    char *const words[] = {(char *)attempt->program, "./settings", NULL};
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)setsid(); /* Ctrl-C is for the import. */
    if (chdir(server->scratch.path) != 0 || mkdir(attempt->directory, 0700) != 0 ||
        chdir(attempt->directory) != 0 ||
        symlink(dump->path, dump->is_aof ? "appendonly.aof" : "dump.rdb") != 0 ||
        !write_settings(attempt, dump->is_aof) || freopen("log", "a", stdout) == NULL) {
        _exit(EXIT_LOCAL_ERROR);
    }
    (void)dup2(STDOUT_FILENO, STDERR_FILENO);
    execvp(attempt->program, words);
    _exit(NOT_INSTALLED);
}

/* Returns ERROR_GENERIC while the server is loading. */
static enum error_code probe(const struct redis_url *url, struct error *error) {
    struct redis_client client;
    redisReply *reply = NULL;
    enum error_code code = redis_client_open(&client, url, error);
    code = code == ERROR_NONE ? redis_client_call(&client, "DBSIZE", &reply, error) : code;
    freeReplyObject(reply);
    redis_client_close(&client);
    return code;
}

/* Returns 0 if the server is ready, and also if it has ended, in which case its pid is 0. */
static int wait_until_loaded(struct dump_server *server, const struct cli *cli,
                             const struct redis_url *url, bool *is_installed) {
    struct error error = {0};
    uint64_t answered_ms = clock_monotonic_ms();
    int status = 0;
    for (enum error_code code; (code = probe(url, &error)) != ERROR_NONE; clock_sleep_ms(POLL_MS)) {
        answered_ms = code == ERROR_GENERIC ? clock_monotonic_ms() : answered_ms;
        if (waitpid(server->pid, &status, WNOHANG) != 0) {
            *is_installed = !WIFEXITED(status) || WEXITSTATUS(status) != NOT_INSTALLED;
            server->pid = 0;
            break;
        }
        if (cli_interrupted) {
            return cli_fail(cli, EXIT_INTERRUPTED, "interrupted");
        }
        if (code == ERROR_INVALID || clock_monotonic_ms() - answered_ms > LISTEN_MS) {
            return cli_fail(cli, EXIT_LOCAL_ERROR, "%s: %s; check TMPDIR", url->host,
                            error.message);
        }
    }
    return EXIT_OK;
}

static struct slice read_log(const struct dump_server *server, const struct attempt *attempt,
                             int64_t offset, char *text, size_t size) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s/log", server->scratch.path, attempt->directory);
    return file_peek(path, offset, text, size);
}

/* A server only logs a command of an AOF that fails, and then starts without its effect. */
static bool has_dropped_commands(const struct dump_server *server, const struct attempt *attempt) {
    char text[LOG_HEAD_BYTES] = "";
    (void)read_log(server, attempt, 0, text, sizeof text - 1);
    return strstr(text, "AOF-loading-client") != NULL;
}

static int fail_loading(const struct dump_server *server, const struct cli *cli,
                        const struct attempt *attempt, const char *name) {
    char tail[LOG_TAIL_BYTES + 1] = "";
    if (read_log(server, attempt, -LOG_TAIL_BYTES, tail, LOG_TAIL_BYTES).size == 0) {
        (void)read_log(server, attempt, 0, tail, LOG_TAIL_BYTES);
    }
    const char *newline = strchr(tail, '\n');
    bool is_cut = strlen(tail) == LOG_TAIL_BYTES && newline != NULL && newline[1] != '\0';
    return cli_fail(
        cli, EXIT_LOCAL_ERROR,
        "the installed %s cannot load %s: it is truncated or corrupt, joins several dumps, uses "
        "modules, or needs the "
        "release that wrote it. Install that release, or load the dump into such a server and "
        "import from its URL (redis://HOST). The server's log ends with: %s",
        attempt->program, name, is_cut ? newline + 1 : tail);
}

static void end_process(struct dump_server *server) {
    if (server->pid > 0) {
        (void)kill(server->pid, SIGKILL);
        (void)TEMP_FAILURE_RETRY(waitpid(server->pid, NULL, 0));
    }
    server->pid = 0;
}

static int load(struct dump_server *server, const struct cli *cli, const struct dump_file *dump,
                const struct redis_url *url) {
    const struct attempt *failed = NULL;
    for (size_t i = 0; i < sizeof attempts / sizeof attempts[0]; i++) {
        bool is_installed = true;
        server->pid = fork();
        if (server->pid == 0) {
            exec_server(server, &attempts[i], dump);
        }
        int code = server->pid > 0 ? wait_until_loaded(server, cli, url, &is_installed)
                                   : cli_fail(cli, EXIT_LOCAL_ERROR, "cannot run %s: %s",
                                              attempts[i].program, strerror(errno));
        if (code != EXIT_OK || (server->pid > 0 && !has_dropped_commands(server, &attempts[i]))) {
            return code;
        }
        end_process(server);
        failed = failed == NULL && is_installed ? &attempts[i] : failed;
    }
    return failed != NULL ? fail_loading(server, cli, failed, url->label)
                          : cli_fail(cli, EXIT_LOCAL_ERROR,
                                     "reading %s needs redis-server or valkey-server in PATH. "
                                     "Run apt install redis-server, or import from the URL of a "
                                     "running server (redis://HOST)",
                                     url->label);
}

int dump_server_start(struct dump_server *server, const struct cli *cli, const char *name,
                      const char *path, struct redis_url *url) {
    struct dump_file dump;
    int code = scratch_open(cli, NULL, &server->scratch);
    server->has_scratch = code == EXIT_OK;
    url->is_socket = true;
    snprintf(url->host, sizeof url->host, "%.1000s/socket", server->scratch.path);
    snprintf(url->label, sizeof url->label, "%s", name);
    code = code == EXIT_OK ? dump_file_prepare(&dump, cli, &server->scratch, name, path) : code;
    server->is_aof = code == EXIT_OK && dump.is_aof;
    return code == EXIT_OK ? load(server, cli, &dump, url) : code;
}

void dump_server_stop(struct dump_server *server) {
    end_process(server);
    if (server->has_scratch) {
        scratch_close(&server->scratch);
    }
}
