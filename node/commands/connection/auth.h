/* The login that AUTH and HELLO share. */
#pragma once

#include "node/sessions/call.h"

/* The options of HELLO that take effect once the login has succeeded. */
struct hello_options {
    int version;
    bool has_name;
    char name[SESSION_CLIENT_NAME_MAX + 1];
};

/* Checks the secret and erases it from the input. On success, replies with OK, or with the greeting
 * if `hello` is not NULL. The connection runs no other command until the outcome is known. */
void call_authenticate(struct call *call, struct slice user, struct slice secret,
                       const struct hello_options *hello);
/* Applies the options and writes the greeting. */
void hello_greet(struct session *session, const struct hello_options *hello, struct buffer *out);
