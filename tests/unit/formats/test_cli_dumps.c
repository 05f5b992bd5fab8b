/* Dumps of SQL, as databases and the tools for them write them. */
#include "tests/unit/formats/entries_fixture.h"

static const char by_sqlite[] =
    "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n"
    "CREATE TABLE keyv(key VARCHAR(255) PRIMARY KEY, value TEXT );\n"
    "INSERT INTO keyv VALUES('a;''1','{\"value\":\"(),\"}');\n"
    "INSERT INTO keyv VALUES('b',17);\n"
    "CREATE TABLE other(a,b);\nINSERT INTO other VALUES('x;','(',NULL);\nCOMMIT;\n";

static const char by_pg_dump[] =
    "--\n-- PostgreSQL database dump; it's one\n--\n\n\\restrict ab'c\n\n"
    "SET client_encoding = 'UTF8';\n"
    "CREATE FUNCTION public.f() RETURNS integer\n    AS $_$ select ';'; $_$;\n"
    "COPY public.\"Other\" (a, b) FROM stdin;\nx\t\\\\x28\n\\.\n\n"
    "COPY public.keyv (value, key) FROM stdin;\n1\ta\n{\"value\":\"\\\\n\"}\tb\n\\.\n\n"
    "INSERT INTO public.keyv (key, value) VALUES\n\t('c', '3'),\n\t('d', E'\\\\4')\n"
    "  ON CONFLICT DO NOTHING;\n\\unrestrict abc\n";

TEST(dumps_of_sql) {
    check(by_sqlite, TABLE_NONE, "a;'1={\"value\":\"(),\"}@0;b=17@0;");
    check(by_pg_dump, TABLE_NONE, "a=1@0;b={\"value\":\"\\n\"}@0;c=3@0;d=\\4@0;");
    check("CREATE TABLE a(b);\nINSERT INTO a VALUES(1);\n", TABLE_NONE,
          "line 3: the dump has no rows for table keyv, only for a; select a table with --table");
    check("CREATE TABLE a(b);\n", TABLE_NONE, "line 2: the dump has no rows");
    check("INSERT INTO keyv VALUES('a','b');\nINSERT INTO keyv VALUES('a',", TABLE_NONE,
          "a=b@0;line 2: the dump is truncated: it ends within a statement");
    check("INSERT INTO keyv VALUES('a',replace('b','c','d'));\n", TABLE_NONE,
          "line 1: a value contains an unsupported function call");
    check("INSERT INTO keyv VALUES('a',NULL);\n", TABLE_NONE,
          "line 1: a key or a value is missing");
}

/* Rows of a dump of which the reader sees `step` more bytes whenever it asks for more. */
static size_t count_rows(struct slice dump, size_t step) {
    struct sql_dump sql = {.table = "keyv"};
    struct row row = {.count = 0};
    size_t rows = 0;
    size_t seen = 0;
    for (size_t at = 0; at < dump.size;) {
        enum sql_row_kind names;
        size_t used = 0;
        bool is_whole = seen == dump.size;
        enum row_status status = sql_dump_read(&sql, slice_make(dump.data + at, seen - at),
                                               is_whole, &row, &names, &used);
        assert_int_not_equal(status, ROW_BAD);
        if (status == ROW_INCOMPLETE) {
            assert_false(is_whole);
            seen = seen + step < dump.size ? seen + step : dump.size;
            continue;
        }
        rows += status == ROW_OK && names == SQL_DATA_ROW;
        at += used;
    }
    row_free(&row);
    sql_dump_free(&sql);
    return rows;
}

TEST(dumps_do_not_depend_on_what_is_read) {
    for (size_t step = 1; step < 40; step++) {
        assert_int_equal(count_rows(slice_of(by_sqlite), step), 2);
        assert_int_equal(count_rows(slice_of(by_pg_dump), step), 4);
    }
}

