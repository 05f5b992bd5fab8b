/* uv_get_constrained_memory() is not used, because on Debian 12 it supports only cgroup v1 and
 * ignores the limits of parent groups. */
#include "node/process/memory_size.h"

#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

/* Returns UINT64_MAX for "max" and for any other text that is not a number. */
static uint64_t parse_limit(const char *text) {
    char *end;
    uint64_t limit = strtoull(text, &end, 10);
    return end == text ? UINT64_MAX : limit;
}

/* Reads a file that has only a limit. Returns UINT64_MAX if it cannot be read. */
static uint64_t limit_in(const char *path) {
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return UINT64_MAX;
    }
    char text[64];
    uint64_t limit = fgets(text, sizeof text, file) != NULL ? parse_limit(text) : UINT64_MAX;
    (void)fclose(file);
    return limit;
}

/* In cgroup v1, memory.stat includes the limits of the ancestors that a container cannot see. */
static uint64_t hierarchical_limit_in(const char *path) {
    static const char name[] = "hierarchical_memory_limit ";
    FILE *file = fopen(path, "re");
    char line[128];
    uint64_t limit = UINT64_MAX;
    while (file != NULL && fgets(line, sizeof line, file) != NULL) {
        if (strncmp(line, name, sizeof name - 1) == 0) {
            limit = parse_limit(line + sizeof name - 1);
        }
    }
    if (file != NULL) {
        (void)fclose(file);
    }
    return limit;
}

struct limit_file {
    const char *name;
    uint64_t (*read)(const char *path);
};
enum { LIMIT_FILES = 2 };
/* Above memory.high, the kernel throttles a process so much that a node cannot serve. */
static const struct limit_file version_2[LIMIT_FILES] = {{"memory.max", limit_in},
                                                         {"memory.high", limit_in}};
static const struct limit_file version_1[LIMIT_FILES] = {{"memory.limit_in_bytes", limit_in},
                                                         {"memory.stat", hierarchical_limit_in}};

/* Returns the lowest limit of a cgroup and its ancestors. Modifies `group`. */
static uint64_t lowest_limit(const char *folder, char *group, const struct limit_file *files) {
    char path[2 * PATH_MAX];
    uint64_t lowest = UINT64_MAX;
    char *end = group + strlen(group);
    do {
        *end = '\0';
        for (unsigned i = 0; i < LIMIT_FILES; i++) {
            (void)snprintf(path, sizeof path, "%s%s/%s", folder, group, files[i].name);
            uint64_t limit = files[i].read(path);
            lowest = limit < lowest ? limit : lowest;
        }
        end = strrchr(group, '/');
    } while (end != NULL);
    return lowest;
}

static bool has_word(const char *list, const char *word) {
    size_t size = strlen(word);
    const char *at = list;
    while ((at = strstr(at, word)) != NULL) {
        if ((at == list || at[-1] == ',') && (at[size] == '\0' || at[size] == ',')) {
            return true;
        }
        at += size;
    }
    return false;
}

/* Returns the limit for a line of /proc/self/cgroup, which is "ID:CONTROLLERS:PATH". CONTROLLERS is
 * empty for cgroup v2. */
static uint64_t limit_of_line(const char *root, char *line) {
    char folder[PATH_MAX];
    char *controllers = strchr(line, ':');
    char *group = controllers != NULL ? strchr(controllers + 1, ':') : NULL;
    if (group == NULL) {
        return UINT64_MAX;
    }
    *controllers++ = '\0';
    *group++ = '\0';
    group[strcspn(group, "\n")] = '\0';
    if (controllers[0] == '\0') {
        (void)snprintf(folder, sizeof folder, "%s/sys/fs/cgroup", root);
        return lowest_limit(folder, group, version_2);
    }
    (void)snprintf(folder, sizeof folder, "%s/sys/fs/cgroup/memory", root);
    return has_word(controllers, "memory") ? lowest_limit(folder, group, version_1) : UINT64_MAX;
}

static uint64_t within_rlimit(uint64_t size, unsigned resource) {
    struct rlimit limit;
    return getrlimit(resource, &limit) == 0 && limit.rlim_cur < size ? limit.rlim_cur : size;
}

uint64_t memory_size(const char *root) {
    uint64_t size = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    char line[PATH_MAX];
    (void)snprintf(line, sizeof line, "%s/proc/self/cgroup", root);
    FILE *file = fopen(line, "re");
    while (file != NULL && fgets(line, sizeof line, file) != NULL) {
        uint64_t limit = limit_of_line(root, line);
        size = limit < size ? limit : size;
    }
    if (file != NULL) {
        (void)fclose(file);
    }
    return within_rlimit(within_rlimit(size, RLIMIT_DATA), RLIMIT_AS);
}
