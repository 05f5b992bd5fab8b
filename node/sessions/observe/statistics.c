#include "node/sessions/observe/statistics.h"

#include "base/mem.h"

enum {
    PROJECTS_MAX = 4096,
    PROJECTS_BYTES = 6 << 20, /* Beyond this, no project is added. */
    COMMANDS_BYTES = 7 << 20, /* Beyond this, no command is added to a project either. */
    ERRORS_BYTES = REQUESTS_RESULTS * sizeof(uint64_t),
    VISITS_PER_TICK = 8
};

static bool is_full(const struct statistics *statistics) {
    return statistics->by_key.count >= PROJECTS_MAX || statistics->bytes >= PROJECTS_BYTES;
}

struct statistics *statistics_new(struct session_host *host) {
    struct statistics *statistics = mem_zalloc(1, sizeof *statistics);
    statistics->host = host;
    list_init(&statistics->eviction_order);
    return statistics;
}

static void free_counters(struct statistics *statistics, struct project_statistics *project) {
    statistics->bytes -= project->errors != NULL ? ERRORS_BYTES : 0;
    mem_free(project->errors);
    project->errors = NULL;
    while (project->commands != NULL) {
        struct command_statistics *command = project->commands;
        project->commands = command->next;
        hash_table_remove(&statistics->commands, &command->node);
        statistics->bytes -= sizeof *command;
        mem_free(command);
    }
}

static void remove_project(struct statistics *statistics, struct project_statistics *project) {
    free_counters(statistics, project);
    hash_table_remove(&statistics->by_key, &project->node);
    list_remove(&project->link);
    statistics->bytes -= sizeof *project;
    mem_free(project);
}

void statistics_free(struct statistics *statistics) {
    LIST_EACH_SAFE(struct project_statistics, project, &statistics->eviction_order, link) {
        remove_project(statistics, project);
    }
    hash_table_free(&statistics->by_key);
    hash_table_free(&statistics->commands);
    mem_free(statistics);
}

void statistics_tick(struct statistics *statistics) {
    for (unsigned n = 0; n < VISITS_PER_TICK && is_full(statistics); n++) {
        struct project_statistics *project =
            LIST_ENTRY(statistics->eviction_order.next, struct project_statistics, link);
        bool is_used = false;
        for (struct command_statistics *at = project->commands; at != NULL; at = at->next) {
            is_used = is_used || at->is_used;
            at->is_used = false;
        }
        if (is_used) {
            list_move(&statistics->eviction_order, &project->link);
        } else {
            remove_project(statistics, project);
        }
    }
}

void statistics_restart(struct statistics *statistics, struct project_statistics *project) {
    const struct session_port *port = &statistics->host->port;
    free_counters(statistics, project);
    memset(project->totals, 0, sizeof project->totals);
    project->since_ms = port->wall_ms(port->data);
}

static struct project_statistics *find_or_add(struct statistics *statistics, uint64_t key) {
    struct project_statistics *project = statistics_find(statistics, key);
    if (project == NULL && key != 0 && !is_full(statistics)) {
        project = mem_zalloc(1, sizeof *project);
        statistics_restart(statistics, project);
        hash_table_insert(&statistics->by_key, &project->node, key);
        list_push(&statistics->eviction_order, &project->link);
        statistics->bytes += sizeof *project;
    }
    return project;
}

void statistics_count_connection(struct statistics *statistics, uint64_t key) {
    struct project_statistics *project = statistics != NULL ? find_or_add(statistics, key) : NULL;
    if (project != NULL) {
        project->totals[TOTAL_CONNECTIONS_RECEIVED]++;
    }
}

/* Administration is not the project's work, and a refused token may be that of a deleted project
 * with the same name. */
static bool belongs_to_project(const struct verb *verb, unsigned result) {
    if (verb != NULL && (verb->flags & (VERB_ADMIN | VERB_SERVICE)) != 0) {
        return false;
    }
    return result == 0 || (strcmp(requests_result_name(result), "NOAUTH") != 0 &&
                           strcmp(requests_result_name(result), "NOPROJECT") != 0);
}

struct command_statistics *statistics_prepare(struct statistics *statistics, uint64_t key,
                                              const struct verb *verb, unsigned result,
                                              uint64_t index) {
    struct project_statistics *project =
        belongs_to_project(verb, result) ? find_or_add(statistics, key) : NULL;
    if (project == NULL) {
        return NULL;
    }
    uint64_t hash = statistics_command_hash(key, verb);
    struct command_statistics *command =
        HASH_FIND(struct command_statistics, &statistics->commands, node, hash);
    if (command == NULL) {
        if (statistics->bytes >= COMMANDS_BYTES) {
            return NULL;
        }
        command = mem_zalloc(1, sizeof *command);
        command->verb = verb;
        command->next = project->commands;
        project->commands = command;
        hash_table_insert(&statistics->commands, &command->node, hash);
        statistics->bytes += sizeof *command;
        project->index = project->index != 0 ? project->index : index;
    }
    if (result != 0) {
        if (project->errors == NULL) {
            project->errors = mem_zalloc(1, ERRORS_BYTES);
            statistics->bytes += ERRORS_BYTES;
        }
        project->errors[result]++;
        command->failed++;
    }
    return command;
}
