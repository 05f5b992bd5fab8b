/* Files as people have them: tables of several kinds, in several encodings, and what Keyv wrote. */
#include <stdio.h>
#include <string.h>

#include "formats/keyv.h"
#include "formats/table/copy_text.h"
#include "formats/table/csv.h"
#include "tests/unit/formats/entries_fixture.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* --- CSV -------------------------------------------------------------------------------------- */

TEST(csv) {
    check("key,value\na,1\nb,\n", TABLE_NONE, "a=1@0;b=@0;");
    check("Value;KEY;ttl_ms\r\n\r\n1;a;50\r\n;b;\r\n", TABLE_NONE, "a=1@50;b=@0;");
    check("sep=|\nkey|value\na|1,5", TABLE_NONE, "line 1: expected JSON");
    check("sep=|\nkey|value\na|1,5", TABLE_CSV, "a=1,5@0;");
    check("key\tvalue\ra\t\"x\ty\"\"\r\nz\"\r", TABLE_NONE, "a=x\ty\"\r\nz@0;");
    check("a,1\nb,2", TABLE_CSV, "a=1@0;b=2@0;");
    check("a,1\nb,2", TABLE_NONE, "line 1: expected JSON, or a table");
    check("k:a,\"{\"\"value\"\":1}\"\nk:b,2\n", TABLE_NONE, "k:a={\"value\":1}@0;k:b=2@0;");
    check("key,value,remark,,\na,1,seen,,\n  ,\n,,,,\n\"b \",\" 2\"\n", TABLE_NONE,
          "a=1@0;b = 2@0;");
    check("key,value\n", TABLE_NONE, "");
    check("key,value,TTL (ms),ttl\na,1,50,\n", TABLE_NONE, "a=1@50;");
    check("ttl_seconds,key,value\n5,a,1\n", TABLE_NONE, "a=1@5000;");
    check("id,value\na,1\nid,value\n", TABLE_NONE, "a=1@0;id=value@0;");
    check("key,value\n\"key\",\"value\"\n\" \",\"\"\n", TABLE_NONE, "key=value@0; =@0;");
}

TEST(csv_that_is_refused) {
    check("My keys;\nkey;value\na;1\n", TABLE_CSV, "line 1: expected two columns");
    check("My,keys\nkey,value\na,1\n", TABLE_CSV, "My=keys@0;line 2: the header row");
    check("a,1,x\n", TABLE_CSV, "line 1: expected two columns");
    check("name,value\na,1\n", TABLE_CSV, "line 1: cannot tell whether the first row");
    check("key,ttl_ms\na,1\n", TABLE_CSV, "line 1: cannot tell whether the first row");
    check("key,value,expiry\na,1,5\n", TABLE_NONE, "line 1: the column 'expiry' looks like an");
    check("key,value,ttl (s)\na,1,5\n", TABLE_NONE, "line 1: the column 'ttl (s)' looks like an");
    check("\"{\"\"value\"\":1}\",a\n", TABLE_CSV, "line 1: expected two columns");
    check("key,value\na,1,2\n", TABLE_NONE, "line 2: the row has more columns");
    check("key,value\na\n", TABLE_NONE, "line 2: a key or a value is missing");
    check("key,value\n,1\n", TABLE_NONE, "line 2: a key must have 1 to 65536 bytes, not 0");
    check("key,value\na, 1\n", TABLE_NONE, "line 2: spaces around");
    check("key,value\na ,1\n", TABLE_NONE, "line 2: spaces around");
    check("key,value\na,{\"x\":1}\n", TABLE_NONE, "line 2: an unquoted cell contains a quote");
    check("key,value\na,\"x\"y\n", TABLE_NONE, "line 2: unexpected text after the closing quote");
    check("key,value\n\n\na,\"x\n", TABLE_NONE, "line 4: a quoted cell has no closing quote");
    check("key,value,ttl_ms\na,1,soon\n", TABLE_NONE, "line 2: the TTL must be");
    check("a;1,5\n", TABLE_CSV, "line 1: cannot detect the column separator");
    check("a\n", TABLE_CSV, "line 1: cannot detect the column separator");
    check("\n", TABLE_CSV, "line 2: the file is empty");
}

/* --- other tables ----------------------------------------------------------------------------- */

TEST(text_of_copy) {
    check("k:a\t{\"value\":\"x\\\\ny\"}\nk\\tb\t1\n\\\\\t\n\\.\n", TABLE_NONE,
          "k:a={\"value\":\"x\\ny\"}@0;k\tb=1@0;\\=@0;");
    check("a\t\\N\n", TABLE_COPY, "line 1: a key or a value is missing");
    check("a\t{\"value\":\"x\\\"y\"}\n", TABLE_NONE, "line 1: expected JSON");
    check("a\t{\"value\":\"x\\\"y\"}\n", TABLE_COPY, "line 1: invalid backslash escape");
    check("a\t{\"value\":\"x\\ny\"}\n", TABLE_COPY, "line 1: invalid backslash escape");
}

