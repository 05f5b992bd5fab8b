/* The file `level`, which stores the upgrade timer. Older releases do not touch it, so a gap in the
 * boot counter shows that one of them has used the data directory, and restarts the timer.
 *
 *   "IKVLEVEL"  version u32  boot u64  level u32  known_ms u64  after_ms u64  setting u64  CRC u32
 *
 * Both functions block and may run on any thread. `level` is the newest level of this release. */
#pragma once

#include "node/cluster/view/upgrade_timer.h"
#include "raft/identity.h"

/* Call this after identity_increment_boot(). A missing file or an error gives a timer that has just
 * started.
 */
enum error_code upgrade_timer_load(const char *dir, const struct identity *identity, unsigned level,
                                   struct upgrade_timer *timer, struct error *error);
enum error_code upgrade_timer_save(const char *dir, uint64_t boot, unsigned level,
                                   const struct upgrade_timer *timer, struct error *error);
