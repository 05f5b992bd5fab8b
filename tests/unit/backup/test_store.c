/* Places for backups: what they are called, files in directories, encryption. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "backup/store/seal.h"
#include "backup/store/settings.h"
#include "backup/store/store.h"
#include "backup/store/store_internal.h"
#include "base/mem.h"
#include "tests/unit/test.h"

static char root[] = "/tmp/invoke-kv-store-XXXXXX";
static struct error error;

static int make_root(void **state) {
    (void)state;
    memset(root + sizeof root - 7, 'X', 6);
    return mkdtemp(root) != NULL ? 0 : -1;
}

static int remove_root(void **state) {
    char command[64];
    (void)state;
    snprintf(command, sizeof command, "rm -rf %s", root);
    return system(command); /* NOLINT(cert-env33-c): a name of this file's */
}

#define STORE_TEST(name) TEST_WITH(name, make_root, remove_root)

/* Stands in for the system's: a disk that cannot write tells so here, and not again in fsync(). */
static bool disk_fails;

int sync_file_range(int file, off_t offset, off_t size, unsigned flags) {
    (void)file;
    (void)offset;
    (void)size;
    (void)flags;
    errno = EIO;
    return disk_fails ? -1 : 0;
}

static char *path_in(const char *name) {
    static char paths[4][128];
    static unsigned next;
    char *path = paths[next++ % 4];
    snprintf(path, sizeof paths[0], "%s/%s", root, name);
    return path;
}

static void write_text(const char *path, const char *text) {
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0 && fclose(file) == 0);
}

static struct store *open_store(const char *target) {
    struct store *store = NULL;
    if (store_open(target, &store, &error) != ERROR_NONE) {
        fail_msg("%s", error.message);
    }
    return store;
}

static void assert_holds(struct store *store, const char *name, struct slice data) {
    struct buffer got = {0};
    if (store_get(store, name, data.size, &got, &error) != ERROR_NONE) {
        fail_msg("%s", error.message);
    }
    assert_true(slice_equal(buffer_slice(&got), data));
    buffer_free(&got);
}

static void assert_not_got(struct store *store, const char *name, enum error_code code) {
    struct buffer got = {0};
    error.message[0] = '\0';
    assert_int_equal(store_get(store, name, 1 << 30, &got, &error), code);
    assert_int_equal(error.code, code);
    assert_string_not_equal(error.message, "");
    assert_int_equal(got.size, 0);
    buffer_free(&got);
}

/* --- names of places -------------------------------------------------------------------------- */

TEST(places_are_read) {
    struct target target;
    assert_int_equal(target_parse("s3://shop/a%20b/c/?endpoint=https://host:9000/&region=eu-1"
                                  "&key_file=/etc/key&credentials=/etc/keys",
                                  &target, &error),
                     ERROR_NONE);
    assert_true(target.is_s3);
    assert_string_equal(target.bucket, "shop");
    assert_string_equal(target.path, "a b/c/");
    assert_string_equal(target.endpoint, "https://host:9000");
    assert_string_equal(target.region, "eu-1");
    assert_string_equal(target.key_file, "/etc/key");
    assert_string_equal(target.credentials, "/etc/keys");
    target_free(&target);
    assert_int_equal(target_parse("s3://shop?endpoint=http://[::1]:9000", &target, &error),
                     ERROR_NONE);
    assert_string_equal(target.path, "");
    assert_string_equal(target.region, "us-east-1");
    target_free(&target);
    assert_int_equal(target_parse("file:///srv/a%25b?key_file=k", &target, &error), ERROR_NONE);
    assert_string_equal(target.path, "/srv/a%b");
    target_free(&target);
    assert_int_equal(target_parse("srv/what?", &target, &error), ERROR_NONE);
    assert_string_equal(target.path, "srv/what?");
    target_free(&target);
}

TEST(places_that_cannot_be_are_refused) {
    static const char *const wrong[] = {
        "",
        "http://host/bucket",
        "s3://",
        "s3://shop",
        "s3://shop/x?endpoint=host",
        "s3://shop/x?endpoint=https://",
        "s3://shop/x?endpoint=https://user:pass@host",
        "s3://shop/x?endpoint=https://host&endpoint=https://other",
        "s3://shop/x?endpoint=https://host&regoin=eu",
        "s3://shop/x?endpoint=https://host&region=a%0Ab",
        "s3://shop/x?endpoint",
        "s3://shop/x%2?endpoint=https://host",
        "s3://shop/x%00?endpoint=https://host",
        "s3://sh op/x?endpoint=https://host",
        "file://host/x",
        "file:///x?endpoint=https://host",
    };
    for (unsigned i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        struct target target;
        error.message[0] = '\0';
        if (target_parse(wrong[i], &target, &error) != ERROR_INVALID) {
            fail_msg("taken: %s", wrong[i]);
        }
        assert_string_not_equal(error.message, "");
        target_free(&target);
    }
}