/* Rows lie across the ends of what is read of a file at once, in one statement and in many. */
TEST(long_dumps_are_read_whole) {
    enum { ROWS = 5000 };
    for (int is_one = 0; is_one <= 1; is_one++) {
        struct buffer dump = {0};
        for (int i = 0; i < ROWS; i++) {
            buffer_printf(&dump,
                          is_one && i > 0 ? ",\n('%d','it''s %d')"
                                          : "INSERT INTO keyv VALUES('%d','it''s %d')",
                          i, i);
            buffer_append_slice(&dump, slice_of(is_one && i + 1 < ROWS ? "" : ";\n"));
        }
        struct source source = {buffer_slice(&dump), 1000};
        struct entries entries;
        struct entry entry;
        struct error error = {0};
        bool found = true;
        entries_init(&entries, ENTRIES_AUTO, read_source, &source);
        while (found) {
            assert_int_equal(entries_next(&entries, &entry, &found, &error), ERROR_NONE);
        }
        assert_int_equal(entries.count, ROWS);
        entries_free(&entries);
        buffer_free(&dump);
    }
}

/* --- MySQL, by several tools ------------------------------------------------------------------ */

static const char by_mysqldump[] =
    "/*M!999999\\- enable the sandbox mode */ \n-- MariaDB dump 10.19  Distrib "
    "10.11.6-MariaDB\n--\n"
    "/*!40101 SET @OLD_SQL_MODE=@@SQL_MODE, SQL_MODE='NO_AUTO_VALUE_ON_ZERO' */;\n"
    "DROP TABLE IF EXISTS `keyv`;\n/*!40101 SET character_set_client = utf8 */;\n"
    "CREATE TABLE `keyv` (\n  `value` text DEFAULT NULL COMMENT 'it''s, (so)',\n"
    "  `id` varchar(255) NOT NULL,\n  PRIMARY KEY (`id`),\n  KEY `x` (`value`(10))\n) "
    "ENGINE=InnoDB;\n"
    "LOCK TABLES `keyv` WRITE;\n/*!40000 ALTER TABLE `keyv` DISABLE KEYS */;\n"
    "INSERT INTO `keyv` VALUES ('{\\\"value\\\":\\\"it\\'s\\\\n\\\"}','app:a'),('1\\n2','app:b');\n"
    "/*!40000 ALTER TABLE `keyv` ENABLE KEYS */;\nUNLOCK TABLES;\n"
    "DELIMITER ;;\n/*!50003 CREATE*/ /*!50003 TRIGGER t AFTER INSERT ON x FOR EACH ROW BEGIN\n"
    "INSERT INTO keyv VALUES ('no','no');\nEND */;;\nDELIMITER ;\n"
    "REPLACE INTO `keyv` VALUES (_binary '3','c');\n";

static const char by_phpmyadmin[] =
    "-- phpMyAdmin SQL Dump\n-- version 5.2.1\n--\n-- Host: 127.0.0.1\n\n"
    "SET SQL_MODE = \"NO_AUTO_VALUE_ON_ZERO\";\nSTART TRANSACTION;\nSET time_zone = \"+00:00\";\n\n"
    "/*!40101 SET NAMES utf8mb4 */;\n\nCREATE TABLE `keyv` (\n  `id` varchar(255) NOT NULL,\n"
    "  `value` text\n) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4;\n\n"
    "INSERT INTO `keyv` (`id`, `value`) VALUES\n"
    "('app:a', '{\\\"value\\\":\\\"x\\\",\\\"expires\\\":null}'),\n('b\\\\', 0x7b7d);\n\n"
    "ALTER TABLE `keyv`\n  ADD PRIMARY KEY (`id`);\nCOMMIT;\n";

static const char by_heidisql[] =
    "-- --------------------------------------------------------\n-- Host:   127.0.0.1\n"
    "-- Server version:               8.0.30 - MySQL Community Server - GPL\n"
    "-- HeidiSQL Version:             12.1.0.6537\n\n/*!40101 SET NAMES utf8 */;\n"
    "CREATE DATABASE IF NOT EXISTS `app` /*!40100 DEFAULT CHARACTER SET utf8mb4 */;\nUSE `app`;\n\n"
    "DELETE FROM `keyv`;\nINSERT INTO `keyv` (`value`, `id`) VALUES\n"
    "\t('{\"value\":\"a\\r\\nb\"}', 'app:a'),\n\t(_binary 0xff, 'app:b');\n";

static const char by_adminer[] =
    "-- Adminer 4.8.1 MySQL 8.0.36 dump\n\nSET NAMES utf8;\nSET time_zone = '+00:00';\n\n"
    "INSERT INTO `keyv` (`id`, `value`) VALUES\n('a',\t'{\\\"value\\\":1}'),\n('b',\t'\\\\')\n"
    "ON DUPLICATE KEY UPDATE `id` = VALUES(`id`), `value` = VALUES(`value`);\n";

