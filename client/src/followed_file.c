#include "client/src/followed_file.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Symbolic links stay unresolved, because replacing one is a common way to install a new file. */
static char *absolute_path(const char *path) {
    char directory[PATH_MAX];
    if (path[0] == '/' || getcwd(directory, sizeof directory) == NULL) {
        return strdup(path);
    }
    size_t size = strlen(directory) + strlen(path) + sizeof "/";
    char *joined = malloc(size);
    if (joined != NULL) {
        snprintf(joined, size, "%s/%s", directory, path);
    }
    return joined;
}

bool followed_file_init(struct followed_file *file, const char *path) {
    *file = (struct followed_file){0};
    if (path == NULL) {
        return true;
    }
    if (stat(path, &file->loaded) == 0) {
        file->owner = file->loaded.st_uid;
    }
    file->path = absolute_path(path);
    return file->path != NULL;
}

void followed_file_free(struct followed_file *file) {
    free(file->path);
    file->path = NULL;
}

/* The change time also moves if a tool restores the modification time. */
static bool is_same_version(const struct stat *a, const struct stat *b) {
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_ctim.tv_sec == b->st_ctim.tv_sec && a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

enum followed_state followed_file_check(struct followed_file *file) {
    if (file->path == NULL) {
        return FOLLOWED_SAME;
    }
    /* A pipe cannot be read twice, and its name may since have passed to another descriptor. */
    if (!S_ISREG(file->loaded.st_mode) || stat(file->path, &file->seen) != 0 ||
        !S_ISREG(file->seen.st_mode)) {
        return FOLLOWED_UNUSABLE;
    }
    /* If the application deleted a temporary file, any user could create one of the same name. */
    uid_t owner = file->seen.st_uid;
    if (owner != file->owner && owner != 0 && owner != geteuid()) {
        return FOLLOWED_UNUSABLE;
    }
    return is_same_version(&file->loaded, &file->seen) ? FOLLOWED_SAME : FOLLOWED_CHANGED;
}

void followed_file_accept(struct followed_file *file) {
    file->loaded = file->seen;
}