/* --- directories ------------------------------------------------------------------------------ */

STORE_TEST(a_directory_keeps_files_whole) {
    struct store *store = open_store(path_in("not/there/yet"));
    struct stat status;
    assert_not_got(store, "a/b.db", ERROR_MISSING);
    assert_int_equal(store_put(store, "a/b.db", slice_of("first"), &error), ERROR_NONE);
    assert_int_equal(store_put(store, "a/b.db", slice_of("second"), &error), ERROR_NONE);
    assert_holds(store, "a/b.db", slice_of("second"));
    assert_not_got(store, "a/b.db/c", ERROR_MISSING);
    assert_int_equal(stat(path_in("not/there/yet/a/b.db"), &status), 0);
    assert_int_equal(status.st_mode & 0777, 0600);
    assert_int_equal(stat(path_in("not/there/yet/a"), &status), 0);
    assert_int_equal(status.st_mode & 0777, 0700);

    struct buffer got = {0};
    assert_int_equal(store_get(store, "a/b.db", 5, &got, &error), ERROR_TOOBIG);
    assert_int_equal(store_get_file(store, "a/b.db", path_in("copy"), &error), ERROR_NONE);
    assert_int_equal(store_put_file(store, "again", path_in("copy"), &error), ERROR_NONE);
    assert_holds(store, "again", slice_of("second"));
    assert_int_equal(store_get_file(store, "nothing", path_in("other"), &error), ERROR_MISSING);
    assert_int_not_equal(stat(path_in("other"), &status), 0);
    buffer_free(&got);
    store_close(store);
}

STORE_TEST(a_disk_that_fails_in_between_fails_the_file) {
    enum { SIZE = 3 << 20 };
    struct store *store = open_store(root);
    uint8_t *data = mem_zalloc(SIZE, 1);
    struct stat status;
    assert_int_equal(store_put(store, "good", slice_make(data, SIZE), &error), ERROR_NONE);
    disk_fails = true;
    assert_int_equal(store_put(store, "bad", slice_make(data, SIZE), &error), ERROR_IO);
    assert_int_equal(store_get_file(store, "good", path_in("copy"), &error), ERROR_IO);
    disk_fails = false;
    assert_int_not_equal(stat(path_in("copy"), &status), 0);
    assert_not_got(store, "bad", ERROR_MISSING);
    mem_free(data);
    store_close(store);
}

static void assert_listed(struct store *store, const char *prefix, const char *expected) {
    struct store_list list;
    struct buffer names = {0};
    assert_int_equal(store_list(store, prefix, &list, &error), ERROR_NONE);
    for (size_t i = 0; i < list.n; i++) {
        buffer_printf(&names, "%s:%d ", list.entries[i].name, (int)list.entries[i].size);
    }
    buffer_append(&names, "", 1);
    assert_string_equal((const char *)names.data, expected);
    buffer_free(&names);
    store_list_free(&list);
}

STORE_TEST(files_are_listed_and_removed) {
    struct store *store = open_store(root);
    static const char *const names[] = {"b/2", "b/10", "b/c/x", "a b\xC3\xA9%2F+", "bc", "\n"};
    assert_listed(store, "", "");
    for (unsigned i = 0; i < sizeof names / sizeof names[0]; i++) {
        assert_int_equal(store_put(store, names[i], slice_of(names[i]), &error), ERROR_NONE);
    }
    assert_listed(store, "", "\n:1 a b\xC3\xA9%2F+:9 b/10:4 b/2:3 b/c/x:5 bc:2 ");
    assert_listed(store, "b", "b/10:4 b/2:3 b/c/x:5 bc:2 ");
    assert_listed(store, "b/", "b/10:4 b/2:3 b/c/x:5 ");
    assert_listed(store, "b/c/", "b/c/x:5 ");
    assert_listed(store, "b/1", "b/10:4 ");
    assert_int_equal(store_remove(store, "b/c/x", &error), ERROR_NONE);
    assert_int_equal(store_remove(store, "b/c/x", &error), ERROR_NONE);
    assert_int_not_equal(access(path_in("b/c"), F_OK), 0);
    assert_int_equal(access(path_in("b"), F_OK), 0);
    assert_int_equal(store_remove(store, "b/2", &error), ERROR_NONE);
    assert_int_equal(store_remove(store, "b/10", &error), ERROR_NONE);
    assert_int_equal(store_remove(store, "bc", &error), ERROR_NONE);
    assert_int_equal(store_remove(store, names[3], &error), ERROR_NONE);
    assert_int_equal(store_remove(store, "\n", &error), ERROR_NONE);
    assert_int_equal(access(root, F_OK), 0); /* the place itself stays */
    store_close(store);
}

