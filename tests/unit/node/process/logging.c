#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/process/logging.h"
#include "tests/unit/test.h"

/* 2026-01-31T12:00:00.123Z */
#define WHEN UINT64_C(1769860800123)
#define HEAD "time=2026-01-31T12:00:00.123Z level=info event="

static char line[SAY_LINE_SIZE];

#define FORMAT(...) (line[say_format(line, sizeof line - 1, WHEN, SAY_INFO, __VA_ARGS__)] = '\0')

TEST(plain_fields) {
    FORMAT("started", "node=%u term=%lu delta=%lld size=%zu part=%x", 3u, 7ul, -5ll, (size_t)9,
           255u);
    assert_string_equal(line, HEAD "started node=3 term=7 delta=-5 size=9 part=ff\n");
    FORMAT("role changed", NULL);
    assert_string_equal(line, HEAD "\"role changed\"\n");
}

TEST(values_made_of_several_parts) {
    FORMAT("listening", "address=%s:%d share=%.1f%% name=%.*s pad=%04d", "::1", 7101, 12.34, 3,
           "abcdef", 7);
    assert_string_equal(line, HEAD "listening address=::1:7101 share=12.3% name=abc pad=0007\n");
}

TEST(a_value_cannot_forge_a_line) {
    FORMAT("refused", "name=%s other=%d", "a b\nlevel=error \"x\"\\\x01\x7f", 1);
    assert_string_equal(line, HEAD "refused name=\"a b\\nlevel=error \\\"x\\\"\\\\\\x01\\x7f\" "
                                   "other=1\n");
    FORMAT("refused", "name=%s", "");
    assert_string_equal(line, HEAD "refused name=\"\"\n");
}

TEST(long_lines_are_cut_and_end) {
    char big[3 * SAY_LINE_SIZE];
    memset(big, 'x', sizeof big - 1);
    big[sizeof big - 1] = '\0';
    size_t size = say_format(line, sizeof line, WHEN, SAY_ERROR, "big", "a=%s b=%s", big, big);
    assert_int_equal(size, sizeof line);
    assert_int_equal(line[size - 1], '\n');
    assert_null(memchr(line, '\n', size - 1));
}

TEST(levels) {
    int pipe_fds[2];
    assert_int_equal(pipe(pipe_fds), 0);
    say_set_descriptor(pipe_fds[1]);
    say_set_level(SAY_WARN);
    int evaluated = 0;
    say_info("dropped", "n=%d", ++evaluated);
    assert_int_equal(evaluated, 0);
    errno = ENOENT;
    say_warn("kept", "n=%d", 1);
    assert_int_equal(errno, ENOENT);
    say_set_level(SAY_INFO);
    say_set_descriptor(STDERR_FILENO);
    close(pipe_fds[1]);
    char text[512];
    ssize_t size = read(pipe_fds[0], text, sizeof text - 1);
    assert_true(size > 0);
    text[size] = '\0';
    assert_non_null(strstr(text, "level=warn event=kept n=1\n"));
    assert_null(strstr(text, "dropped"));
    close(pipe_fds[0]);
}

static void expect_start(int fd, enum say_level level, const char *start) {
    say(level, "test", NULL);
    assert_true(read(fd, line, sizeof line) > 0);
    assert_memory_equal(line, start, strlen(start));
}

TEST(only_the_journal_gets_priorities) {
    int fds[2];
    struct stat status;
    char stream[48];
    assert_int_equal(pipe(fds), 0);
    assert_int_equal(fstat(fds[1], &status), 0);
    snprintf(stream, sizeof stream, "%ju:%ju", (uintmax_t)status.st_dev, (uintmax_t)status.st_ino);
    say_set_descriptor(fds[1]);
    setenv("JOURNAL_STREAM", stream, 1);
    say_detect_journal();
    expect_start(fds[0], SAY_ERROR, "<3>time=");
    expect_start(fds[0], SAY_WARN, "<4>time=");
    expect_start(fds[0], SAY_INFO, "<6>time=");
    setenv("JOURNAL_STREAM", "0:0", 1);
    say_detect_journal();
    expect_start(fds[0], SAY_WARN, "time=");
    unsetenv("JOURNAL_STREAM");
    say_set_descriptor(STDERR_FILENO);
    close(fds[0]);
    close(fds[1]);
}

enum { THREADS = 4, LINES = 200 };

static void *writer(void *argument) {
    for (int i = 0; i < LINES; i++) {
        say_info("tick", "thread=%d line=%d", *(int *)argument, i);
    }
    return NULL;
}

TEST(lines_of_threads_do_not_mix) {
    FILE *file = tmpfile();
    assert_non_null(file);
    /* With O_APPEND-less files concurrent writes share one offset, as on a terminal or pipe. */
    say_set_descriptor(fileno(file));
    pthread_t threads[THREADS];
    int numbers[THREADS];
    for (int i = 0; i < THREADS; i++) {
        numbers[i] = i;
        assert_int_equal(pthread_create(&threads[i], NULL, writer, &numbers[i]), 0);
    }
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
    }
    say_set_descriptor(STDERR_FILENO);
    rewind(file);
    int next[THREADS] = {0};
    char text[512];
    while (fgets(text, sizeof text, file) != NULL) {
        int thread, number;
        const char *fields = strstr(text, " event=tick thread=");
        assert_non_null(fields);
        assert_int_equal(sscanf(fields, " event=tick thread=%d line=%d\n", &thread, &number), 2);
        assert_int_equal(number, next[thread]++);
    }
    for (int i = 0; i < THREADS; i++) {
        assert_int_equal(next[i], LINES);
    }
    fclose(file);
}
