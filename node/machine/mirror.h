/* An in-memory state machine that holds copies of some rows of a shard, and runs commands on them
 * without a log or a quota. Its user supplies each row before a command looks it up. */
#pragma once

#include "node/machine/codec/command.h"
#include "node/machine/codec/script_rows.h"

enum { MIRROR_PREFETCH = 32 };

struct mirror;

struct mirror_port {
    void *data;
    /* May call mirror_put(). Returns false to abort the command. */
    bool (*before_lookup)(void *data, struct row_name name);
    /* `is_string` is false if the row was or has become a part of a collection. */
    void (*on_change)(void *data, struct row_name name, bool is_string);
};

struct mirror *mirror_new(const struct mirror_port *port);
void mirror_free(struct mirror *mirror);
/* Frees pages, deleted and expired keys, and the rows of other databases than the selected one. If
 * the rest exceeds `max_bytes`, frees that too. */
void mirror_trim(struct mirror *mirror, uint64_t max_bytes);

/* Sets the database and the time for the following calls. Rows never expire by themselves. */
void mirror_select(struct mirror *mirror, struct slice database, uint64_t time_ms);
/* Commands must have the results that they will have on the replicas. */
void mirror_set_level(struct mirror *mirror, unsigned level);
unsigned mirror_level(const struct mirror *mirror);
void mirror_put(struct mirror *mirror, struct row_name name, const struct script_row *row);
/* Loads what the lookups of these names need into the CPU cache. */
void mirror_prefetch(const struct mirror *mirror, const struct row_name names[MIRROR_PREFETCH]);
/* The value is valid until the next change. */
struct script_row mirror_get(const struct mirror *mirror, struct row_name name);
/* Whether the row is the head of a collection that has pages. */
bool mirror_has_pages(const struct script_row *row);
/* Whether the row is a head whose collection ID comes from a mirror, and not from the shard. */
bool mirror_has_own_id(const struct script_row *row);

/* Sets the memory budget of each script. */
void mirror_set_budget(struct mirror *mirror, uint64_t bytes, uint64_t work);
/* Renews the budget, and restarts mirror_growth(). */
void mirror_begin_script(struct mirror *mirror);
/* Changed keys get VERSION_PENDING. Returns false if the command was aborted or lacked a page. The
 * rows that it has used are then invalid. */
bool mirror_execute(struct mirror *mirror, const struct command *command, struct result *result);
/* Does the same for a read, without charging the script's budget. */
bool mirror_peek(struct mirror *mirror, const struct command *command, struct result *result);
uint64_t mirror_work_left(const struct mirror *mirror);
/* Returns by how much the commands have changed the database's quota usage. */
int64_t mirror_growth(const struct mirror *mirror);
uint64_t mirror_memory(const struct mirror *mirror);
