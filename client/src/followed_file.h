/* Detects that a file has been rewritten or replaced, so that a long-running client can load it
 * again. */
#pragma once

#include <stdbool.h>
#include <sys/stat.h>

/* A zero-initialized struct follows no file, and never changes. */
struct followed_file {
    char *path;         /* absolute, because the process may change its working directory */
    uid_t owner;        /* the owner when following began */
    struct stat loaded; /* the version that is in use */
    struct stat seen;   /* the version at the last check */
};

/* Call before the file is first read, so that a concurrent change is not missed. `path` may be
 * NULL. Returns false if out of memory. */
bool followed_file_init(struct followed_file *file, const char *path);
void followed_file_free(struct followed_file *file);

enum followed_state {
    FOLLOWED_SAME,
    FOLLOWED_CHANGED,
    /* The file must not be read: it is missing, is no regular file, or belongs to a user other than
     * its first owner, root and the process's user. */
    FOLLOWED_UNUSABLE
};

enum followed_state followed_file_check(struct followed_file *file);
/* Records that the version of the last check has been loaded. */
void followed_file_accept(struct followed_file *file);