STORE_TEST(names_stay_within_the_place) {
    static const char *const wrong[] = {"",       "/a",  "a/",  "a//b",           "..",
                                        "a/../b", "./a", "a/.", "x/.unfinished-1"};
    struct store *store = open_store(root);
    for (unsigned i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_int_equal(store_put(store, wrong[i], slice_of("x"), &error), ERROR_INVALID);
        assert_int_equal(store_remove(store, wrong[i], &error), ERROR_INVALID);
        assert_not_got(store, wrong[i], ERROR_INVALID);
    }
    assert_int_equal(store_put(store, "..a/...", slice_of("x"), &error), ERROR_NONE);
    store_close(store);
}

STORE_TEST(what_a_dead_put_left_is_no_file) {
    struct store *store = open_store(root);
    struct timespec old[2] = {{.tv_sec = time(NULL) - 90000}, {.tv_sec = time(NULL) - 90000}};
    write_text(path_in(".unfinished-new"), "x");
    write_text(path_in(".unfinished-old"), "x");
    assert_int_equal(utimensat(-1, path_in(".unfinished-old"), old, 0), 0);
    assert_listed(store, "", "");
    assert_int_equal(access(path_in(".unfinished-new"), F_OK), 0);
    assert_int_not_equal(access(path_in(".unfinished-old"), F_OK), 0);
    store_close(store);
}

/* --- encryption ------------------------------------------------------------------------------- */

#define SECRET_A "0123456789abcdef0123456789abcdef"
#define SECRET_B "another secret, as long as it must be"

static struct store *open_sealed(const char *secret) {
    char target[160];
    write_text(path_in("key"), secret);
    snprintf(target, sizeof target, "file://%s/place?key_file=%s/key", root, root);
    return open_store(target);
}

STORE_TEST(files_are_encrypted) {
    static const size_t sizes[] = {0,
                                   1,
                                   SEAL_CHUNK_SIZE - 1,
                                   SEAL_CHUNK_SIZE,
                                   SEAL_CHUNK_SIZE + 1,
                                   2 * SEAL_CHUNK_SIZE,
                                   5 * SEAL_CHUNK_SIZE + 77};
    struct store *store = open_sealed(SECRET_A "\r\n");
    struct store *plain = open_store(path_in("place"));
    for (unsigned i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        uint8_t *data = mem_zalloc(sizes[i] + 1, 1);
        memset(data, 'x', sizes[i]);
        assert_int_equal(store_put(store, "a/f", slice_make(data, sizes[i]), &error), ERROR_NONE);
        assert_holds(store, "a/f", slice_make(data, sizes[i]));
        assert_not_got(plain, "a/f", ERROR_MISMATCH);
        mem_free(data);
    }
    assert_int_equal(store_put(plain, "a/f", slice_of("not encrypted"), &error), ERROR_NONE);
    assert_not_got(store, "a/f", ERROR_MISMATCH);
    store_close(plain);
    store_close(store);
}

STORE_TEST(the_beginning_of_a_file_is_enough) {
    enum { SIZE = 3 * SEAL_CHUNK_SIZE, FIRST = 100 };
    struct store *stores[] = {open_store(path_in("plain")), open_sealed(SECRET_A)};
    uint8_t *data = mem_zalloc(SIZE, 1);
    data[FIRST - 1] = 'x';
    for (unsigned i = 0; i < 2; i++) {
        struct buffer got = {0};
        assert_int_equal(store_put(stores[i], "f", slice_make(data, SIZE), &error), ERROR_NONE);
        assert_int_equal(store_get_first_bytes(stores[i], "f", FIRST, &got, &error), ERROR_NONE);
        assert_true(slice_equal(buffer_slice(&got), slice_make(data, FIRST)));
        assert_int_equal(store_put(stores[i], "g", slice_of("less"), &error), ERROR_NONE);
        got.size = 0;
        assert_int_equal(store_get_first_bytes(stores[i], "g", FIRST, &got, &error), ERROR_NONE);
        assert_true(slice_equal(buffer_slice(&got), slice_of("less")));
        assert_int_equal(store_get_first_bytes(stores[i], "h", FIRST, &got, &error), ERROR_MISSING);
        buffer_free(&got);
        store_close(stores[i]);
    }
    mem_free(data);
}

