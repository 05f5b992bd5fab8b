#include "node/offline/owner.h"

#include <errno.h>
#include <ftw.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char package_user[] = "invoke-kv";

struct owner owner_of(const char *dir) {
    struct stat status;
    struct owner owner = {.is_other = false};
    if (geteuid() != 0) {
        return owner;
    }
    if (stat(dir, &status) == 0) {
        owner.user = status.st_uid;
        owner.group = status.st_gid;
    } else {
        const struct passwd *user = getpwnam(package_user);
        owner.user = user != NULL ? user->pw_uid : 0;
        owner.group = user != NULL ? user->pw_gid : 0;
    }
    owner.is_other = owner.user != 0;
    return owner;
}

/* nftw() passes no user data to its callback. */
static const struct owner *new_owner;

/* Files with several hard links are skipped, because another link may be outside the directory. */
static int chown_entry(const char *path, const struct stat *status, int kind, struct FTW *walk) {
    bool is_ours = status->st_uid == 0 && (S_ISDIR(status->st_mode) || status->st_nlink == 1);
    (void)kind;
    (void)walk;
    return is_ours && lchown(path, new_owner->user, new_owner->group) != 0 ? errno : 0;
}

bool owner_chown_directory(const struct owner *owner, const char *dir) {
    enum { FILES = 16 };
    if (!owner->is_other) {
        return true;
    }
    new_owner = owner;
    int reason = nftw(dir, chown_entry, FILES, FTW_PHYS);
    if (reason != 0 && access(dir, F_OK) == 0) {
        fprintf(stderr, "invoke-kvd: cannot change the owner of %s to the node's user: %s\n", dir,
                strerror(reason > 0 ? reason : errno));
        return false;
    }
    return true;
}
