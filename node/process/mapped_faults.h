/* Reading a mapped file raises SIGBUS if the file was truncated or the disk cannot read the page.
 * For the read-only mappings of shard files, this module substitutes zeros. The read then fails its
 * checksum like any other corruption, and only that shard is affected. */
#pragma once

/* Call this once, after crash_install(). Any other SIGBUS goes to the previous handler. */
void mapped_faults_install(void);
