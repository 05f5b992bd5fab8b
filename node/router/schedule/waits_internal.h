/* Derives what an operation is waiting for. */
#pragma once

#include "node/router/op.h"

struct route;

enum wait_reason waits_reason(const struct route *route, const struct op *op);
