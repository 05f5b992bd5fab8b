/* The encoded options of the operations in stream.def. These numbers are stored in the log. */
#pragma once

/* Flags. */
enum {
    XADD_NOMKSTREAM = 4,
    XGROUP_MKSTREAM = 4,
    XREADGROUP_NOACK = 4,
    XINFO_FULL = 4,
    XPENDING_OF_CONSUMER = 4,
    XCLAIM_JUSTID = 4,
    XCLAIM_FORCE = 8,
    XCLAIM_TIME = 16 /* The delivery time is absolute instead of an idle time. */
};

/* A trim argument is empty, or consists of this mode as a u8, the LIMIT as a varint, and the length
 * as a varint or the ID as text. */
enum trim_mode { TRIM_MAXLEN = 1, TRIM_MINID = 2, TRIM_APPROXIMATE = 4 };
