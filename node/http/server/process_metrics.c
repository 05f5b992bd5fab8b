#include <dirent.h>
#include <malloc.h>
#include <sys/resource.h>

#include "base/mem.h"
#include "node/http/server/http_internal.h"
#include "node/lsm/memtable/row_memory.h"
#include "node/process/crash.h"
#include "os/clock.h"

static uint64_t milliseconds_of(struct timeval time) {
    return (uint64_t)time.tv_sec * 1000 + (uint64_t)time.tv_usec / 1000;
}

static uint64_t count_open_files(void) {
    uint64_t count = 0;
    DIR *folder = opendir("/proc/self/fd");
    if (folder == NULL) {
        return 0;
    }
    while (readdir(folder) != NULL) {
        count++;
    }
    (void)closedir(folder);
    return count > 3 ? count - 3 : 0; /* ".", "..", and the folder itself */
}

void process_metrics_gather(struct metrics_process *process, uint64_t start_ms, uint64_t taken_ms) {
    struct rusage usage = {0};
    struct rlimit files = {0};
    struct mallinfo2 heap = mallinfo2();
    (void)getrusage(RUSAGE_SELF, &usage);
    (void)getrlimit(RLIMIT_NOFILE, &files);
    uint64_t now_ms = clock_monotonic_ms();
    process->start_ms = start_ms;
    process->build_id = crash_build_id();
    process->age_ms = now_ms > taken_ms ? now_ms - taken_ms : 0;
    size_t allocated = heap.uordblks + heap.hblkhd, cached = mem_cached_bytes();
    cached = cached < allocated ? cached : allocated; /* They are not measured at the same time. */
    process->heap_bytes = allocated - cached + row_memory_pooled_bytes();
    process->heap_free_bytes = heap.fordblks + cached;
    process->cpu_ms = milliseconds_of(usage.ru_utime) + milliseconds_of(usage.ru_stime);
    process->open_files = count_open_files();
    process->open_files_max = files.rlim_cur;
}
