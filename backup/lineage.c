#include "backup/lineage.h"

#include <stdio.h>
#include <time.h>

#include "backup/archived.h"
#include "backup/order.h"
#include "base/mem.h"
#include "base/number.h"
#include "os/clock.h"

enum { ID_DIGITS = 16, NAMES_SHOWN_MAX = 10, UNREADABLE_ARCHIVE_FILES_MAX = 16 };

/* A history that has finished backups, or that of the running cluster. Times are wall times. */
struct branch {
    struct slice history; /* NAME-ID */
    struct slice name;
    uint64_t id;
    bool has_backups;
    bool is_read;          /* the fields below are set */
    uint64_t begin_ms;     /* when its cluster first started or, failing that, its oldest backup */
    uint64_t end_ms;       /* its last activity that the target shows */
    bool is_rebased;       /* its log indexes show that it was restored */
    bool is_before_base;   /* its release restored clusters without changing their indexes */
    struct origin *origin; /* NULL if none is recorded */
    struct branch *parent; /* the nearest ancestor in the tree; NULL if none is known */
};

struct tree {
    struct store *store;
    struct backups *backups;
    struct branch *branches;
    size_t n;
};

struct slice lineage_name(struct slice history) {
    size_t size = history.size > 1 + ID_DIGITS ? history.size - 1 - ID_DIGITS : 0;
    return size > 0 && history.data[size] == '-' ? slice_make(history.data, size) : slice_of("");
}

bool lineage_includes(const struct lineage_step *step, const struct backup_manifest *manifest) {
    for (unsigned i = 0; i < manifest->n_shards && step->branch != NULL; i++) {
        if (manifest->shards[i].index > step->branch->indexes[i]) {
            return false;
        }
    }
    return true;
}

/* --- finding histories ------------------------------------------------------------------------ */

static bool is_finished(const struct backups_entry *backup) {
    return backup->is_complete || backup->partial;
}

static struct branch *find_branch(const struct tree *tree, struct slice history) {
    for (size_t i = 0; i < tree->n; i++) {
        if (slice_equal(tree->branches[i].history, history)) {
            return &tree->branches[i];
        }
    }
    return NULL;
}

/* Returns the existing branch if there is one, and NULL if `history` is not a NAME-ID. */
static struct branch *add_branch(struct tree *tree, struct slice history) {
    struct branch *known = find_branch(tree, history);
    struct branch added = {.history = history, .name = lineage_name(history)};
    if (known != NULL || added.name.size == 0 ||
        !number_parse_hex(slice_make(history.data + added.name.size + 1, ID_DIGITS), &added.id)) {
        return known;
    }
    tree->branches[tree->n] = added;
    return &tree->branches[tree->n++];
}

static bool has_name(const struct branch *branch, struct slice name) {
    return branch->has_backups && slice_equal(branch->name, name);
}

static size_t count_branches(const struct tree *tree, struct slice name) {
    size_t n = 0;
    for (size_t i = 0; i < tree->n; i++) {
        n += has_name(&tree->branches[i], name);
    }
    return n;
}

/* --- reading histories ------------------------------------------------------------------------ */

/* A file that is corrupt or has another key says nothing about its history, and must not prevent
 * the restore of another one. */
static enum error_code ignore_unreadable(enum error_code code) {
    return backups_is_corruption(code) || code == ERROR_VERSION ? ERROR_NONE : code;
}

/* The other backups could extend the period of the first and the last one only with wrong dates. */
static void note_backup_dates(const struct backups *backups, struct branch *branch) {
    uint64_t first_ms = UINT64_MAX;
    uint64_t last_ms = UINT64_MAX;
    for (size_t i = 0; i < backups->n; i++) {
        if (slice_equal(backups_history_of(&backups->entries[i]), branch->history)) {
            last_ms = (uint64_t)backups->entries[i].begun_s * 1000;
            first_ms = first_ms == UINT64_MAX ? last_ms : first_ms;
        }
    }
    branch->begin_ms = first_ms < last_ms ? first_ms : last_ms;
    branch->end_ms = last_ms != UINT64_MAX ? last_ms : 0;
}

static void note_origin(struct branch *branch, const char *text) {
    struct origin origin;
    if (branch->origin == NULL && origin_parse(text, &origin)) {
        branch->origin = mem_dup(&origin, sizeof origin);
    }
}

