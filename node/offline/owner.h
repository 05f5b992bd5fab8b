/* Tools that root runs leave a data directory to the user of its node. */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

struct owner {
    bool is_other; /* this process is root, and the directory is for somebody else */
    uid_t user;
    gid_t group;
};

/* Who owns the directory; while there is none, the package's user, if there is one. */
struct owner owner_of(const char *dir);

/* Gives the owner what root has made in the directory, or made of it. False: not all of it, with
 * the reason printed. */
bool owner_give(const struct owner *owner, const char *dir);
