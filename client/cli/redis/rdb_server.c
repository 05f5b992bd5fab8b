#include "client/cli/redis/rdb_server.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/cli/redis/redis_client.h"
#include "os/clock.h"

enum { NOT_INSTALLED = 127, POLL_MS = 20, LISTEN_MS = 60000, LOG_TAIL_BYTES = 600 };

static bool has_rdb_header(const char *path) {
    char head[10] = "";
    struct stat status;
    int file =
        stat(path, &status) == 0 && S_ISREG(status.st_mode) ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) {
        return false;
    }
    bool is_read = pread(file, head, sizeof head - 1, 0) > 0;
    close(file);
    return is_read && isdigit((unsigned char)head[8]) &&
           (strncmp(head, "REDIS00", 7) == 0 || strncmp(head, "VALKEY0", 7) == 0);
}

bool is_rdb_file(const char *path) {
    const char *extension = strrchr(path, '.');
    return (extension != NULL && strcasecmp(extension, ".rdb") == 0) || has_rdb_header(path);
}

static _Noreturn void exec_server(const struct rdb_server *server, const char *program,
                                  const char *file) {
    char *const words[] = {(char *)program, "--port",     "0",       "--unixsocket",
                           "socket",        "--save",     "",        "--databases",
                           "1024",          "--loglevel", "warning", NULL};
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)setsid(); /* Ctrl-C is for the import. */
    if (chdir(server->scratch.path) != 0 || (symlink(file, "dump.rdb") != 0 && errno != EEXIST) ||
        freopen("log", "a", stdout) == NULL) {
        _exit(EXIT_LOCAL_ERROR);
    }
    (void)dup2(STDOUT_FILENO, STDERR_FILENO);
    execvp(program, words);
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
static int wait_until_loaded(struct rdb_server *server, const struct cli *cli,
                             const struct redis_url *url, bool *is_installed) {
    struct error error = {0};
    uint64_t answered_ms = clock_monotonic_ms();
    int status = 0;
    for (enum error_code code; (code = probe(url, &error)) != ERROR_NONE; clock_sleep_ms(POLL_MS)) {
        answered_ms = code == ERROR_GENERIC ? clock_monotonic_ms() : answered_ms;
        if (waitpid(server->pid, &status, WNOHANG) != 0) {
            *is_installed |= !WIFEXITED(status) || WEXITSTATUS(status) != NOT_INSTALLED;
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

static int fail_loading(const struct rdb_server *server, const struct cli *cli, const char *path) {
    char name[PATH_MAX], tail[LOG_TAIL_BYTES];
    size_t size = 0;
    snprintf(name, sizeof name, "%s/log", server->scratch.path);
    FILE *log = fopen(name, "re");
    if (log != NULL) {
        (void)fseek(log, -LOG_TAIL_BYTES, SEEK_END);
        size = fread(tail, 1, sizeof tail, log);
        fclose(log);
    }
    return cli_fail(
        cli, EXIT_LOCAL_ERROR,
        "the installed server cannot load %s: the file is corrupt, uses modules, or needs the "
        "release of Redis or Valkey that wrote it. The server's log ends with: %.*s",
        path, (int)size, tail);
}

int rdb_server_start(struct rdb_server *server, const struct cli *cli, const char *path,
                     struct redis_url *url) {
    static const char *const programs[] = {"valkey-server", "redis-server"};
    char file[PATH_MAX];
    bool is_installed = false;
    if (realpath(path, file) == NULL || access(file, R_OK) != 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot read %s: %s", path, strerror(errno));
    }
    if (!has_rdb_header(file)) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "%s is not an RDB file", path);
    }
    int code = scratch_open(cli, NULL, &server->scratch);
    server->has_scratch = code == EXIT_OK;
    *url = (struct redis_url){.is_socket = true};
    snprintf(url->host, sizeof url->host, "%.1000s/socket", server->scratch.path);
    snprintf(url->label, sizeof url->label, "%s", path);
    /* Each program has RDB versions that the other one cannot load. */
    for (size_t i = 0;
         i < sizeof programs / sizeof programs[0] && code == EXIT_OK && server->pid == 0; i++) {
        server->pid = fork();
        if (server->pid == 0) {
            exec_server(server, programs[i], file);
        }
        code = server->pid > 0 ? wait_until_loaded(server, cli, url, &is_installed)
                               : cli_fail(cli, EXIT_LOCAL_ERROR, "cannot run %s: %s", programs[i],
                                          strerror(errno));
    }
    if (code != EXIT_OK || server->pid > 0) {
        return code;
    }
    return is_installed ? fail_loading(server, cli, path)
                        : cli_fail(cli, EXIT_LOCAL_ERROR,
                                   "reading %s needs redis-server or valkey-server in PATH; "
                                   "install one, for example with: apt install redis-server",
                                   path);
}

void rdb_server_stop(struct rdb_server *server) {
    if (server->pid > 0) {
        (void)kill(server->pid, SIGKILL);
        (void)TEMP_FAILURE_RETRY(waitpid(server->pid, NULL, 0));
    }
    if (server->has_scratch) {
        scratch_close(&server->scratch);
    }
}
