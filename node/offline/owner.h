/* Keeps the data directory owned by the node's user when root runs a tool. */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

struct owner {
    bool is_other; /* this process is root, and the directory belongs to another user */
    uid_t user;
    gid_t group;
};

/* Returns the directory's owner. For a missing directory, that is the package's user, if any. */
struct owner owner_of(const char *dir);

/* Transfers the directory and the files that root created in it to the owner. Prints the error and
 * returns false if any of them fails. */
bool owner_chown_directory(const struct owner *owner, const char *dir);