static void note_manifest(struct branch *branch, const struct backup_manifest *manifest) {
    uint64_t lowest_index = UINT64_MAX;
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        const struct backup_shard *shard = &manifest->shards[i];
        if (backup_has_shard(manifest, i)) {
            lowest_index = shard->index < lowest_index ? shard->index : lowest_index;
            branch->is_before_base = shard->level == 0;
            uint64_t wall_ms = backup_wall_ms(shard);
            branch->end_ms = wall_ms > branch->end_ms ? wall_ms : branch->end_ms;
        }
    }
    if (lowest_index >= RESTORE_BASE_MIN) {
        uint64_t started_ms = lowest_index / RESTORE_INDEXES_PER_MS;
        branch->is_rebased = true;
        /* A backup's name has whole seconds, so only a wrong clock puts it further ahead. */
        branch->begin_ms = started_ms < branch->begin_ms + 1000 ? started_ms : branch->begin_ms;
    }
    note_origin(branch, manifest->origin);
}

/* Notes the oldest or the newest readable manifest, and leaves it in `manifest`. S3 denies access
 * to the backups that a lifecycle rule has moved to cold storage. */
static enum error_code read_manifest(const struct tree *tree, struct branch *branch, bool is_newest,
                                     struct backup_manifest *manifest, struct error *error) {
    const struct backups *backups = tree->backups;
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < backups->n && code == ERROR_NONE; i++) {
        const struct backups_entry *backup = &backups->entries[is_newest ? backups->n - 1 - i : i];
        if (is_finished(backup) && slice_equal(backups_history_of(backup), branch->history)) {
            code = backups_read_manifest(tree->store, backup->path, manifest, error);
            if (code == ERROR_NONE) {
                note_manifest(branch, manifest);
                break;
            }
            code = code == ERROR_NOPERM ? ERROR_NONE : ignore_unreadable(code);
        }
    }
    return code;
}

/* The archive has cluster times, which the newest backup relates to wall times. */
static enum error_code read_archive_end(const struct tree *tree, struct branch *branch,
                                        const struct backup_manifest *newest, struct error *error) {
    char name[BACKUP_NAME_SIZE];
    char dir[ARCHIVED_DIR_SIZE];
    struct store_list list = {0};
    struct archive_file *file = mem_zalloc(1, sizeof *file);
    slice_to_text(branch->name, name, sizeof name);
    archived_dir(dir, name, branch->id);
    enum error_code code = archived_list(tree->store, dir, &list, error);
    bool is_read = false;
    for (size_t i = 0;
         i < list.n && i < UNREADABLE_ARCHIVE_FILES_MAX && !is_read && code == ERROR_NONE; i++) {
        code = archived_get_header(tree->store, list.entries[list.n - 1 - i].name, file, error);
        is_read = code == ERROR_NONE;
        code = ignore_unreadable(code);
    }
    for (unsigned i = 0; is_read && i < file->n_shards; i++) {
        uint64_t wall_ms = file->parts[i].covered_ms + (uint64_t)newest->shards[i].lag_ms;
        if (file->parts[i].covered_ms != 0 && wall_ms > branch->end_ms) {
            branch->end_ms = wall_ms;
        }
    }
    mem_free(file);
    store_list_free(&list);
    return code;
}

/* The end of the archive matters only if the name has several histories. */
static enum error_code read_branch(const struct tree *tree, struct branch *branch,
                                   struct error *error) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    branch->is_read = true;
    order_history(tree->store, tree->backups, branch->history);
    note_backup_dates(tree->backups, branch);
    enum error_code code = read_manifest(tree, branch, false, manifest, error);
    code = code == ERROR_NONE ? read_manifest(tree, branch, true, manifest, error) : code;
    if (code == ERROR_NONE && count_branches(tree, branch->name) > 1) {
        code = read_archive_end(tree, branch, manifest, error);
        bool is_all_denied = code == ERROR_NOPERM && manifest->n_shards == 0;
        code = is_all_denied ? ERROR_NONE : code;
    }
    mem_free(manifest);
    return code;
}

/* --- relating histories ----------------------------------------------------------------------- */

static bool descends_from(const struct branch *branch, const struct branch *ancestor) {
    while (branch != NULL && branch != ancestor) {
        branch = branch->parent;
    }
    return branch != NULL;
}

static bool continues_parent(const struct branch *branch) {
    return branch->parent != NULL && branch->parent->end_ms <= branch->begin_ms;
}

