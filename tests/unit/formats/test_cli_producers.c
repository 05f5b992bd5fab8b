/* Import of what other tools write: @deno/kv-utils, kv-toolbox, pg_dump, psql, sqlite3, etcdctl. */
#include "tests/unit/formats/entries_fixture.h"

TEST(deno_members_are_unwrapped) {
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"object\","
          "\"value\":{\"name\":{\"type\":\"string\",\"value\":\"Ada\"},\"tags\":{\"type\":"
          "\"Array\",\"value\":[{\"type\":\"number\",\"value\":1},{\"type\":\"string\",\"value\":"
          "\"x\"},{\"type\":\"null\",\"value\":null},{\"type\":\"Array\",\"value\":[{\"type\":"
          "\"boolean\",\"value\":true}]}]},\"none\":{\"type\":\"undefined\"}}}}\n",
          TABLE_NONE, "k={\"name\":\"Ada\",\"tags\":[1,\"x\",null,[true]]}@0;");
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"Map\",\"value\":["
          "[{\"type\":\"string\",\"value\":\"a\"},{\"type\":\"object\",\"value\":{\"b\":{\"type\":"
          "\"number\",\"value\":1}}}]]}}\n",
          TABLE_NONE, "k=[[\"a\",{\"b\":1}]]@0;");
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"Set\",\"value\":["
          "{\"type\":\"number\",\"value\":1},{\"type\":\"string\",\"value\":\"b\"}]}}\n",
          TABLE_NONE, "k=[1,\"b\"]@0;");
    check(
        "{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"Array\",\"value\":["
        "{\"type\":\"number\",\"value\":1},null,{\"type\":\"number\",\"value\":3}]}}\n",
        TABLE_NONE, "k=[1,null,3]@0;");
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"object\","
          "\"value\":{\"b\":{\"type\":\"Uint8Array\",\"value\":\"-_8\",\"byteLength\":2}}}}\n",
          TABLE_NONE, "k={\"b\":\"+/8=\"}@0;");
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"object\","
          "\"value\":{\"field\":{\"type\":\"object\",\"value\":{\"type\":{\"type\":\"string\","
          "\"value\":\"string\"},\"value\":{\"type\":\"string\",\"value\":\"x\"}}}}}}\n",
          TABLE_NONE, "k={\"field\":{\"type\":\"string\",\"value\":\"x\"}}@0;");
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"Error\","
          "\"value\":{\"message\":\"m\",\"cause\":{\"type\":\"number\",\"value\":1}}}}\n",
          TABLE_NONE, "k={\"message\":\"m\",\"cause\":1}@0;");
}

TEST(early_kv_toolbox_members_are_plain) {
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"Set\",\"value\":["
          "1,\"b\"]}}\n"
          "{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"object\","
          "\"value\":{\"field\":{\"type\":\"string\",\"value\":\"x\"}}}}\n",
          TABLE_NONE, "k=[1,\"b\"]@0;k={\"field\":{\"type\":\"string\",\"value\":\"x\"}}@0;");
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"Set\",\"value\":["
          "{\"type\":\"number\",\"value\":1},{\"type\":\"string\",\"value\":\"b\"}]}}\n"
          "{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"Set\",\"value\":["
          "1,\"b\"]}}\n",
          TABLE_NONE, "k=[1,\"b\"]@0;line 2: a Deno KV value has a missing");
}

TEST(deno_values_that_cannot_be_recovered) {
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"Uint8Array\","
          "\"value\":\"AQIDBA\",\"byteLength\":2}}\n",
          TABLE_NONE, "line 1: the export omits the offset");
    check("{\"key\":[{\"type\":\"string\",\"value\":\"k\"}],\"value\":{\"type\":\"Blob\",\"value\":"
          "\"x\"}}\n",
          TABLE_NONE, "line 1: a Deno KV value has a missing or unknown type");
}

TEST(deno_numeric_keys_match_javascript) {
    check("PRAGMA foreign_keys=OFF;\n"
          "INSERT INTO keyv(k,v,v_encoding) "
          "VALUES(X'"
          "21c31828906079000021bee4f8b588e368f121be8421f5f40d837621c44b1ae4d6e2ef50213fd6ffffffffff"
          "ff21fff0000000000000',X'31',3);",
          TABLE_NONE, "1700000000000000:0.00001:1.5e-7:1e+21:-12.5:Infinity=1@0;");
}

