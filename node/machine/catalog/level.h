/* Raises a shard's feature level. */
#pragma once

#include "node/machine/catalog/catalog.h"

/* Also migrates the state, for the new level and for any that it skips. */
void catalog_set_level(struct catalog *catalog, unsigned level);
