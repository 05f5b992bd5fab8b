#include "base/redact.h"
#include "tests/unit/test.h"

#define TOKEN_ID "ikv_0123456789abcdef_"
#define TOKEN TOKEN_ID "c2VjcmV0-c2VjcmV0_c2VjcmV0"

static void check(const char *text, const char *expected) {
    struct redacted once = redact(text);
    struct redacted twice = redact(once.text);
    assert_string_equal(once.text, expected);
    assert_string_equal(twice.text, expected);
}

TEST(recognizable_secrets_are_removed) {
    check("no project '" TOKEN "' [tag]", "no project '" TOKEN_ID "(redacted)' [tag]");
    check("ikc_0123456789abcdef_x", "ikc_0123456789abcdef_(redacted)");
    check("a -----BEGIN KEY-----\nAAAA\n-----END KEY-----: b", "a (redacted): b");
    check("a -----BEGIN KEY-----\\nAAAA", "a (redacted)");
    check("'redis://u:p@h:1/0' failed", "'redis://(redacted)@h:1/0' failed");
    check("https://h/b?signature=x failed", "https://h/b?(redacted) failed");
    check("see https://h/help?id=5", "see https://h/help?id=5");
    check("https://u:p@h/b?signature=x", "https://(redacted)");
    check("s3://id:a/b?c@d@bucket", "s3://(redacted)@bucket");
    check("s3://b?endpoint=https://secret@h", "s3://b?endpoint=https://(redacted)@h");
}

TEST(ordinary_messages_are_unchanged) {
    static const char *const messages[] = {"",
                                           "ikv_open() failed",
                                           TOKEN_ID,
                                           "the key user:ada@example.org",
                                           "redis://h:1 as ada@example.org",
                                           "file:///backups/a@b",
                                           "redis://PROJECT:TOKEN@HOST:PORT",
                                           "redis://[USER:PASSWORD@]HOST[:PORT][/DB]"};
    for (size_t i = 0; i < sizeof messages / sizeof messages[0]; i++) {
        check(messages[i], messages[i]);
    }
}

TEST(a_redacted_copy_is_truncated_to_its_buffer) {
    static const char expected[] = "x://(redacted)@h";
    assert_int_equal(redact_copy(NULL, 0, "x://p@h"), sizeof expected - 1);
    for (size_t size = 1; size <= sizeof expected; size++) {
        char out[sizeof expected + 1];
        memset(out, '#', sizeof out);
        assert_int_equal(redact_copy(out, size, "x://p@h"), sizeof expected - 1);
        assert_int_equal(strlen(out), size - 1);
        assert_memory_equal(out, expected, size - 1);
        assert_int_equal(out[size], '#');
    }
}

TEST(values_that_may_be_secrets_are_not_shown) {
    static const char *const secrets[] = {"9f86d081884c7d659a2feaa0c55ad015",
                                          "correct-horse-battery",
                                          "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
                                          "/JalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
                                          "n4bqgyhmfwwal+qgxvrq/w==",
                                          "MIGHAgEAMBMGByqG SM49AgEGCCqGSM49",
                                          "./" TOKEN,
                                          "u:p@host",
                                          "valkey://host/0?password=x"};
    for (size_t i = 0; i < sizeof secrets / sizeof secrets[0]; i++) {
        assert_string_not_equal(redact_value(secrets[i]), secrets[i]);
    }
}

TEST(paths_and_addresses_are_shown) {
    static const char *const values[] = {"",
                                         "admin-tokn",
                                         "production-admin.token",
                                         "secrets/production/admin",
                                         "/home/Ada/MyApp/token",
                                         "/tmp/tmp.XyZAbCdEfG/admin",
                                         "certs/MyOwnCA/client.key",
                                         "/run/credentials/invoke-kv@1.service/admin",
                                         "credential:admin-token",
                                         "kv1.example.org:99999",
                                         "99999999999999999999"};
    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) {
        assert_string_equal(redact_value(values[i]), values[i]);
    }
}
