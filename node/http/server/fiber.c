#include "node/http/server/fiber.h"

#include <sys/mman.h>
#include <ucontext.h>

#include "base/assert.h"
#include "base/mem.h"
#include "os/clock.h"

#ifdef __has_feature
#define HAS_FEATURE(name) __has_feature(name)
#else
#define HAS_FEATURE(name) 0
#endif

/* Sanitizers have to be told about every change of the stack. */
#if defined(__SANITIZE_ADDRESS__) || HAS_FEATURE(address_sanitizer)
#include <sanitizer/asan_interface.h>
#define WITH_ASAN(...) __VA_ARGS__
#else
#define WITH_ASAN(...)
#endif
#if defined(__SANITIZE_THREAD__) || HAS_FEATURE(thread_sanitizer)
#include <sanitizer/tsan_interface.h>
#define WITH_TSAN(...) __VA_ARGS__
#else
#define WITH_TSAN(...)
#endif

enum {
    STACK_SIZE = 512 * 1024, /* address space; a typical request touches three pages */
    GUARD_SIZE = 64 * 1024,
    TIME_SLICE_MS = 5
};

struct context {
    ucontext_t registers;
    const void *stack;
    size_t stack_size;
    void *sanitizer;
};

struct fiber {
    struct list_node link;
    struct scheduler *scheduler;
    uint8_t *mapping;
    void (*run)(void *data); /* NULL while the fiber is spare */
    void *data;
    bool is_waiting;
    bool is_stale; /* it has been spare since the last tick */
    uint64_t until_ms;
    struct context context;
};

struct scheduler {
    struct list_node ready;
    struct list_node preempted;
    struct list_node waiting;
    struct list_node spare;
    bool is_canceled;
    uint64_t slice_end_ms;
    uint64_t frequent_checks_until_ms; /* 0 once a check has seen this time pass */
    struct context context;
};

static _Thread_local struct fiber *current;

static void switch_context(struct context *from, struct context *to, bool is_final) {
    (void)is_final;
    WITH_ASAN(__sanitizer_start_switch_fiber(is_final ? NULL : &from->sanitizer, to->stack,
                                             to->stack_size));
    WITH_TSAN(from->sanitizer = __tsan_get_current_fiber());
    WITH_TSAN(__tsan_switch_to_fiber(to->sanitizer, 0));
    int result = swapcontext(&from->registers, &to->registers);
    WITH_ASAN(__sanitizer_finish_switch_fiber(from->sanitizer, NULL, NULL));
    ASSERT(result == 0);
}

static void suspend(struct fiber *fiber, struct list_node *list) {
    list_push(list, &fiber->link);
    switch_context(&fiber->context, &fiber->scheduler->context, false);
}

static void resume(struct fiber *fiber) {
    ASSERT(current == NULL);
    list_remove(&fiber->link);
    current = fiber;
    fiber->scheduler->slice_end_ms = clock_coarse_ms() + TIME_SLICE_MS;
    switch_context(&fiber->scheduler->context, &fiber->context, false);
    current = NULL;
}

static void fiber_main(void) {
    struct fiber *fiber = current;
    struct context *home = &fiber->scheduler->context;
    WITH_ASAN(__sanitizer_finish_switch_fiber(NULL, &home->stack, &home->stack_size));
    while (fiber->run != NULL) {
        fiber->run(fiber->data);
        fiber->run = NULL;
        suspend(fiber, &fiber->scheduler->spare);
    }
    switch_context(&fiber->context, home, true);
}

/* The compiler assumes that getcontext() returns twice, so it gets a function of its own. */
__attribute__((noinline)) static void read_registers(ucontext_t *registers) {
    int result = getcontext(registers);
    ASSERT(result == 0);
}

static struct fiber *fiber_new(struct scheduler *scheduler) {
    uint8_t *mapping = mmap(NULL, GUARD_SIZE + STACK_SIZE, PROT_NONE,
                            MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK | MAP_NORESERVE, -1, 0);
    if (mapping == MAP_FAILED) {
        return NULL;
    }
    uint8_t *stack = mapping + GUARD_SIZE;
    if (mprotect(stack, STACK_SIZE, PROT_READ | PROT_WRITE) != 0) {
        (void)munmap(mapping, GUARD_SIZE + STACK_SIZE);
        return NULL;
    }
    struct fiber *fiber = mem_zalloc(1, sizeof *fiber);
    list_init(&fiber->link);
    fiber->scheduler = scheduler;
    fiber->mapping = mapping;
    fiber->context.stack = stack;
    fiber->context.stack_size = STACK_SIZE;
    read_registers(&fiber->context.registers);
    fiber->context.registers.uc_stack = (stack_t){.ss_sp = stack, .ss_size = STACK_SIZE};
    makecontext(&fiber->context.registers, fiber_main, 0);
    WITH_TSAN(fiber->context.sanitizer = __tsan_create_fiber(0));
    return fiber;
}

static void fiber_free(struct fiber *fiber) {
    resume(fiber); /* its final switch releases ASan's state */
    WITH_TSAN(__tsan_destroy_fiber(fiber->context.sanitizer));
    WITH_ASAN(__asan_unpoison_memory_region(fiber->context.stack, STACK_SIZE));
    (void)munmap(fiber->mapping, GUARD_SIZE + STACK_SIZE);
    mem_free(fiber);
}

