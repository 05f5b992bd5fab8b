/* Lets a command learn the incarnation of the connection's project, before it shows anything that
 * nodes keep under the project's name. */
#pragma once

#include "node/machine/codec/incarnation.h"
#include "node/sessions/call.h"

/* A read that fails unless a token may access the project. */
struct incarnation_check {
    struct call_step step;
    bool is_supported; /* by the cluster's feature level */
};

bool incarnation_is_supported(const struct session *session);
/* Whether the cluster may support incarnations, although this node's replicas do not yet. */
bool incarnation_support_is_unknown(const struct session *session);
void incarnation_check_prepare(struct incarnation_check *check, const struct session *session,
                               uint64_t token);
/* Returns 0 if the read has failed, or if the feature level is too low. */
uint64_t incarnation_check_result(const struct incarnation_check *check,
                                  const struct result *result);