TEST(arrays) {
    check("[{\"key\":\"a\",\"value\":\"1\"},\n{\"key\":\"b\",\"value\":\"{}\"}]\n", TABLE_NONE,
          "a=1@0;b={}@0;");
    check("[]", TABLE_NONE, "line 1: expected a JSON object that maps keys to values");
    check("[{\"key\":\"a\",\"value\":\"1\"}\n", TABLE_NONE, "a=1@0;line 2: the file ends within");
    check("[{\"key\":\"a\",\"value\":{}}]", TABLE_NONE, "line 1: key and value must be strings");
    check("[{\"invoke_kv_end\":1}]", TABLE_NONE, "line 1: expected a key and a value");
}

TEST(entries_of_other_stores) {
    check(
        "[{\"key\":\"a\",\"base64\":true,\"value\":\"Yg==\",\"expiration_ttl\":5,\"metadata\":{}}]",
        TABLE_NONE, "a=b@5000;");
    check("[{\"name\":\"a\"}]", TABLE_NONE, "line 1: the file contains only key names");
    check("[{\xE2\x80\x9Ckey\xE2\x80\x9D:1}]", TABLE_NONE,
          "line 1: JSON strings must use double quotes");
    check("[{\"key\":\"a\",\"value\":'b'}]", TABLE_NONE,
          "line 1: JSON strings must use double quotes");
    check("{\"key\":[\"a\",1],\"value\":{\"b\":\"c\"},\"versionstamp\":\"01\"}\n", TABLE_NONE,
          "a:1={\"b\":\"c\"}@0;");
    check(
        "{\"key\":[{\"type\":\"string\",\"value\":\"a\"}],\"value\":{\"type\":\"bigint\",\"value\":"
        "\"7\"}}\n{\"key\":[{\"type\":\"Uint8Array\",\"value\":7}],\"value\":1}",
        TABLE_NONE, "a=7@0;line 2: a Deno KV byte array is not valid base64");
    check("\xE2\x9B\x85 wrangler 4\n---\n{\"a\": \"b\",\n\"c\": {\"value\": null}}\nSuccess!\n",
          TABLE_NONE, "a=b@0;");
    check("\xE2\x9B\x85 wrangler 4\n{}\nSuccess!\n\xE2\x9B\x85 wrangler 4\n{\"b\": \"2\"}\n",
          TABLE_NONE, "line 5: more JSON follows");
    check("\xE2\x9B\x85 wrangler 4\n", TABLE_NONE, "line 2: there is no JSON");
}

/* A reader that sees a part of the text says so, or finds what it finds in the whole. */
TEST(rows_do_not_depend_on_what_is_read) {
    static const char csv[] = "\"a\"\"b\",\"c\r\nd\"\r\n";
    static const char copy[] = "a\\tb\t\\N\r\n";
    struct row row = {.count = 0};
    size_t used = 0;
    for (size_t size = 1; size < sizeof csv; size++) {
        enum row_status status = csv_read(slice_make(csv, size), false, ',', &row, &used);
        assert_int_equal(status, size < sizeof csv - 1 ? ROW_INCOMPLETE : ROW_OK);
    }
    assert_int_equal(used, sizeof csv - 1);
    for (size_t size = 1; size < sizeof copy; size++) {
        enum row_status status = copy_text_read(slice_make(copy, size), false, &row, &used);
        assert_int_equal(status, size < sizeof copy - 1 ? ROW_INCOMPLETE : ROW_OK);
    }
    row_free(&row);
}

/* --- encodings -------------------------------------------------------------------------------- */

TEST(encodings) {
    static const char little[] = "\xFF\xFEk\0e\0y\0,\0v\0a\0l\0u\0e\0\n\0\xE4\0,\0\x3D\xD8\x00\xDE";
    static const char big[] = "\0{\0\"\0a\0\"\0:\0001\0}";
    struct way way = {.table = TABLE_NONE};
    check("\xEF\xBB\xBFkey,value\na,\xC3\xA4\n", TABLE_NONE, "a=\xC3\xA4@0;");
    check("\xEF\xBB\xBF{\"a\":1}", TABLE_NONE, "a=1@0;");
    check_bytes(slice_make(little, sizeof little - 1), way, "\xC3\xA4=\xF0\x9F\x98\x80@0;");
    check_bytes(slice_make(big, sizeof big - 1), way, "a=1@0;");
    check_bytes(slice_make(little, sizeof little - 2), way,
                "line 2: the byte 0x3D is not valid UTF-16");
    check("key,value\na,J\xFCrgen\n", TABLE_NONE,
          "line 2: the byte 0xFC is not UTF-8. Save the file as UTF-8, or name its encoding");
    way.encoding = "WINDOWS-1252";
    check_bytes(slice_of("key,value\na,J\xFCrgen\x80\n"), way, "a=J\xC3\xBCrgen\xE2\x82\xAC@0;");
    struct text_input text;
    assert_false(text_input_init(&text, "no such encoding", read_source, NULL));
}

