/* Connects sessions to the named credentials in the keyring. */
#pragma once

#include "node/sessions/auth/keyring.h"
#include "node/sessions/state/session.h"

/* Creates host->keyring. From then on, a session ends if its credential is revoked or expires. */
void session_host_open_keyring(struct session_host *host);
/* Gives the session the credential's identity and role. */
void session_sign_in(struct session *session, const struct named_credential *credential);
