/* The Node.js package classifies commands as the C client does. UPDATE_DOCS=1 rewrites its table.
 */
#include <string.h>

#include "client/src/call.h"
#include "protocol/commands/table.h"
#include "tests/unit/docs_table.h"
#include "tests/unit/test.h"

TEST(the_nodejs_package_has_every_command) {
    static const char *const kinds[] = {[CALL_READS] = "read",
                                        [CALL_QUERIES_NODE] = "read",
                                        [CALL_WRITES] = "write",
                                        [CALL_NOT_RETRYABLE] = "action",
                                        [CALL_REFUSED] = "connection"};
    struct buffer rows = {0};
    const struct verb *commands = verb_table();
    for (size_t i = 0; i < VERB_COUNT; i++) {
        const char *name = commands[i].name;
        size_t size = strcspn(name, "|");
        bool is_subcommand = name[size] != '\0';
        const ikv_bytes argv[] = {{name, size}, ikv_text(name + size + is_subcommand)};
        const char *quote = is_subcommand ? "'" : "";
        buffer_printf(&rows, "  %s%s%s: [%d, '%s'%s%s],\n", quote, name, quote, commands[i].arity,
                      kinds[call_kind_of(is_subcommand ? 2 : 1, argv)],
                      (commands[i].flags & VERB_GUEST) != 0 ? ", 'guest'" : "",
                      (commands[i].flags & VERB_BLOCKS) != 0 ? ", 'blocks'" : "");
    }
    docs_check_table("../client/nodejs/lib/command-table.js", "\n  // By name.\n",
                     buffer_slice(&rows));
    buffer_free(&rows);
}

TEST(the_nodejs_package_has_the_key_positions_of_every_command) {
    struct buffer rows = {0};
    const struct verb *commands = verb_table();
    for (size_t i = 0; i < VERB_COUNT; i++) {
        const struct key_positions *keys = &commands[i].keys;
        const char *quote = strchr(commands[i].name, '|') != NULL ? "'" : "";
        if (keys->first > 0 || keys->numkeys > 0 || keys->streams > 0) {
            buffer_printf(&rows, "  %s%s%s: [%d, %d, %d, %d, %d],\n", quote, commands[i].name,
                          quote, keys->first, keys->last, keys->step, keys->numkeys, keys->streams);
        }
    }
    docs_check_table("../client/nodejs/lib/command-keys.js", "\n  // By name.\n",
                     buffer_slice(&rows));
    buffer_free(&rows);
}