static bool continues(const struct branch *branch, const struct branch *ancestor) {
    while (branch != ancestor && continues_parent(branch)) {
        branch = branch->parent;
    }
    return branch == ancestor;
}

/* Among the histories of this name that had begun by that time, returns the one that continues all
 * others, or NULL. */
static struct branch *find_head(const struct tree *tree, struct slice name, uint64_t time_ms) {
    for (size_t i = 0; i < tree->n; i++) {
        struct branch *head = &tree->branches[i];
        bool is_head = has_name(head, name) && head->begin_ms <= time_ms;
        for (size_t k = 0; k < tree->n && is_head; k++) {
            const struct branch *other = &tree->branches[k];
            is_head = !has_name(other, name) || other->begin_ms > time_ms || continues(head, other);
        }
        if (is_head) {
            return head;
        }
    }
    return NULL;
}

/* Corrupt origins could form a cycle. A parent began before its child, even if retention has
 * deleted the backups that would show it. */
static void set_parent(struct branch *branch, struct branch *parent) {
    branch->parent = descends_from(parent, branch) ? NULL : parent;
    for (; branch->parent != NULL; branch = branch->parent) {
        if (branch->parent->begin_ms > branch->begin_ms) {
            branch->parent->begin_ms = branch->begin_ms;
        }
    }
}

static struct branch *find_nearest_ancestor(const struct tree *tree, const struct origin *origin) {
    for (unsigned k = 0; k < origin->n_ancestors; k++) {
        for (size_t i = 0; i < tree->n; i++) {
            if (tree->branches[i].id == origin->ancestors[k]) {
                return &tree->branches[i];
            }
        }
    }
    return NULL;
}

/* Where the branch left its parent. NULL if that is not recorded, as for a distant ancestor. */
static const struct origin *branch_point(const struct branch *branch) {
    bool is_recorded = branch->origin != NULL && branch->parent != NULL &&
                       branch->origin->ancestors[0] == branch->parent->id;
    return is_recorded ? branch->origin : NULL;
}

/* Earlier releases recorded no origin. A history that they restored is taken to come from the one
 * that a restore would have chosen when it began. */
static void find_parent(const struct tree *tree, struct branch *branch) {
    if (branch->origin != NULL) {
        set_parent(branch, find_nearest_ancestor(tree, branch->origin));
    } else if (branch->has_backups) {
        struct branch *head = find_head(tree, branch->name, branch->begin_ms - 1);
        if (head != NULL && (branch->is_rebased || head->is_before_base)) {
            set_parent(branch, head);
        }
    }
}

/* Whether the branch has the name, or is the parent, of one that was read. */
static bool is_related(const struct tree *tree, const struct branch *branch) {
    for (size_t i = 0; i < tree->n; i++) {
        const struct branch *known = &tree->branches[i];
        if (known->is_read &&
            (slice_equal(known->name, branch->name) ||
             (known->origin != NULL && find_nearest_ancestor(tree, known->origin) == branch))) {
            return true;
        }
    }
    return false;
}

/* Reads the histories of a name and their ancestors, but not those of the target's other clusters.
 * Then finds their parents, the oldest first. */
static enum error_code read_family(const struct tree *tree, struct slice name,
                                   struct error *error) {
    enum error_code code = ERROR_NONE;
    bool *is_pending = mem_zalloc(tree->n, sizeof *is_pending);
    for (bool has_read = true; has_read;) {
        has_read = false;
        for (size_t i = 0; i < tree->n && code == ERROR_NONE; i++) {
            struct branch *branch = &tree->branches[i];
            if (!branch->is_read && (slice_equal(branch->name, name) || is_related(tree, branch))) {
                code = read_branch(tree, branch, error);
                has_read = is_pending[i] = true;
            }
        }
    }
    while (code == ERROR_NONE) {
        struct branch *oldest = NULL;
        for (size_t i = 0; i < tree->n; i++) {
            if (is_pending[i] &&
                (oldest == NULL || tree->branches[i].begin_ms < oldest->begin_ms)) {
                oldest = &tree->branches[i];
            }
        }
        if (oldest == NULL) {
            break;
        }
        is_pending[oldest - tree->branches] = false;
        find_parent(tree, oldest);
    }
    mem_free(is_pending);
    return code;
}

/* --- choosing --------------------------------------------------------------------------------- */

