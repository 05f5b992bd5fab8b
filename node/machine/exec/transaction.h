/* The watched keys of transactions and of script effects. */
#pragma once

#include "node/machine/exec/dispatch.h"

/* Reads the watches from the arguments. Returns whether every key still has its watched version. */
bool transaction_check_watches(struct operation *op);
