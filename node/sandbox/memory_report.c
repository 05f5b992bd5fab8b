#include "node/sandbox/memory_report.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/number.h"
#include "node/sandbox/node_link.h"

enum { STEP_BYTES = 256 << 10 };

static int statm;
static int64_t page_bytes;
static int64_t inherited_bytes; /* shared with the fork server */
static int64_t reported_bytes;

/* Returns the resident memory that no file backs. */
static int64_t measure(void) {
    enum { SIZE, RESIDENT, SHARED, FIELDS };
    char text[128];
    uint64_t pages[FIELDS] = {0};
    ssize_t size = pread(statm, text, sizeof text, 0);
    struct slice rest = slice_make(text, size > 0 ? (size_t)size : 0);
    for (unsigned i = 0; i < FIELDS; i++) {
        struct slice digits = slice_cut(&rest, ' ');
        (void)number_take_digits(&digits, &pages[i]);
    }
    return (int64_t)(pages[RESIDENT] - pages[SHARED]) * page_bytes;
}

void memory_report_init(void) {
    statm = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    page_bytes = sysconf(_SC_PAGESIZE);
    inherited_bytes = measure();
}

void memory_report_send(void) {
    int64_t bytes = measure() - inherited_bytes;
    if (llabs(bytes - reported_bytes) >= STEP_BYTES) {
        uint8_t frame[4 + 1 + 8] = {[4] = SCRIPT_MEMORY};
        bytes_put_u32(frame, sizeof frame - 4);
        bytes_put_u64(frame + 5, bytes > 0 ? (uint64_t)bytes : 0);
        reported_bytes = bytes;
        node_link_write(slice_make(frame, sizeof frame));
    }
}
