#include "node/process/mapped_faults.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static struct sigaction previous;
static uintptr_t page_size;

/* strtoul() is not async-signal-safe. This also skips the separator that follows the number. */
static uintptr_t take_hex(const char **text) {
    static const char digits[] = "0123456789abcdef";
    uintptr_t number = 0;
    while (**text != '\0') {
        const char *digit = strchr(digits, *(*text)++);
        if (digit == NULL) {
            break;
        }
        number = 16 * number + (uintptr_t)(digit - digits);
    }
    return number;
}

/* A line is "START-END PERMISSIONS OFFSET DEVICE INODE PATH". */
static bool maps_shard_file(const char *line, uintptr_t address) {
    uintptr_t start = take_hex(&line);
    uintptr_t end = take_hex(&line);
    const char *name = strrchr(line, '/');
    return start <= address && address < end && strncmp(line, "r--s", 4) == 0 && name != NULL &&
           strncmp(name, "/shard-", 7) == 0;
}

/* SQLite creates most of the mappings, so only the kernel knows them all. */
static bool is_in_shard_file(uintptr_t address) {
    char chunk[4096];
    char line[PATH_MAX + 128];
    size_t length = 0;
    bool is_found = false;
    int fd = open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    for (ssize_t n; !is_found && (n = read(fd, chunk, sizeof chunk)) > 0;) {
        for (ssize_t i = 0; i < n && !is_found; i++) {
            if (chunk[i] == '\n') {
                line[length] = '\0';
                length = 0;
                is_found = maps_shard_file(line, address);
            } else if (length + 1 < sizeof line) {
                line[length++] = chunk[i];
            }
        }
    }
    (void)close(fd);
    return is_found;
}

static void on_fault(int number, siginfo_t *info, void *context) {
    int saved_errno = errno;
    char *page = (char *)info->si_addr - (uintptr_t)info->si_addr % page_size;
    (void)context;
    if (info->si_code != BUS_ADRERR || !is_in_shard_file((uintptr_t)page) ||
        mmap(page, page_size, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) ==
            MAP_FAILED) {
        (void)sigaction(number, &previous, NULL);
        /* On return, a faulting instruction runs again and raises the signal with its address. */
        if (info->si_code != BUS_ADRERR) {
            (void)raise(number);
        }
    }
    errno = saved_errno;
}

void mapped_faults_install(void) {
    struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO};
    page_size = (uintptr_t)sysconf(_SC_PAGESIZE);
    sigemptyset(&action.sa_mask);
    (void)sigaction(SIGBUS, &action, &previous);
}