TEST(other_files_are_named) {
    static const char sqlite[] = "SQLite format 3\0\x10";
    check("PK\3\4xxxxxxxxxxxxxx", TABLE_CSV, "this is a workbook or a ZIP archive");
    check("REDIS0011\xfa\tredis-ver", TABLE_NONE, "the file is a Redis RDB dump");
    check("VALKEY080\xfa\nvalkey-ver", TABLE_NONE, "the file is a Valkey RDB dump");
    check("*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n", TABLE_NONE, "the file holds Redis commands");
    check("PGDMPxxxxxxxxxxxxx", TABLE_NONE, "this is a PostgreSQL archive");
    check_bytes(slice_make(sqlite, sizeof sqlite - 1), (struct way){.table = TABLE_NONE},
                "the file is a SQLite database");
}

/* --- Keyv ------------------------------------------------------------------------------------- */

static void check_keyv(enum keyv_kind kind, const char *key, const char *value,
                       const char *expected) {
    static const char *const results[] = {"", "expired", "foreign", "bad"};
    struct keyv_converter keyv_converter = {.kind = kind, .project = "shop"};
    struct entry entry = {.key = slice_of(key), .value = slice_of(value)};
    char out[OUT];
    enum keyv_result result = keyv_convert(&keyv_converter, &entry, 1000);
    snprintf(out, sizeof out, "%.*s=%.*s@%d", (int)entry.key.size, (const char *)entry.key.data,
             (int)entry.value.size, (const char *)entry.value.data, (int)entry.ttl_ms);
    assert_string_equal(result == KEYV_CONVERTED ? out : results[result], expected);
    keyv_free(&keyv_converter);
}

TEST(entries_of_keyv) {
    static const char text[] = "{\"value\":\"x\",\"expires\":1500}";
    check_keyv(KEYV_NONE, "shop:a", text, "shop:a={\"value\":\"x\",\"expires\":1500}@0");
    check_keyv(KEYV_PREFIXES, "shop:a", text, "shop:a={\"value\":\"x\",\"expires\":1500}@500");
    check_keyv(KEYV_KV, "shop:a", text, "a=\"x\"@500");
    check_keyv(KEYV_KV, "shop:a", "{\"value\":1,\"expires\":1500.75}", "a=1@500");
    check_keyv(KEYV_KV, "shop:a", "{\"value\":[1],\"expires\":null}", "a=[1]@0");
    check_keyv(KEYV_PROJECTS, "shop:a", text, "a={\"value\":\"x\",\"expires\":1500}@500");
    check_keyv(KEYV_PROJECTS, "shop:a", "plain", "a=plain@0");
    check_keyv(KEYV_PROJECTS, "a", text, "foreign");
    check_keyv(KEYV_KV, "shops:a", text, "foreign");
    check_keyv(KEYV_KV, "shop", text, "foreign");
    check_keyv(KEYV_PREFIXES, "a", "{\"value\":1,\"expires\":1000}", "expired");
    check_keyv(KEYV_PREFIXES, "a", "plain", "a=plain@0");
    check_keyv(KEYV_PREFIXES, "a", "{\"value\":1,\"x\":2}", "a={\"value\":1,\"x\":2}@0");
    check_keyv(KEYV_KV, "shop:a", "plain", "bad");
    check_keyv(KEYV_KV, "shop:a", "{\"value\":\":bigint:7\"}", "bad");
    check_keyv(KEYV_KV, "shop:a", "{\"value\":{\":base64:\":1}}", "a={\":base64:\":1}@0");
    check_keyv(KEYV_KV, "shop:a", "{}", "expired");
    /* Its serializer marks strings that begin with a colon, but no names. */
    check_keyv(KEYV_KV, "shop:a", "{\"value\":{\"::n\":\"::v\",\"\\\"\":\":::\"}}",
               "a={\"::n\":\":v\",\"\\\"\":\"::\"}@0");
    check_keyv(KEYV_KV, "shop:a", "{\"value\":\":base64:AA==\"}", "bad");
}

TEST(names_of_keyv_in_redis) {
    static const char *const names[][2] = {{"shop::a", "shop:a"},
                                           {"shop::shop:a", "shop:a"},
                                           {"shop:a", "shop:a"},
                                           {"sets:namespace:shop:shop:a", "shop:a"},
                                           {"sets:namespace:shop:a", "shop:a"},
                                           {"a", "a"}};
    struct keyv_converter keyv_converter = {.kind = KEYV_PREFIXES};
    for (size_t i = 0; i < COUNT(names); i++) {
        struct slice key = slice_of(names[i][0]);
        keyv_from_redis(&keyv_converter, &key);
        assert_true(slice_equal(key, slice_of(names[i][1])));
    }
    keyv_free(&keyv_converter);
}