/* Lists the distinct cluster names, and returns their number. */
static unsigned list_names(const struct tree *tree, struct buffer *names) {
    unsigned n = 0;
    for (size_t i = 0; i < tree->n; i++) {
        struct slice name = tree->branches[i].name;
        bool is_new = tree->branches[i].has_backups;
        for (size_t k = 0; k < i && is_new; k++) {
            is_new = !has_name(&tree->branches[k], name);
        }
        n += is_new;
        if (is_new && n <= NAMES_SHOWN_MAX) {
            buffer_printf(names, "%s%.*s", n > 1 ? ", " : "", (int)name.size,
                          (const char *)name.data);
        }
    }
    if (n > NAMES_SHOWN_MAX) {
        buffer_printf(names, " and %u more", n - NAMES_SHOWN_MAX);
    }
    return n;
}

/* Without a selection, the target's only name stands in for a name that has no backups. */
static enum error_code choose_name(const struct tree *tree, const struct lineage_request *request,
                                   struct slice *name, struct error *error) {
    struct buffer names = {0};
    enum error_code code = ERROR_NONE;
    bool is_selected = request->selected[0] != '\0';
    const char *wanted = is_selected ? request->selected : request->name;
    *name = slice_of(wanted);
    if (count_branches(tree, *name) > 0) {
        return ERROR_NONE;
    }
    if (list_names(tree, &names) == 1 && !is_selected) {
        *name = tree->branches[0].name;
    } else {
        code = error_set(
            error, ERROR_MISSING,
            "the target has no backup of cluster %s, only of %s: choose one with --cluster NAME",
            wanted, (const char *)names.data);
    }
    buffer_free(&names);
    return code;
}

static void list_histories(const struct tree *tree, struct slice name, struct buffer *out) {
    for (size_t i = 0; i < tree->n; i++) {
        const struct branch *branch = &tree->branches[i];
        char begin[32] = "";
        char end[32] = "";
        if (!has_name(branch, name)) {
            continue;
        }
        clock_format(begin, sizeof begin, CLOCK_ISO_8601, (time_t)(branch->begin_ms / 1000));
        clock_format(end, sizeof end, CLOCK_ISO_8601, (time_t)(branch->end_ms / 1000));
        buffer_printf(out, "  %.*s  from %s to %s", (int)branch->history.size,
                      (const char *)branch->history.data, begin, end);
        if (branch->origin != NULL && branch->parent != NULL) {
            buffer_printf(out, ", restored from %.*s", (int)branch->parent->history.size,
                          (const char *)branch->parent->history.data);
        } else if (branch->origin != NULL || branch->is_rebased) {
            buffer_printf(out, ", restored");
        }
        buffer_printf(out, "\n");
    }
}

/* A time before all histories goes to the oldest, whose backups then explain the refusal. */
static uint64_t clamp_time(const struct tree *tree, struct slice name, uint64_t time_ms) {
    uint64_t first_ms = UINT64_MAX;
    for (size_t i = 0; i < tree->n; i++) {
        const struct branch *branch = &tree->branches[i];
        if (has_name(branch, name) && branch->begin_ms < first_ms) {
            first_ms = branch->begin_ms;
        }
    }
    return time_ms > first_ms ? time_ms : first_ms;
}

/* `own` is NULL or has no backups. It may then use a stranger's history, which is how a project
 * moves to a new cluster, but not one that is known to have diverged from it. */
static enum error_code choose_by_name(const struct tree *tree,
                                      const struct lineage_request *request,
                                      const struct branch *own, const struct branch **chosen,
                                      struct buffer *choices, struct error *error) {
    struct slice name;
    enum error_code code = choose_name(tree, request, &name, error);
    code = code == ERROR_NONE ? read_family(tree, name, error) : code;
    if (code != ERROR_NONE) {
        return code;
    }
    const struct branch *head = find_head(tree, name, clamp_time(tree, name, request->until_ms));
    if (head == NULL) {
        code = error_set(error, ERROR_MISSING,
                         "the target has several histories of cluster %.*s, and none continues the "
                         "others: choose one with --cluster NAME-ID",
                         (int)name.size, (const char *)name.data);
    } else if (own != NULL && (descends_from(head, own) ||
                               (own->origin != NULL && head->origin != NULL &&
                                own->origin->ancestors[0] == head->origin->ancestors[0]))) {
        code = error_set(error, ERROR_MISSING,
                         "the target has no backup of this cluster (%s), only of a restored copy: "
                         "to use the copy's data, choose it with --cluster NAME-ID",
                         request->own);
    }
    if (code != ERROR_NONE) {
        list_histories(tree, name, choices);
    }
    *chosen = head;
    return code;
}

