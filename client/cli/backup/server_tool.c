#include "client/cli/backup/server_tool.h"

#include <errno.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

const char *server_tool_program(const struct arguments *arguments) {
    const char *program = argument_option(arguments, "program");
    return program != NULL ? program : "invoke-kvd";
}

int server_tool_start(const struct cli *cli, const struct arguments *arguments, char **words,
                      int to, pid_t *child) {
    const char *program = server_tool_program(arguments);
    words[0] = (char *)program;
    *child = fork();
    if (*child < 0) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "cannot run %s: %s", program, strerror(errno));
    }
    if (*child == 0) {
        (void)dup2(to, STDOUT_FILENO); /* the other descriptors close on exec */
        execvp(program, words);
        fprintf(stderr, "invoke-kv: cannot run %s: %s; it is part of the server package\n", program,
                strerror(errno));
        _exit(EXIT_LOCAL_ERROR);
    }
    return EXIT_OK;
}

int server_tool_wait(pid_t child) {
    int status = 0;
    while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
    }
    return status == 0 ? EXIT_OK : EXIT_LOCAL_ERROR;
}