STORE_TEST(a_wrong_key_is_told_from_damage) {
    struct store *store = open_sealed(SECRET_A);
    assert_int_equal(store_put(store, "f", slice_of("text"), &error), ERROR_NONE);
    store_close(store);
    store = open_sealed("0123456789abcdef0123456789abcdeg");
    assert_not_got(store, "f", ERROR_MISMATCH);
    assert_string_equal(error.message, "f: it is encrypted with another key; set key_file to the "
                                       "original key, or use a new backup target for the new key");
    assert_not_got(store, "g", ERROR_MISSING);
    store_close(store);
    write_text(path_in("key"), "short");
    char target[160];
    snprintf(target, sizeof target, "file://%s/place?key_file=%s/key", root, root);
    assert_int_equal(store_open(target, &store, &error), ERROR_INVALID);
    assert_int_equal(unlink(path_in("key")), 0);
    assert_int_equal(store_open(target, &store, &error), ERROR_MISSING);
}

/* Puts `data` behind the back of the store and expects it to notice. */
static void assert_noticed(struct store *store, struct store *plain, const char *name,
                           const void *data, size_t size) {
    assert_int_equal(store_put(plain, name, slice_make(data, size), &error), ERROR_NONE);
    struct buffer got = {0};
    enum error_code code = store_get(store, name, 1 << 30, &got, &error);
    if (code != ERROR_CORRUPT && code != ERROR_MISMATCH) {
        fail_msg("%s with %zu bytes: %d", name, size, code);
    }
    assert_int_equal(got.size, 0);
    buffer_free(&got);
}

STORE_TEST(altered_files_are_noticed) {
    enum { SIZE = 2 * SEAL_CHUNK_SIZE + 100, SEALED_CHUNK = SEAL_CHUNK_SIZE + SEAL_AUTH_TAG_SIZE };
    struct store *store = open_sealed(SECRET_A);
    struct store *plain = open_store(path_in("place"));
    struct buffer sealed = {0};
    uint8_t *data = mem_zalloc(SIZE, 1);
    assert_int_equal(store_put(store, "f", slice_make(data, SIZE), &error), ERROR_NONE);
    char path[128];
    snprintf(path, sizeof path, "%s/place/f", root);
    assert_int_equal(stream_read_file(path, 1 << 30, &sealed, &error), ERROR_NONE);
    assert_int_equal(sealed.size, SEAL_HEADER_SIZE + SIZE + 3 * SEAL_AUTH_TAG_SIZE);

    assert_noticed(store, plain, "g", sealed.data, sealed.size); /* under another name */
    for (size_t at = 0; at < sealed.size; at += at < SEAL_HEADER_SIZE + 4 ? 1 : 9973) {
        sealed.data[at] ^= 1;
        assert_noticed(store, plain, "f", sealed.data, sealed.size);
        sealed.data[at] ^= 1;
    }
    const size_t cuts[] = {0,
                           7,
                           SEAL_HEADER_SIZE - 1,
                           SEAL_HEADER_SIZE,
                           SEAL_HEADER_SIZE + 3,
                           SEAL_HEADER_SIZE + SEALED_CHUNK,
                           SEAL_HEADER_SIZE + 2 * SEALED_CHUNK,
                           sealed.size - 1};
    for (unsigned i = 0; i < sizeof cuts / sizeof cuts[0]; i++) {
        assert_noticed(store, plain, "f", sealed.data, cuts[i]);
    }
    uint8_t *first = sealed.data + SEAL_HEADER_SIZE;
    uint8_t *swapped = mem_dup(first, SEALED_CHUNK);
    memcpy(first, first + SEALED_CHUNK, SEALED_CHUNK);
    memcpy(first + SEALED_CHUNK, swapped, SEALED_CHUNK);
    assert_noticed(store, plain, "f", sealed.data, sealed.size);
    mem_free(swapped);
    mem_free(data);
    buffer_free(&sealed);
    store_close(plain);
    store_close(store);
}

/* --- settings --------------------------------------------------------------------------------- */

