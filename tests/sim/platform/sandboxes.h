/* Controls the simulated script sandboxes. */
#pragma once

/* Stops delaying batches at random, on all nodes. The script `slow` still takes its time. */
void sandboxes_end_delays(void);
