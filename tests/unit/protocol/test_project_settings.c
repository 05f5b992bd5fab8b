/* The table of project settings, its records and its text form. */
#include <inttypes.h>

#include "protocol/project_settings.h"
#include "tests/unit/docs_table.h"

static const struct project_setting by_database = {.id = PROJECT_SETTING_COUNT,
                                                   .option = "policy",
                                                   .choices = "none some",
                                                   .is_by_database = true};

/* `expected` is NULL if the text is invalid. */
static void change(const struct project_setting *setting, struct buffer *record, const char *text,
                   const char *expected) {
    struct buffer changes = {0}, shown = {0};
    assert_int_equal(setting_parse(setting, slice_of(text), &changes, NULL),
                     expected != NULL ? ERROR_NONE : ERROR_INVALID);
    if (expected != NULL) {
        settings_merge(record, buffer_slice(&changes));
        setting_format(setting, buffer_slice(record), &shown);
        assert_true(slice_equal(buffer_slice(&shown), slice_of(expected)));
    }
    buffer_free(&changes);
    buffer_free(&shown);
}

TEST(a_record_is_sorted_and_omits_defaults) {
    const struct project_setting *rate = project_setting_find(slice_of("RATE"), 0);
    const struct project_setting *mode = project_setting_find(slice_of("state"), 0);
    struct buffer record = {0};
    change(mode, &record, "SUSPENDED", "suspended");
    change(rate, &record, "1000000", "1000000");
    change(rate, &record, "0", "0");
    assert_int_equal(record.size, 16);
    assert_int_equal(bytes_get_u64(record.data), 0x0100000000000001);
    assert_int_equal(bytes_get_u64(record.data + 8), 0x0300000000000003);
    change(rate, &record, "1000001", NULL);
    change(rate, &record, "1=1", NULL);
    change(mode, &record, "default", NULL);
    change(mode, &record, "", NULL);
    change(rate, &record, "default", "");
    change(mode, &record, "active", "");
    assert_int_equal(record.size, 0);
    buffer_free(&record);
}

TEST(a_list_replaces_the_values_of_all_databases) {
    struct buffer record = {0};
    change(&by_database, &record, "15=some,0=none", "0=none,15=some");
    change(&by_database, &record, "3=some", "3=some");
    assert_int_equal(setting_get(&by_database, buffer_slice(&record), 3), 1);
    assert_int_equal(setting_get(&by_database, buffer_slice(&record), 0), SETTING_UNSET);
    const char *const invalid[] = {"16=some", "1=some,1=none", "=", "1=", "1=some,none", "all"};
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        change(&by_database, &record, invalid[i], NULL);
    }
    change(&by_database, &record, "default", "");
    buffer_free(&record);
}

TEST(rows_are_distinct_and_can_be_stored) {
    PROJECT_SETTINGS_EACH (setting) {
        assert_ptr_equal(project_setting_find(slice_of(setting->name), 0), setting);
        assert_ptr_equal(project_setting_find(slice_of(setting->option), 0), setting);
        assert_true(setting->min >= 0 && setting->max < INT64_C(1) << 47);
        assert_true(setting->id <= PROJECT_SETTING_STATE || setting->level >= 6);
    }
}

static void put_camel_case(struct buffer *out, const char *name) {
    for (const char *at = name; *at != '\0'; at++) {
        if (*at != '_') {
            buffer_put_u8(out, (uint8_t)(at > name && at[-1] == '_' ? *at - 'a' + 'A' : *at));
        }
    }
}

static const char *nodejs_kind(const struct project_setting *setting) {
    if (setting->choices == NULL) {
        return "'number'";
    }
    if (setting->is_by_database) {
        return "'byDatabase'";
    }
    if (strcmp(setting->choices, "no yes") != 0) {
        return "'choice'";
    }
    if (setting->fixed_default == SETTING_UNSET) {
        return "'boolean', null";
    }
    return setting->fixed_default != 0 ? "'boolean', true" : "'boolean', false";
}

TEST(the_nodejs_package_has_every_setting) {
    struct buffer rows = {0};
    PROJECT_SETTINGS_EACH (setting) {
        buffer_put_text(&rows, "  ");
        put_camel_case(&rows, setting->name);
        buffer_printf(&rows, ": ['%s', '%s', %u, %s],\n", setting->name, setting->option,
                      setting->level, nodejs_kind(setting));
    }
    docs_check_table("../client/nodejs/lib/settings-table.js",
                     "\n  // In the order of the definitions.\n", buffer_slice(&rows));
    buffer_free(&rows);
}

TEST(the_manual_lists_every_setting) {
    struct buffer rows = {0};
    PROJECT_SETTINGS_EACH (setting) {
        buffer_printf(&rows, "| `%s` | `%s` | ", setting->option, setting->name);
        if (setting->choices != NULL) {
            buffer_printf(&rows, "One of `%s`%s | ", setting->choices,
                          setting->is_by_database ? ", or a list of `DB=VALUE`" : "");
        } else {
            buffer_printf(&rows, "%" PRId64 " to %" PRId64 " | ", setting->min, setting->max);
        }
        if (setting->fixed_default != SETTING_UNSET) {
            setting_format_value(setting, setting->fixed_default, &rows);
        } else {
            buffer_put_text(&rows, "[configured](configuration.md)");
        }
        buffer_printf(
            &rows, " | %s%s |\n", setting->help,
            (setting->flags & SETTING_IN_CONFIG) != 0 ? "; also a parameter of `CONFIG SET`" : "");
    }
    docs_check_table("usage.md",
                     "| Option | Field | Values | Default | Meaning |\n|---|---|---|---|---|\n",
                     buffer_slice(&rows));
    buffer_free(&rows);
}