TEST(postgresql_bytea_is_decoded) {
    check("CREATE TABLE keyv (key text, value bytea);\n"
          "COPY keyv (value, key) FROM stdin;\n"
          "\\\\x4142\t\\\\x43\n"
          "\\.\n",
          TABLE_NONE, "\\x43=AB@0;");
    check("CREATE TABLE keyv (key text, value bytea);\n"
          "INSERT INTO keyv VALUES ('a', '\\x41');",
          TABLE_NONE, "a=A@0;");
    check("CREATE TABLE keyv (key text, value bytea);\n"
          "INSERT INTO keyv VALUES ('a', '\\377');",
          TABLE_NONE, "line 2: a bytea value is not in hex");
}

TEST(sqlite_control_characters) {
    check("PRAGMA foreign_keys=OFF;\n"
          "INSERT INTO keyv VALUES('k',unistr('a\\u000ab\\u000d\\u000ac\\\\n'));",
          TABLE_NONE,
          "k=a\n"
          "b\r\n"
          "c\\n@0;");
    check("PRAGMA foreign_keys=OFF;\n"
          "INSERT INTO keyv "
          "VALUES('k',replace(replace('a\\012b\\r\\012c\\n','\\r',char(13)),'\\012',char(10)));",
          TABLE_NONE,
          "k=a\n"
          "b\r\n"
          "c\\n@0;");
}

TEST(truncated_dumps_are_refused) {
    check("COPY keyv (key, value) FROM stdin;\n"
          "a\t1\n",
          TABLE_NONE, "a=1@0;line 3: the dump is truncated: it ends within");
    check("COPY keyv (key, value) FROM stdin;\n"
          "a\t1\n"
          "b\t2",
          TABLE_NONE, "a=1@0;line 3: the dump is truncated: it ends within");
    check("INSERT INTO keyv VALUES('a','1'),\n", TABLE_NONE,
          "a=1@0;line 2: the dump is truncated: it ends within");
    check("INSERT INTO keyv VALUES('a','1');\n"
          "ROLLBACK; -- due to errors\n",
          TABLE_NONE, "a=1@0;line 2: the dump ends in ROLLBACK");
}

TEST(psql_tables) {
    check("key\tvalue\n"
          "a\tx\\ny\n",
          TABLE_NONE, "line 2: a backslash is ambiguous");
    check("key\tvalue\n"
          "a\tC:\\Users\n",
          TABLE_NONE, "a=C:\\Users@0;");
    check("p:a ,\"{\"\"value\"\":2}\"\n", TABLE_NONE, "p:a ={\"value\":2}@0;");
}

TEST(api_responses_are_not_keys) {
    check("{\"count\": \"12\", \"header\": {\"cluster_id\":1,\"member_id\":2},\"kvs\":[]}",
          TABLE_NONE, "line 1: this is output of etcd");
    check("{\n"
          "  \"count\": 1,\n"
          "  \"header\": {\"cluster_id\":1,\"member_id\":2}\n"
          "}\n",
          TABLE_NONE, "count=1@0;header={\"cluster_id\":1,\"member_id\":2}@0;");
    check("{\"header\":{\"cluster_id\":1,\"member_id\":2},\"kvs\":[],\"count\":0}", TABLE_NONE,
          "line 1: this is output of etcd");
    check("{\n"
          "  \"header\": {\"cluster_id\":1,\"member_id\":2}\n"
          "}\n",
          TABLE_NONE, "header={\"cluster_id\":1,\"member_id\":2}@0;");
    check("{\"entries\":[{\"key\":\"a\",\"size\":1,\"version\":2,\"ttl_ms\":null}],\"next\":null}",
          TABLE_NONE, "line 1: this is a page of keys");
}

TEST(field_spellings) {
    check("[{\"key\":\"a\",\"value\":\"x\",\"size\":1,\"version\":2,\"ttl_ms\":null},\n"
          "{\"key\":7,\"value\":1.5,\"ttl_ms\":\"50\"},\n"
          "{\"key\":\"c\",\"value\":null,\"value_base64\":\"Pz8\\/\\nQQ\",\"ttl_ms\":5e3}]",
          TABLE_NONE, "a=x@0;7=1.5@50;c=???A@5000;");
    check("key,value,ttl_ms\n"
          "a,1,5000.0\n"
          "b,2,-1\n"
          "c,3,NULL\n"
          "d,4,0.2\n"
          "e,5,60.000\n",
          TABLE_NONE, "a=1@5000;b=2@0;c=3@0;d=4@1;line 6: the TTL must be");
}
