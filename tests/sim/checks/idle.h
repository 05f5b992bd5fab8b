/* A healthy cluster must release everything that faults and requests have taken. A
 * leaked counter, pin or queue entry would otherwise show only after it had reached its limit. */
#pragma once

/* Runs the simulation until each member has been idle once, and fails if that takes too long. */
void idle_await(void);
