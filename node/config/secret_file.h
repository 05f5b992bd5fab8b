/* Opens the secret and certificate files named in the configuration. Each name is a path, or
 * `credential:NAME` for a file in $CREDENTIALS_DIRECTORY (see systemd's LoadCredential=,
 * LoadCredentialEncrypted= and SetCredential=). */
#pragma once

#include <stdbool.h>
#include <sys/stat.h>

#include "base/error.h"
#include "node/config/config.h"

/* Opens the file for reading, without blocking on a pipe. On error, *fd is -1 and the message names
 * the key and path. */
enum error_code secret_file_open(int *fd, enum config_key key, const char *path,
                                 struct error *error);

/* Whether an optional file is present. */
bool secret_file_exists(const char *path);

/* Fails with ERROR_INVALID unless `fd` is a regular file that passes secret_file_is_private(). */
enum error_code secret_file_check(int fd, enum config_key key, const char *path,
                                  struct error *error);

/* Returns true if the owner and mode restrict the file to root and this process. The owner must be
 * root or `user`, and nobody else may have any permission. As an exception, if `user` is not root,
 * a root-owned file may be readable by `group` or by root's group. An ACL that grants access to one
 * user also appears in the mode as that permission. */
bool secret_file_is_private(const struct stat *status, uid_t user, gid_t group);