/* It names no server, and doubles backslashes and quotes. */
static const char by_dbeaver[] = "INSERT INTO app.keyv (id,value) VALUES\n"
                                 "\t ('a','it''s'),\n\t ('b','{\"value\":\"a\\\\\"b\"}'),\n"
                                 "\t ('c','C:\\\\d');\n";

TEST(dumps_of_mysql) {
    check(by_mysqldump, TABLE_NONE, "app:a={\"value\":\"it's\\n\"}@0;app:b=1\n2@0;c=3@0;");
    check(by_phpmyadmin, TABLE_NONE, "app:a={\"value\":\"x\",\"expires\":null}@0;b\\={}@0;");
    check(by_heidisql, TABLE_NONE, "app:a={\"value\":\"a\r\nb\"}@0;app:b=\xFF@0;");
    check("-- MySQL\nINSERT INTO keyv VALUES (\"a\",\"it's \\\"x\\\"\");\n", TABLE_SQL,
          "a=it's \"x\"@0;");
    check(by_adminer, TABLE_NONE, "a={\"value\":1}@0;b=\\@0;");
    check(by_dbeaver, TABLE_NONE, "a=it's@0;b={\"value\":\"a\\\"b\"}@0;c=C:\\d@0;");
}

/* Returns the number of rows that a replacement reads from a dump, or -1 if it refuses the dump. */
static int count_replacing_rows(struct slice dump) {
    struct source source = {dump, 7};
    struct entries entries;
    struct entry entry;
    struct error error = {0};
    enum error_code code = ERROR_NONE;
    entries_init(&entries, ENTRIES_TABLE, read_source, &source);
    entries.table.format = TABLE_SQL;
    entries.table.replaces = true;
    for (bool found = true; found && code == ERROR_NONE;) {
        code = entries_next(&entries, &entry, &found, &error);
    }
    int count = code == ERROR_NONE ? (int)entries.count : -1;
    entries_free(&entries);
    return count;
}

/* Wherever a dump is cut, a replacement either gets both of its rows or is refused. */
TEST(a_truncated_dump_never_replaces_with_fewer_rows) {
    static const char *const dumps[] = {
        by_sqlite, by_phpmyadmin,
        "--\n-- PostgreSQL database dump\n--\n-- Data for Name: keyv\n"
        "INSERT INTO keyv VALUES ('a', '\n-- PostgreSQL database dump complete\nCOMMIT;');\n"
        "INSERT INTO keyv VALUES ('b', '');\n-- PostgreSQL database dump complete\n",
        "-- PostgreSQL database dump\nCOPY keyv (key, value) FROM stdin;\na\t1\nb\t2\n\\.\n",
        "-- MySQL dump 10.13\nLOCK TABLES `keyv` WRITE;\n/*!40000 ALTER TABLE `keyv` */;\n"
        "INSERT INTO `keyv` VALUES ('a','1');\nINSERT INTO `keyv` VALUES ('b','2');\n"
        "UNLOCK TABLES;\n"};
    for (size_t i = 0; i < sizeof dumps / sizeof dumps[0]; i++) {
        for (size_t size = 1; size < strlen(dumps[i]); size++) {
            int count = count_replacing_rows(slice_make(dumps[i], size));
            assert_true(count == -1 || count == 2);
        }
        assert_int_equal(count_replacing_rows(slice_of(dumps[i])), 2);
    }
    assert_int_equal(
        count_replacing_rows(slice_of("BEGIN;\nINSERT INTO keyv VALUES (1,2);\nCOMMIT;\nBEGIN;\n")),
        -1);
}

TEST(a_backslash_is_read_as_its_writer_meant_it) {
    check("SET SQL_MODE='NO_BACKSLASH_ESCAPES';\nINSERT INTO keyv VALUES ('a','x\\');\n",
          TABLE_NONE, "a=x\\@0;");
    check("SET standard_conforming_strings = off;\nINSERT INTO keyv VALUES ('a','x\\\\');\n",
          TABLE_NONE, "a=x\\@0;");
    check("PRAGMA foreign_keys=OFF;\nINSERT INTO keyv VALUES('a','C:\\new\\');\n", TABLE_NONE,
          "a=C:\\new\\@0;");
    check("INSERT INTO keyv VALUES('a','{\"x\":\"\\\"\\n\"}'),('b','\\n');\n", TABLE_NONE,
          "a={\"x\":\"\\\"\\n\"}@0;b=\\n@0;");
    check("INSERT INTO keyv VALUES('a','\\d+');\n", TABLE_NONE, "a=\\d+@0;");
    check("\nINSERT INTO keyv VALUES('a','C:\\new');\n", TABLE_NONE,
          "line 2: a backslash is ambiguous");
    check("INSERT INTO keyv VALUES('a','it\\'s');\n", TABLE_NONE,
          "line 1: a backslash is ambiguous");
}

