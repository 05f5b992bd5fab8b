/* The entry point of the invoke-kv command-line tool. */
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/version.h"
#include "client/cli/commands.h"

static int read_settings(struct cli *cli, const struct invocation *invocation) {
    struct error error = {0};
    bool others_can_read = false;
    char *named = settings_read_variable(getenv, "INVOKE_KV_CONFIG");
    const char *path = invocation->config != NULL ? invocation->config : named;
    settings_read_environment(&cli->settings, getenv);
    enum error_code code = settings_check_environment(environ, &error);
    if (code == ERROR_NONE) {
        code = settings_read_file(&cli->settings, path, &others_can_read, &error);
    }
    mem_free(named);
    if (code != ERROR_NONE) {
        return cli_fail(cli, EXIT_USAGE, "%s", error.message);
    }
    if (others_can_read && cli->settings.origins[SETTING_TOKEN] == FROM_FILE) {
        cli_note(cli, "invoke-kv: other users can read the token in the configuration file; "
                      "restrict it with chmod 600");
    }
    return EXIT_OK;
}

static int choose_database(struct cli *cli, const struct arguments *arguments) {
    bool has_option = option_find(arguments->command->options, "db", 2, 0) != NULL;
    const char *text = has_option ? argument_option(arguments, "db") : NULL;
    uint64_t database = 0;
    if (text == NULL) {
        return EXIT_OK;
    }
    if (!number_parse_range(slice_of(text), 0, LIMIT_DATABASES - 1, &database)) {
        return cli_fail(cli, EXIT_USAGE, "--db must be 0 to %d, not '%s'", LIMIT_DATABASES - 1,
                        text);
    }
    cli->has_database = true;
    cli->database = (unsigned)database;
    return cli_select(cli, (unsigned)database);
}

static int run(struct cli *cli, const struct invocation *invocation) {
    if (invocation->version) {
        cli_print(cli, "invoke-kv %s\n", version_name());
        return EXIT_OK;
    }
    if (invocation->help) {
        help_print(cli, invocation->command);
        return EXIT_OK;
    }
    if (invocation->command->run == NULL) {
        return page_print(cli, &invocation->arguments);
    }
    int code = read_settings(cli, invocation);
    if (code == EXIT_OK) {
        code = cli_connect(cli);
    }
    code = code == EXIT_OK ? choose_database(cli, &invocation->arguments) : code;
    return code == EXIT_OK ? invocation->command->run(cli, &invocation->arguments) : code;
}

int main(int argc, char **argv) {
    struct cli cli = {0};
    struct invocation invocation;
    signal(SIGPIPE, SIG_IGN);
    int code = command_line_read(&cli, argc, argv, &invocation);
    if (code == EXIT_OK) {
        code = run(&cli, &invocation);
    }
    int flushed = cli_flush(&cli);
    cli_close(&cli);
    return code != EXIT_OK ? code : flushed;
}