static enum error_code choose_branch(const struct tree *tree, const struct lineage_request *request,
                                     const struct branch **chosen, struct buffer *choices,
                                     struct error *error) {
    struct slice selected = slice_of(request->selected);
    const struct branch *own = find_branch(tree, slice_of(request->own));
    if (own != NULL && selected.size > 0 && !slice_equal(selected, own->name)) {
        own = NULL;
    }
    /* A cluster's name can look like a NAME-ID, and then keeps its meaning as a name. */
    const struct branch *exact =
        count_branches(tree, selected) == 0 ? find_branch(tree, selected) : NULL;
    *chosen = exact != NULL ? exact : own;
    if (*chosen != NULL) {
        enum error_code code = read_family(tree, (*chosen)->name, error);
        /* A copy with another name and no backups reads its parent's target like any stranger. */
        const struct branch *parent = (*chosen)->parent;
        if (code != ERROR_NONE || (*chosen)->has_backups ||
            (parent != NULL && slice_equal(parent->name, (*chosen)->name))) {
            return code;
        }
    }
    return choose_by_name(tree, request, own, chosen, choices, error);
}

/* Whether the parent has the branch's data for that time. Without a recorded branch point, the
 * parent's latest state is only that if the parent has ended. */
static bool reaches_parent(const struct branch *branch, uint64_t time_ms) {
    if (time_ms == UINT64_MAX) {
        return branch_point(branch) != NULL || continues_parent(branch);
    }
    return time_ms < (branch->origin != NULL ? branch->origin->restored_ms : branch->begin_ms);
}

static void put_steps(const struct branch *branch, uint64_t until_ms, struct lineage *lineage) {
    const struct origin *origin = NULL;
    slice_to_text(branch->name, lineage->name, sizeof lineage->name);
    while (branch != NULL) {
        struct lineage_step *step = &lineage->steps[lineage->n_steps++];
        slice_to_text(branch->history, step->history, sizeof step->history);
        step->branch = origin != NULL ? mem_dup(origin, sizeof *origin) : NULL;
        origin = branch_point(branch);
        branch = reaches_parent(branch, until_ms) ? branch->parent : NULL;
    }
}

enum error_code lineage_choose(struct store *store, struct backups *backups,
                               const struct lineage_request *request, struct lineage *lineage,
                               struct error *error) {
    struct tree tree = {.store = store,
                        .backups = backups,
                        .branches = mem_zalloc(backups->n + 1, sizeof *tree.branches)};
    const struct branch *chosen = NULL;
    enum error_code code = ERROR_NONE;
    *lineage = (struct lineage){0};
    snprintf(lineage->name, sizeof lineage->name, "%s",
             request->selected[0] != '\0' ? request->selected : request->name);
    for (size_t i = 0; i < backups->n; i++) {
        const struct backups_entry *backup = &backups->entries[i];
        struct branch *branch =
            is_finished(backup) ? add_branch(&tree, backups_history_of(backup)) : NULL;
        if (branch != NULL) {
            branch->has_backups = true;
        }
    }
    if (tree.n > 0) {
        struct branch *own = add_branch(&tree, slice_of(request->own));
        if (own != NULL) {
            note_origin(own, request->own_origin);
        }
        code = choose_branch(&tree, request, &chosen, &lineage->choices, error);
    }
    if (code == ERROR_NONE && chosen != NULL) {
        lineage->steps = mem_zalloc(tree.n, sizeof *lineage->steps);
        put_steps(chosen, request->until_ms, lineage);
    }
    for (size_t i = 0; i < tree.n; i++) {
        mem_free(tree.branches[i].origin);
    }
    mem_free(tree.branches);
    return code;
}

void lineage_print_choices(const struct lineage *lineage, const char *program, FILE *to) {
    if (lineage->choices.size > 0) {
        fprintf(to, "%s: the target has these histories:\n%s", program,
                (const char *)lineage->choices.data);
    }
}

void lineage_free(struct lineage *lineage) {
    for (size_t i = 0; i < lineage->n_steps; i++) {
        mem_free(lineage->steps[i].branch);
    }
    mem_free(lineage->steps);
    buffer_free(&lineage->choices);
    *lineage = (struct lineage){0};
}