TEST(columns_of_dumps) {
    check(
        "CREATE TABLE keyv(value TEXT, key TEXT PRIMARY KEY);\nINSERT INTO keyv VALUES('1','a');\n",
        TABLE_NONE, "a=1@0;");
    check("CREATE TABLE keyv(k TEXT, v TEXT);\nINSERT INTO keyv VALUES('a','1');\n", TABLE_NONE,
          "a=1@0;");
    check("INSERT INTO keyv (value,key) VALUES ('1','a');\nINSERT INTO keyv VALUES ('b','2');\n",
          TABLE_NONE, "a=1@0;b=2@0;");
    check("INSERT INTO keyv VALUES('key','value');\n", TABLE_NONE, "key=value@0;");
    check("INSERT INTO keyv (key, a, b, c, value, d) VALUES ('a',true,b'1',DEFAULT,N'1',1.5);\n",
          TABLE_NONE, "a=1@0;");
    check("INSERT INTO keyv (data, id) VALUES ('1','a');\n", TABLE_NONE, "a=1@0;");
    check("INSERT INTO keyv (v, k) VALUES ('1','a');\n", TABLE_NONE,
          "line 1: cannot identify the key and value");
    check("INSERT INTO keyv (id, name, value) VALUES (1,'a','b');\n", TABLE_NONE,
          "line 1: cannot identify the key and value");
    check("INSERT INTO keyv (id, key, value) VALUES (1,'a','b');\n", TABLE_NONE, "a=b@0;");
    check("INSERT INTO keyv (key, value, expires_at) VALUES ('a','b',1);\n", TABLE_NONE,
          "line 1: the column 'expires_at' looks like an expiry");
    check("INSERT INTO keyv (id, value, namespace, expires) VALUES\n"
          "('a','{\"value\":1,\"expires\":null}','shop',NULL),('b','{\"value\":2}','',5),\n"
          "('c','3','x',5);\n",
          TABLE_NONE,
          "shop:a={\"value\":1,\"expires\":null}@0;b={\"value\":2}@0;line 3: the table has Keyv's "
          "expires");
}

TEST(dumps_that_change_or_mix_rows) {
    check("INSERT INTO keyv VALUES ('a','1');\nUPDATE keyv SET value='2';\n", TABLE_NONE,
          "a=1@0;line 2: the dump updates or deletes rows");
    check("INSERT INTO keyv VALUES ('a','1');\nDELETE FROM keyv;\n", TABLE_NONE,
          "a=1@0;line 2: the dump updates or deletes rows");
    check(
        "USE a;\nINSERT INTO keyv VALUES ('a','1');\nUSE b;\nINSERT INTO keyv VALUES ('a','2');\n",
        TABLE_NONE, "a=1@0;line 4: several databases in the dump have a table of this name");
    check("INSERT INTO keyv (key,value) VALUES ('a','1')\nGO\nINSERT INTO keyv (key,value) VALUES "
          "('b','2');\n",
          TABLE_SQL, "line 3: an INSERT within another statement");
    check("CREATE TABLE x(a); oops\nINSERT INTO keyv VALUES ('a','1');\n", TABLE_NONE,
          "line 2: an INSERT within another statement");
    check("GRANT SELECT,INSERT ON x TO y;\nINSERT INTO keyv VALUES ('a','1');\n", TABLE_SQL,
          "a=1@0;");
    check("CREATE TRIGGER t AFTER INSERT ON x BEGIN\nSELECT CASE WHEN 1 THEN 2 END;\n"
          "INSERT INTO keyv VALUES ('no','1');\nEND;\nINSERT INTO keyv VALUES ('a','1');\n",
          TABLE_NONE, "a=1@0;");
}
