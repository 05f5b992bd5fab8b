/* Simulates time, threads, processes and hosts in one real thread.
 *
 * A simulated thread is a fiber. It runs until it sleeps or waits, and time stands still meanwhile.
 * All future work is in one event queue, ordered by time and then by scheduling order, so that a
 * run depends only on its seed.
 *
 * Allocations are tracked per process (memory.c), so that a kill frees them all and a clean exit
 * can be checked for leaks. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/prng.h"

#define SIM_US ((uint64_t)1000)
#define SIM_MS ((uint64_t)1000 * SIM_US)
#define SIM_S ((uint64_t)1000 * SIM_MS)

enum { SIM_HOSTS = 8 /* Clients run on host 0, and nodes on hosts 1 to 7. */ };

struct disk;
struct thread;

struct host {
    unsigned number;
    struct disk *disk;
    struct process *process; /* the running process, or NULL */
    bool powered;            /* A host without power does not even refuse connections. */
    double drift;            /* its clock runs at 1 + drift */
    uint64_t wall_offset_ms;
};

struct process {
    struct host *host;
    uint64_t number;
    bool alive;
    bool clean; /* It exited normally. */
    char reason[600];
    uint64_t paused_until;      /* None of its threads runs before this time. */
    uint64_t pause_after_calls; /* see process_pause_later(); 0 if no pause is planned */
    uint64_t planned_pause_ns;
    struct list_node threads;
    struct list_node blocks; /* its allocations */
    uint64_t bytes;
    uint64_t die_after_ios; /* countdown of I/O calls until a crash; 0 disables it */
    bool crash_is_power_loss;
    bool io_failed;     /* The simulator has injected an I/O error. */
    bool is_inspecting; /* see inspection.c */
    void *loop;         /* uv.c */
    void *shm;          /* vfs.c: wal indexes and locks of this process */
    struct node *node;
};

void kernel_start(uint64_t seed);
uint64_t kernel_now(void); /* ns since the start of the run */
uint64_t kernel_random(uint64_t below);
bool kernel_chance(double probability);
/* A delay of `mean` ns on average, exponentially distributed, at most 20 times as long. */
uint64_t kernel_delay(uint64_t mean);
uint64_t kernel_events(void);
/* A hash of all events so far. Identical runs have the same digest. */
uint64_t kernel_digest(void);
void kernel_mix(uint64_t what);

/* Schedules `run(data)`. The event is dropped if `owner` has died, and postponed while it is
 * paused. `owner` may be NULL. */
void kernel_at(uint64_t at_ns, struct process *owner, void (*run)(void *data), void *data);
/* Runs events until the given time, or until kernel_stop(). */
void kernel_run_until(uint64_t until_ns);

struct host *host_get(unsigned number);
uint64_t host_monotonic_ns(const struct host *host);
uint64_t host_wall_ns(const struct host *host);
/* How much simulated time passes while the host's clock counts `ns`. */
uint64_t host_to_sim_duration(const struct host *host, uint64_t ns);

/* Starts a process on the host with one thread that runs main(data); when that returns the process
 * has ended cleanly. */
struct process *process_start(struct host *host, struct node *node, void (*main)(void *data),
                              void *data);
/* Ends the process immediately. Does not return if that is the calling process. */
void process_kill(struct process *process, const char *reason);
/* The process of the running thread; NULL in the simulator itself. */
struct process *process_current(void);
void process_pause(struct process *process, uint64_t for_ns);
/* Pauses the process in the middle of its work, as a hypervisor can. Only a call that reads a clock
 * or does I/O can reveal a pause, so pausing at any such call covers every instruction. */
void process_pause_later(struct process *process, uint64_t n_calls, uint64_t for_ns);
/* Marks such a call of the running process. */
void process_pause_point(void);
/* Called for each I/O call of the running process. A scheduled crash happens here. */
void process_io_point(void);
/* Called when a process ends for any reason. */
extern void (*process_ended)(struct process *process);

struct thread *thread_current(void);
struct thread *thread_start(struct process *process, void (*main)(void *data), void *data);
/* Blocks the running thread until thread_unpark(). An earlier wake-up is not lost. */
void thread_park(void);
void thread_unpark(struct thread *thread);
/* Like thread_park(), with a timeout. Returns false if it timed out. */
bool thread_park_for(uint64_t ns);
void thread_sleep(uint64_t ns);
/* Waits until `thread` has ended. The caller must not use it afterwards. */
void thread_join(struct thread *thread);

/* The event log (log.c). Lines are kept in a ring that a failure prints. */
void sim_log(const char *format, ...) __attribute__((format(printf, 1, 2)));
void sim_log_to_output(bool on);
/* Sets the replay command that a failure prints, and whether it also prints the event log. */
void sim_set_failure_report(const char *command, bool with_log);
/* Prints the failure and the end of the event log, and exits with status 1. The first word names
 * the kind of failure, which shrinking compares. */
_Noreturn void sim_fail(const char *format, ...) __attribute__((format(printf, 1, 2)));
void sim_print_log_tail(void);

/* Memory of the simulator itself, which belongs to no process. */
void *sim_alloc(size_t size); /* zeroed */
void *sim_realloc(void *pointer, size_t size);
void sim_free(void *pointer);
/* memory.c: frees the remaining allocations of the process, and returns their number. */
uint64_t memory_release(struct process *process);
void memory_install(void);

/* Increments a coverage counter. `name` must be a string literal. */
void cover(const char *name);
void cover_add(const char *name, uint64_t n);
void cover_print(void *file, const char *prefix);
