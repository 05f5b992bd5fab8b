/* Threads, locks and the pool of the simulated libuv. */
#include "base/mem.h"
#include "tests/sim/platform/posix.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/platform/uv_internal.h"

int uv_mutex_init(uv_mutex_t *mutex) {
    return __wrap_pthread_mutex_init(mutex, NULL);
}

void uv_mutex_destroy(uv_mutex_t *mutex) {
    (void)__wrap_pthread_mutex_destroy(mutex);
}

void uv_mutex_lock(uv_mutex_t *mutex) {
    (void)__wrap_pthread_mutex_lock(mutex);
}

void uv_mutex_unlock(uv_mutex_t *mutex) {
    (void)__wrap_pthread_mutex_unlock(mutex);
}

int uv_cond_init(uv_cond_t *condition) {
    return __wrap_pthread_cond_init(condition, NULL);
}

void uv_cond_destroy(uv_cond_t *condition) {
    (void)__wrap_pthread_cond_destroy(condition);
}

void uv_cond_signal(uv_cond_t *condition) {
    (void)__wrap_pthread_cond_signal(condition);
}

void uv_cond_wait(uv_cond_t *condition, uv_mutex_t *mutex) {
    (void)__wrap_pthread_cond_wait(condition, mutex);
}

int uv_cond_timedwait(uv_cond_t *condition, uv_mutex_t *mutex, uint64_t timeout) {
    uint64_t ns = host_to_sim_duration(process_current()->host, timeout);
    return posix_cond_wait_for(condition, mutex, ns) ? 0 : UV_ETIMEDOUT;
}

int uv_thread_create(uv_thread_t *thread, uv_thread_cb main, void *data) {
    *thread = (uv_thread_t)(uintptr_t)thread_start(process_current(), main, data);
    return 0;
}

int uv_thread_join(uv_thread_t *thread) {
    thread_join((struct thread *)(uintptr_t)*thread);
    return 0;
}

bool uv_is_loop_thread(void) {
    const struct loop *loop = process_current()->loop;
    return loop != NULL && loop->thread == thread_current();
}

struct pool_start {
    struct loop *loop;
    unsigned number;
};

static void pool_main(void *data) {
    struct pool_start start = *(struct pool_start *)data;
    struct loop *loop = start.loop;
    mem_free(data);
    for (;;) {
        while (list_empty(&loop->work)) {
            loop->pool_waits[start.number] = true;
            thread_park();
            loop->pool_waits[start.number] = false;
            if (loop->pool[start.number] == NULL) {
                return; /* uv_pool_end() */
            }
        }
        struct work *work = LIST_ENTRY(list_first(&loop->work), struct work, node);
        list_remove(&work->node);
        uint64_t delay_ns = uv_faults_of(loop->process->host)->work_delay_ns;
        if (delay_ns > 0) {
            thread_sleep(kernel_random(delay_ns));
        }
        work->request->work_cb(work->request);
        uv_make_ready(loop, &work->ready);
    }
}

void uv_pool_end(struct loop *loop) {
    for (unsigned i = 0; i < loop->n_pool; i++) {
        struct thread *thread = loop->pool[i];
        loop->pool[i] = NULL;
        thread_unpark(thread);
        thread_join(thread);
    }
}

int uv_queue_work(uv_loop_t *uv, uv_work_t *request, uv_work_cb run, uv_after_work_cb after) {
    struct loop *loop = uv_own_loop(uv);
    struct work *work = mem_zalloc(1, sizeof *work);
    request->loop = uv;
    request->work_cb = run;
    request->after_work_cb = after;
    work->request = request;
    work->ready.kind = READY_WORK;
    list_init(&work->ready.node);
    list_push(&loop->work, &work->node);
    loop->active_requests++;
    for (unsigned i = 0; i < loop->n_pool; i++) {
        if (loop->pool_waits[i]) {
            loop->pool_waits[i] = false;
            thread_unpark(loop->pool[i]);
            return 0;
        }
    }
    if (loop->n_pool < POOL_THREADS) {
        struct pool_start *start = mem_zalloc(1, sizeof *start);
        *start = (struct pool_start){.loop = loop, .number = loop->n_pool};
        loop->pool[loop->n_pool++] = thread_start(loop->process, pool_main, start);
    }
    return 0;
}