struct fiber *fiber_start(struct scheduler *scheduler, void (*run)(void *data), void *data) {
    /* The most recently used stack is the most likely to be in the CPU cache. */
    struct fiber *fiber = list_empty(&scheduler->spare)
                              ? fiber_new(scheduler)
                              : LIST_ENTRY(scheduler->spare.prev, struct fiber, link);
    if (fiber != NULL) {
        fiber->run = run;
        fiber->data = data;
        fiber->is_stale = false;
        list_move(&scheduler->ready, &fiber->link);
    }
    return fiber;
}

struct fiber *fiber_current(void) {
    ASSERT(current != NULL);
    return current;
}

void fiber_wake(struct fiber *fiber) {
    if (fiber->is_waiting) {
        fiber->is_waiting = false;
        list_move(&fiber->scheduler->ready, &fiber->link);
    }
}

bool fiber_wait(uint64_t until_ms) {
    struct fiber *fiber = fiber_current();
    if (fiber->scheduler->is_canceled || clock_coarse_ms() >= until_ms) {
        return false;
    }
    fiber->is_waiting = true;
    fiber->until_ms = until_ms;
    suspend(fiber, &fiber->scheduler->waiting);
    return true;
}

void fiber_request_frequent_checks(uint64_t until_ms) {
    struct scheduler *scheduler = fiber_current()->scheduler;
    if (until_ms > scheduler->frequent_checks_until_ms) {
        scheduler->frequent_checks_until_ms = until_ms;
    }
}

void fiber_yield_if_due(void) {
    if (current != NULL && clock_coarse_ms() >= current->scheduler->slice_end_ms) {
        suspend(current, &current->scheduler->preempted);
    }
}

/* --- the scheduler --- */

struct scheduler *scheduler_new(void) {
    struct scheduler *scheduler = mem_zalloc(1, sizeof *scheduler);
    list_init(&scheduler->ready);
    list_init(&scheduler->preempted);
    list_init(&scheduler->waiting);
    list_init(&scheduler->spare);
    return scheduler;
}

void scheduler_free(struct scheduler *scheduler) {
    ASSERT(list_empty(&scheduler->ready) && list_empty(&scheduler->preempted) &&
           list_empty(&scheduler->waiting));
    LIST_EACH_SAFE(struct fiber, fiber, &scheduler->spare, link) {
        fiber_free(fiber);
    }
    mem_free(scheduler);
}

bool scheduler_run(struct scheduler *scheduler) {
    /* Long computations get one slice per call between them, so short requests stay fast. */
    if (!list_empty(&scheduler->preempted)) {
        list_move(&scheduler->ready, scheduler->preempted.next);
    }
    for (unsigned n = list_count(&scheduler->ready); n > 0; n--) {
        resume(LIST_ENTRY(scheduler->ready.next, struct fiber, link));
    }
    return !list_empty(&scheduler->ready) || !list_empty(&scheduler->preempted);
}

void scheduler_check_deadlines(struct scheduler *scheduler) {
    uint64_t now_ms = clock_coarse_ms();
    LIST_EACH_SAFE(struct fiber, fiber, &scheduler->waiting, link) {
        if (scheduler->is_canceled || now_ms >= fiber->until_ms) {
            fiber_wake(fiber);
        }
    }
    if (now_ms >= scheduler->frequent_checks_until_ms) {
        scheduler->frequent_checks_until_ms = 0;
    }
}

bool scheduler_needs_frequent_checks(const struct scheduler *scheduler) {
    return scheduler->frequent_checks_until_ms != 0;
}

void scheduler_tick(struct scheduler *scheduler) {
    scheduler_check_deadlines(scheduler);
    LIST_EACH_SAFE(struct fiber, fiber, &scheduler->spare, link) {
        if (fiber->is_stale) {
            fiber_free(fiber);
        } else {
            fiber->is_stale = true;
        }
    }
}

void scheduler_cancel(struct scheduler *scheduler) {
    scheduler->is_canceled = true;
    scheduler_tick(scheduler);
}

/* --- semaphores --- */

struct waiter {
    struct list_node link; /* unlinked when it gets a permit */
    struct fiber *fiber;
};

void semaphore_init(struct semaphore *semaphore, unsigned permits) {
    semaphore->available = permits;
    list_init(&semaphore->waiters);
}

bool semaphore_acquire(struct semaphore *semaphore, uint64_t wait_ms) {
    if (semaphore->available > 0) {
        semaphore->available--;
        return true;
    }
    uint64_t until_ms = clock_coarse_ms() + wait_ms;
    struct waiter *waiter = mem_alloc(sizeof *waiter);
    waiter->fiber = fiber_current();
    list_push(&semaphore->waiters, &waiter->link);
    bool has_permit = false;
    while (!has_permit && fiber_wait(until_ms)) {
        has_permit = list_empty(&waiter->link);
    }
    list_remove(&waiter->link);
    mem_free(waiter);
    return has_permit;
}

void semaphore_release(struct semaphore *semaphore) {
    struct list_node *first = list_first(&semaphore->waiters);
    if (first == NULL) {
        semaphore->available++;
    } else {
        list_remove(first);
        fiber_wake(LIST_ENTRY(first, struct waiter, link)->fiber);
    }
}