TEST(settings_are_read) {
    struct backup_settings settings;
    const char *text = "target = /srv/backups # a disk of its own\r\nAt = 23:59\r\nkeep-daily = 0\n"
                       "key_file =\nrate = 5 mib\n";
    assert_int_equal(backup_settings_parse("f", slice_of(text), &settings, &error), ERROR_NONE);
    assert_string_equal(settings.target, "/srv/backups");
    assert_null(settings.key_file);
    assert_int_equal(settings.at_minute, 23 * 60 + 59);
    assert_int_equal(settings.keep_daily, 0);
    assert_int_equal(settings.rate, 5 << 20);
    assert_int_equal(settings.keep_weekly, 4);
    assert_int_equal(settings.keep_monthly, 12);
    backup_settings_free(&settings);
    static const char *const wrong[] = {
        "at = 24:00", "at = 3",        "keep_daily = -1", "keep_weekly = 1001", "tarket = /x",
        "rate = 5",   "rate = MiB",    "rate = 0MiB",     "rate = 5 TiB",       "at = 3:5",
        "at = 9:60",  "at = 22:30:15", "at = 10:30 PM",   "at = 86400",         "at = 0330",
        "at = 1800",  "at = 1350"};
    for (unsigned i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_int_equal(backup_settings_parse("f", slice_of(wrong[i]), &settings, &error),
                         ERROR_INVALID);
        assert_int_equal(memcmp(error.message, "f:1: ", 5), 0);
        backup_settings_free(&settings);
    }
}

/* Each line "KEY = ..." of a file of the source tree, after `mark`, has a key that there is. */
static void check_keys(const char *path, char mark) {
    struct backup_settings settings;
    char line[256];
    unsigned found = 0;
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    while (fgets(line, sizeof line, file) != NULL) {
        const char *text = line + (mark != '\0');
        if ((mark == '\0' || line[0] == mark) && *text >= 'a' && *text <= 'z') {
            if (backup_settings_parse(path, slice_of(text), &settings, &error) != ERROR_NONE &&
                strstr(error.message, "unknown key") != NULL) {
                fail_msg("%s", error.message);
            }
            backup_settings_free(&settings);
            found++;
        }
    }
    fclose(file);
    assert_true(found >= 4);
}

TEST(files_of_packages_and_playbooks_have_keys_that_there_are) {
    check_keys(SOURCE_DIR "/packaging/backup.conf", '#');
    check_keys(SOURCE_DIR "/ansible/roles/invoke_kv/templates/backup.conf.j2", '\0');
}

TEST(times_of_the_day_are_read_as_people_and_yaml_write_them) {
    static const struct {
        const char *text;
        unsigned minute;
    } times[] = {{"at = 03:00", 180},     {"at = 3:00", 180},  {"at = '22:30'", 1350},
                 {"at = 22:30:00", 1350}, {"at = 1380", 1380}, {"at = 81000", 1350},
                 {"at = 180", 180},       {"at = 00:05", 5}};
    for (unsigned i = 0; i < sizeof times / sizeof times[0]; i++) {
        struct backup_settings settings;
        assert_int_equal(backup_settings_parse("f", slice_of(times[i].text), &settings, &error),
                         ERROR_NONE);
        assert_int_equal(settings.at_minute, times[i].minute);
        backup_settings_free(&settings);
    }
}

STORE_TEST(a_settings_file_stands_for_its_place) {
    char text[128];
    struct store *store = NULL;
    write_text(path_in("key"), SECRET_B); /* blanks are no key */
    snprintf(text, sizeof text, "target = %s/place\nkey_file = %s/key\n", root, root);
    write_text(path_in("conf"), text);
    assert_int_equal(store_open(path_in("conf"), &store, &error), ERROR_INVALID);
    write_text(path_in("key"), SECRET_A);
    store = open_store(path_in("conf"));
    struct store_list list;
    assert_int_equal(store_list(store, "", &list, &error), ERROR_IO); /* its disk is not mounted */
    assert_int_equal(store_put(store, "f", slice_of("x"), &error), ERROR_IO);
    assert_int_equal(mkdir(path_in("place"), 0700), 0);
    assert_int_equal(store_put(store, "f", slice_of("x"), &error), ERROR_NONE);
    assert_holds(store, "f", slice_of("x"));
    assert_int_equal(access(path_in("place/f"), F_OK), 0);
    assert_int_equal(rename(path_in("place"), path_in("mounted")), 0);
    assert_int_equal(mkdir(path_in("place"), 0700), 0);
    assert_int_equal(store_put(store, "f", slice_of("x"), &error), ERROR_IO);
    assert_int_equal(access(path_in("place/f"), F_OK), -1);
    store_close(store);
    write_text(path_in("conf"), "# target = /srv\n");
    assert_int_equal(store_open(path_in("conf"), &store, &error), ERROR_INVALID);
}
