/* Parses the manifest of an append-only directory, which Redis has written since 7.0.
 *
 * Each line consists of pairs of words, such as `file appendonly.aof.1.base.rdb seq 1 type b`. The
 * type is b for the base, i for an increment, and h for an obsolete file. */
#pragma once

#include "base/key_set.h"

/* Adds the names of the files in the order of loading. Returns false if the text is invalid. */
bool aof_manifest_parse(struct slice text, struct key_set *names);
