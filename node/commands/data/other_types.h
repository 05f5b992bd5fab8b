/* The Redis commands for data types and features that this store does not have. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

/* Returns true, and fills in the error for the client, if `name` is such a command. */
bool other_types_refuse(struct slice name, struct error *error);
