#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "backup/store/stream.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/shard_set.h"
#include "base/version.h"
#include "client/cli/backup/backup_partial.h"
#include "client/cli/backup/backup_place.h"
#include "client/cli/backup/backup_verify.h"
#include "client/cli/cluster/gather.h"
#include "os/clock.h"
#include "os/fs.h"
#include "os/throttle.h"
#include "protocol/slot_map.h"

enum {
    ATTEMPTS = 6,        /* per shard */
    READER_ATTEMPTS = 2, /* how many of the first attempts go to read replicas */
    ROUNDS = 8,          /* passes, to fetch shards again that split after their copy */
    FILES_LEVEL = 3,     /* from this feature level on, nodes serve individual files */
    COPY_MS = 3600000,   /* how long a node may take to copy a shard */
    PIECE_MS = 60000,    /* how long it may take to read a piece */
    LOOK_MS = 50,        /* maximum polling interval while a copy is made */
    VIEW_MS = 5000       /* how long the placement of many shards is cached */
};

struct backing_up {
    struct cli *cli;
    const char *dir;
    const struct fetch_options *options;
    struct backup_manifest manifest;
    struct progress progress;
    struct progress_state state;
    struct cluster_info cluster;
    struct slot_map slots; /* the splits that the source nodes knew */
    uint64_t viewed_ns;    /* when `cluster` was gathered; 0 if it is invalid */
    char failure[1024];    /* of the newest attempt */
    struct shard_set omitted;
    struct shard_set unavailable; /* when a shard was last omitted */
};

static void path_of(const struct backing_up *all, const char *name, char path[PATH_MAX]) {
    snprintf(path, PATH_MAX, "%s/%s", all->dir, name);
}

/* Writes and syncs a file. Returns false with errno set on failure. */
static bool write_file(const struct backing_up *all, const char *name, struct slice text) {
    char path[PATH_MAX];
    path_of(all, name, path);
    return fs_replace(path, text) == 0;
}

/* --- splits ----------------------------------------------------------------------------------- */

/* A copy from after a split lacks the child's slots, so the backup must include that child and all
 * lower shard numbers. */
static void add_children(struct backing_up *all) {
    struct backup_manifest *manifest = &all->manifest;
    for (unsigned child = manifest->n_shards; child < slot_map_shards(&all->slots); child++) {
        const struct split *split = slot_map_split(&all->slots, child);
        if (split != NULL && manifest->shards[split->parent].index >= split->index) {
            manifest->n_shards = child + 1;
        }
    }
}

/* Returns the lowest log index at which a shard's copy overlaps none of its children in the
 * backup. */
static uint64_t least_index(const struct backing_up *all, unsigned shard) {
    for (unsigned child = all->manifest.n_shards - 1; child > shard; child--) {
        const struct split *split = slot_map_split(&all->slots, child);
        if (split != NULL && split->parent == shard && split->index != 0) {
            return split->index;
        }
    }
    return 1;
}

/* Returns the first shard from `shard` on whose copy is missing or too old, or n_shards. */
static unsigned next_wanted(const struct backing_up *all, unsigned shard) {
    while (shard < all->manifest.n_shards &&
           (shard_set_has(&all->omitted, shard) ||
            all->manifest.shards[shard].index >= least_index(all, shard))) {
        shard++;
    }
    return shard;
}

/* --- one shard from one node ------------------------------------------------------------------ */

struct fetching {
    struct backing_up *all;
    const char *address;
    unsigned shard;
    bool wants_files;
    char ticket[24];
    struct backup_parts parts;
    uint32_t *crcs; /* reported by the node: the database's, then each part's */
    uint64_t began_us;
    uint64_t fetched_bytes;
};

/* One of the concatenated files that the node serves. */
struct wanted_file {
    const char *name;
    uint64_t offset;
    uint64_t size;
    uint32_t crc;
};

/* `what` is NULL if `why` needs no introduction. */
static bool fails(struct fetching *fetching, const char *what, const char *why) {
    snprintf(fetching->all->failure, sizeof fetching->all->failure,
             "cannot back up shard %u from %s: %s%s%s", fetching->shard, fetching->address,
             what != NULL ? what : "", what != NULL ? ": " : "", why);
    return false;
}

static bool ask(struct fetching *fetching, const char *verb, const char *argument,
                const char *offset, ikv_reply **reply) {
    ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("BACKUP"), ikv_text(verb),
                         ikv_text(argument), ikv_text(offset != NULL ? offset : "")};
    *reply = NULL;
    int error = ikv_node_command(fetching->all->cli->client, fetching->address,
                                 offset != NULL ? 5 : 4, words, 0, reply);
    if (error == IKV_OK) {
        return true;
    }
    const char *said = *reply != NULL ? ikv_reply_message(*reply) : "";
    (void)fails(fetching, NULL, said[0] != '\0' ? said : ikv_strerror(error));
    ikv_reply_free(*reply);
    *reply = NULL;
    return false;
}

static bool begin(struct fetching *fetching) {
    char number[16];
    ikv_reply *reply;
    int64_t ticket = 0;
    snprintf(number, sizeof number, "%u", fetching->shard);
    if (!ask(fetching, fetching->wants_files ? "FILES" : "BEGIN", number, NULL, &reply)) {
        return false;
    }
    bool good = cli_number(ikv_reply_value(reply), &ticket);
    ikv_reply_free(reply);
    snprintf(fetching->ticket, sizeof fetching->ticket, "%" PRId64, ticket);
    return good || fails(fetching, NULL, "the node sent an invalid reply");
}

static bool take_part(struct fetching *fetching, const struct backup_shard *shard,
                      const ikv_value *told) {
    int64_t size = 0;
    int64_t crc = 0;
    if (told->type != IKV_ARRAY || told->size != 4 || told->elements[0].type != IKV_STRING ||
        !cli_number(&told->elements[1], &size) || size <= 0 ||
        told->elements[2].type != IKV_STRING || told->elements[2].size != 16 ||
        !cli_number(&told->elements[3], &crc)) {
        return false;
    }
    struct backup_part *part = backup_parts_add(
        &fetching->parts, shard, slice_make(told->elements[0].data, told->elements[0].size));
    if (part != NULL) {
        part->size = (uint64_t)size;
        memcpy(part->salt, told->elements[2].data, 16);
        fetching->crcs[fetching->parts.n] = (uint32_t)crc;
    }
    return part != NULL;
}

static bool take_files(struct fetching *fetching, const struct backup_shard *shard,
                       const ikv_value *map) {
    const ikv_value *parts = cli_field(map, "parts");
    size_t n = parts != NULL && parts->type == IKV_ARRAY ? parts->size : 0;
    fetching->crcs = mem_zalloc(n + 1, sizeof *fetching->crcs);
    fetching->crcs[0] = (uint32_t)cli_field_number(map, "crc32c");
    for (size_t i = 0; i < n; i++) {
        if (!take_part(fetching, shard, &parts->elements[i])) {
            return fails(fetching, NULL, "the node sent an invalid reply");
        }
    }
    return shard->size > 0 ||
           fails(fetching, NULL, "the node reported a snapshot of 0 bytes, which is invalid");
}

static bool take_splits(struct fetching *fetching, const struct backup_shard *shard,
                        const ikv_value *map) {
    struct slot_map *slots = &fetching->all->slots;
    const ikv_value *list = cli_field(map, "splits");
    struct slot_map told;
    if (list != NULL) {
        if (!slot_map_decode(cli_slice(list), &told)) {
            return fails(fetching, NULL, "the node sent an invalid reply");
        }
        slots->n_founded = told.n_founded;
        (void)slot_map_join(slots, &told);
        slot_map_free(&told);
    }
    return shard->index >= least_index(fetching->all, fetching->shard) ||
           fails(fetching, NULL,
                 "the node's replica has not yet applied a recent split of this shard");
}

/* Waits until the node has made its copy. */
static bool wait_copied(struct fetching *fetching, struct backup_shard *shard) {
    for (long waited_ms = 0; waited_ms < COPY_MS && !cli_interrupted;) {
        ikv_reply *reply;
        char state[16];
        if (!ask(fetching, "STATE", fetching->ticket, NULL, &reply)) {
            return false;
        }
        const ikv_value *map = ikv_reply_value(reply);
        cli_field_copy(map, "state", state, sizeof state);
        cli_field_copy(map, "digest", shard->digest, sizeof shard->digest);
        shard->size = cli_field_number(map, "size");
        shard->index = cli_field_number(map, "index");
        shard->term = cli_field_number(map, "term");
        shard->clock_ms = cli_field_number(map, "clock_ms");
        backup_set_wall_ms(shard, cli_field_number(map, "wall_ms"));
        shard->keys = cli_field_number(map, "keys");
        shard->used_bytes = cli_field_number(map, "used_bytes");
        shard->level = (unsigned)cli_field_number(map, "level");
        bool is_ready = strcmp(state, "ready") == 0;
        bool good =
            !is_ready || (take_splits(fetching, shard, map) && take_files(fetching, shard, map));
        ikv_reply_free(reply);
        if (is_ready) {
            return good;
        }
        long next_ms =
            waited_ms / 2 + 2 < LOOK_MS ? waited_ms / 2 + 2 : LOOK_MS; /* most shards are small */
        clock_sleep_ms((uint64_t)next_ms);
        waited_ms += next_ms;
    }
    return fails(fetching, NULL, "timed out waiting for the node's snapshot");
}

/* Returns NULL on failure. The node replies with nil until the piece is ready. */
static ikv_reply *read_piece(struct fetching *fetching, uint64_t offset) {
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, offset);
    for (long waited_ms = 0; waited_ms < PIECE_MS && !cli_interrupted; waited_ms += 2) {
        ikv_reply *reply;
        if (!ask(fetching, "READ", fetching->ticket, text, &reply)) {
            return NULL;
        }
        const ikv_value *piece = ikv_reply_value(reply);
        if (piece->type == IKV_STRING && piece->size > 0) {
            return reply;
        }
        ikv_reply_free(reply);
        clock_sleep_ms(2);
    }
    (void)fails(fetching, NULL,
                cli_interrupted ? "interrupted" : "timed out waiting for snapshot data");
    return NULL;
}

static bool has_room(struct fetching *fetching, uint64_t size) {
    uint64_t reserve = fetching->all->options->reserve;
    if (reserve == 0 || fs_free_bytes(fetching->all->dir) >= size + reserve) {
        return true;
    }
    return fails(fetching, NULL, "not enough free space in the backup directory");
}

static bool read_all(struct fetching *fetching, const struct wanted_file *wanted, struct sink *to) {
    struct backing_up *all = fetching->all;
    struct error error;
    uint32_t crc = 0;
    for (uint64_t at = 0; at < wanted->size;) {
        ikv_reply *reply = read_piece(fetching, wanted->offset + at);
        if (reply == NULL) {
            return false;
        }
        const ikv_value *piece = ikv_reply_value(reply);
        uint64_t left = wanted->size - at;
        struct slice bytes = slice_make(piece->data, piece->size < left ? piece->size : left);
        enum error_code code = to->write(to, bytes, &error);
        crc = crc32c(crc, bytes.data, bytes.size);
        ikv_reply_free(reply);
        if (code != ERROR_NONE) {
            return fails(fetching, "cannot write the backup", error.message);
        }
        at += bytes.size;
        fetching->fetched_bytes += bytes.size;
        all->state.bytes += bytes.size;
        progress_tell(&all->progress, &all->state);
        throttle_to_rate(fetching->began_us, fetching->fetched_bytes, all->options->rate);
    }
    return crc == wanted->crc ||
           fails(fetching, NULL, "the received data does not match its checksum");
}

static bool fetch_file(struct fetching *fetching, const struct wanted_file *wanted) {
    char path[PATH_MAX];
    struct file_sink to;
    path_of(fetching->all, wanted->name, path);
    int file = fs_create(path, 0600);
    if (file < 0) {
        return fails(fetching, "cannot create the backup file", strerror(errno));
    }
    file_sink_init(&to, path, file);
    bool good = has_room(fetching, wanted->size) && read_all(fetching, wanted, &to.sink) &&
                (fs_sync(file) == 0 ||
                 fails(fetching, "cannot flush the backup file to disk", strerror(errno)));
    close(file);
    return good;
}

/* The new backup does not need the file, but older backups may have lost it. */
static void note_unreadable(const struct backing_up *all, enum error_code code) {
    const struct earlier_backup *earlier = all->options->earlier;
    if (earlier->path[0] != '\0' && backups_is_corruption(code)) {
        place_suspect(all->cli, earlier->store, earlier->path);
    }
}

/* Copies the SHA-256 of each part that the earlier backup contains. The others have no hash yet. */
static void find_unchanged(struct fetching *fetching) {
    const struct earlier_backup *earlier = fetching->all->options->earlier;
    struct backup_parts known = {0};
    if (earlier != NULL && earlier->path[0] != '\0' && fetching->parts.n > 0) {
        enum error_code code =
            backups_read_parts(earlier->store, earlier->path,
                               &earlier->manifest.shards[fetching->shard], &known, NULL);
        note_unreadable(fetching->all, code);
    }
    for (size_t i = 0; i < fetching->parts.n; i++) {
        struct backup_part *part = &fetching->parts.items[i];
        for (size_t k = 0; k < known.n; k++) {
            const struct backup_part *old = &known.items[k];
            if (strcmp(old->salt, part->salt) == 0 && strcmp(old->file, part->file) == 0 &&
                old->size == part->size) {
                memcpy(part->sha256, old->sha256, sizeof part->sha256);
            }
        }
    }
    backup_parts_free(&known);
}

static bool is_unchanged(const struct backup_part *part) {
    return part->sha256[0] != '\0';
}

static bool fetch_files(struct fetching *fetching, const struct backup_shard *shard) {
    struct wanted_file wanted = {
        .name = shard->file, .size = shard->size, .crc = fetching->crcs[0]};
    find_unchanged(fetching);
    fetching->began_us = clock_monotonic_us();
    bool good = fetch_file(fetching, &wanted);
    for (size_t i = 0; i < fetching->parts.n && good; i++) {
        const struct backup_part *part = &fetching->parts.items[i];
        wanted = (struct wanted_file){.name = part->file,
                                      .offset = wanted.offset + wanted.size,
                                      .size = part->size,
                                      .crc = fetching->crcs[i + 1]};
        good = is_unchanged(part) || fetch_file(fetching, &wanted);
    }
    return good;
}

static void end(struct fetching *fetching) {
    struct backing_up *all = fetching->all;
    char kept[sizeof all->failure];
    ikv_reply *reply;
    memcpy(kept, all->failure, sizeof kept); /* preserve the original error */
    if (ask(fetching, "END", fetching->ticket, NULL, &reply)) {
        ikv_reply_free(reply);
    }
    memcpy(all->failure, kept, sizeof kept);
}

/* --- slow steps, for which the node would not keep its copy ----------------------------------- */

/* Computes the hash by reading the written file back. */
static bool hash_file(struct fetching *fetching, const char *name, uint64_t size,
                      char sha256[BACKUP_HASH_SIZE]) {
    char path[PATH_MAX];
    struct error error;
    uint64_t found = 0;
    path_of(fetching->all, name, path);
    if (backup_hash_file(path, sha256, &found, &error) != ERROR_NONE) {
        return fails(fetching, "cannot read the backup file to compute its checksum",
                     error.message);
    }
    return found == size ||
           fails(fetching, name,
                 "the file's size differs from the number of bytes written; check the disk");
}

static bool take_over(struct fetching *fetching, const struct backup_part *part) {
    struct earlier_backup *earlier = fetching->all->options->earlier;
    struct error error;
    if (backups_take_over(earlier->store, earlier->path, earlier->new_path, part, &error) !=
        ERROR_NONE) {
        note_unreadable(fetching->all, error.code);
        earlier->path[0] = '\0'; /* the next attempt fetches all files */
        return fails(fetching, "cannot reuse unchanged files of the previous backup",
                     error.message);
    }
    earlier->taken_bytes += part->size;
    return true;
}

static bool write_list(struct fetching *fetching, struct backup_shard *shard) {
    char name[BACKUP_FILE_SIZE];
    struct buffer text = {0};
    backup_parts_name(shard, name);
    backup_write_parts(&fetching->parts, shard, &text);
    bool good = write_file(fetching->all, name, buffer_slice(&text));
    buffer_free(&text);
    return good || fails(fetching, name, strerror(errno));
}

static bool describe_files(struct fetching *fetching, struct backup_shard *shard) {
    bool good = hash_file(fetching, shard->file, shard->size, shard->sha256);
    for (size_t i = 0; i < fetching->parts.n && good; i++) {
        struct backup_part *part = &fetching->parts.items[i];
        good = is_unchanged(part) ? take_over(fetching, part)
                                  : hash_file(fetching, part->file, part->size, part->sha256);
    }
    return good && (fetching->parts.n == 0 || write_list(fetching, shard));
}

/* --- one shard -------------------------------------------------------------------------------- */

/* The next node uses the same names for different files. */
static void drop_parts(const struct fetching *fetching) {
    for (size_t i = 0; i < fetching->parts.n; i++) {
        char path[PATH_MAX];
        path_of(fetching->all, fetching->parts.items[i].file, path);
        (void)fs_unlink(path);
    }
}

/* Removes an outdated copy of a shard, including the files that it reused. */
static void drop_copy(struct backing_up *all, const struct backup_shard *shard) {
    struct earlier_backup *earlier = all->options->earlier;
    struct backup_parts parts = {0};
    char name[BACKUP_FILE_SIZE];
    char path[PATH_MAX];
    (void)backup_read_parts(all->dir, shard, &parts, NULL);
    for (size_t i = 0; i < parts.n; i++) {
        path_of(all, parts.items[i].file, path);
        if (fs_unlink(path) != 0 && earlier != NULL) {
            snprintf(path, sizeof path, "%s/%s", earlier->new_path, parts.items[i].file);
            (void)store_remove(earlier->store, path, NULL); /* no list refers to it */
            earlier->taken_bytes -= parts.items[i].size;
        }
    }
    backup_parts_free(&parts);
    backup_parts_name(shard, name);
    path_of(all, name, path);
    (void)fs_unlink(path);
}

static bool fetch_from(struct backing_up *all, unsigned number, const struct node_info *node) {
    struct backup_shard *shard = &all->manifest.shards[number];
    struct fetching fetching = {.all = all,
                                .address = node->address,
                                .shard = number,
                                .wants_files =
                                    all->options->earlier != NULL && node->level >= FILES_LEVEL};
    *shard = (struct backup_shard){0};
    backup_file_name(number, shard->file);
    if (!begin(&fetching)) {
        return false;
    }
    bool good = wait_copied(&fetching, shard) && fetch_files(&fetching, shard);
    end(&fetching);
    good = good && describe_files(&fetching, shard);
    all->manifest.n_initial_shards = (unsigned)(node->n_shards - node->splits);
    if (!good) {
        drop_parts(&fetching);
        all->state.bytes -= fetching.fetched_bytes;
    }
    backup_parts_free(&fetching.parts);
    mem_free(fetching.crcs);
    return good;
}

/* Finds the reachable, uncorrupted non-leaders with the given membership in the shard. */
static unsigned find_members(const struct cluster_info *cluster, unsigned shard,
                             enum membership wanted, const struct node_info *found[INFO_NODES]) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    unsigned n = 0;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        enum membership state;
        if (node != leader && node->is_reached && node_info_shard(node, shard)->corrupt == 0 &&
            cluster_membership(cluster, shard, node->id, &state) && state == wanted) {
            found[n++] = node;
        }
    }
    return n;
}

/* Each attempt uses another node. Read replicas come first because no write waits for them, but
 * only for a few attempts because they may be distant. Followers are next, and the leader is
 * last. */
static const struct node_info *choose(const struct cluster_info *cluster, unsigned shard,
                                      unsigned attempt) {
    const struct node_info *leader = cluster_leader(cluster, shard);
    const struct node_info *candidates[INFO_NODES];
    unsigned n = 0;
    if (attempt < READER_ATTEMPTS) {
        n = find_members(cluster, shard, MEMBERSHIP_READER, candidates);
    }
    if (n > 0) {
        return candidates[(shard + attempt) % n];
    }
    n = find_members(cluster, shard, MEMBERSHIP_VOTER, candidates);
    if (leader != NULL && leader->is_reached) {
        candidates[n++] = leader;
    }
    return n > 0 ? candidates[(shard + attempt) % n] : NULL;
}

/* With many shards the status is cached, because gathering it takes longer than a small fetch. */
static int view_cluster(struct backing_up *all) {
    if (all->manifest.n_shards > LIMIT_FEW_SHARDS && all->viewed_ns != 0 &&
        clock_monotonic_ns() < all->viewed_ns + VIEW_MS * UINT64_C(1000000)) {
        return EXIT_OK;
    }
    cluster_free(&all->cluster);
    all->viewed_ns = clock_monotonic_ns();
    return cluster_gather(all->cli, &all->cluster);
}

static int omit_shard(struct backing_up *all, unsigned number) {
    char name[BACKUP_FILE_SIZE];
    char path[PATH_MAX];
    backup_file_name(number, name);
    path_of(all, name, path);
    (void)fs_unlink(path);
    all->manifest.shards[number] = (struct backup_shard){0};
    all->manifest.is_partial = true;
    all->state.count--;
    shard_set_add(&all->omitted, number);
    all->unavailable = (struct shard_set){0};
    for (unsigned i = 0; i < all->manifest.n_shards; i++) {
        if (cluster_leader(&all->cluster, i) == NULL &&
            !cluster_is_changing_leader(&all->cluster, i)) {
            shard_set_add(&all->unavailable, i);
        }
    }
    return shard_set_count(&all->omitted) < all->manifest.n_shards
               ? EXIT_OK
               : cli_fail(all->cli, EXIT_UNREACHABLE, "%s", all->failure);
}

static int fetch_shard(struct backing_up *all, unsigned number) {
    for (unsigned attempt = 0; attempt < ATTEMPTS && !cli_interrupted; attempt++) {
        int code = view_cluster(all);
        const struct node_info *node =
            code == EXIT_OK ? choose(&all->cluster, number, attempt) : NULL;
        bool good = node != NULL && fetch_from(all, number, node);
        if (good || code != EXIT_OK) {
            return code;
        }
        /* The retries wait for an election. One wait is enough for all shards of an outage. */
        if (node == NULL && shard_set_has(&all->unavailable, number)) {
            break;
        }
        if (node == NULL) {
            snprintf(all->failure, sizeof all->failure, "shard %u has no leader", number);
        }
        cli_note(all->cli, "invoke-kv: %s; trying again", all->failure);
        all->viewed_ns = 0;
        clock_sleep_ms(500);
    }
    if (!cli_interrupted && partial_may_omit(&all->cluster, number)) {
        return omit_shard(all, number);
    }
    return cli_interrupted ? cli_fail(all->cli, EXIT_INTERRUPTED, "interrupted")
                           : cli_fail(all->cli, EXIT_UNREACHABLE, "%s", all->failure);
}

/* --- the whole backup ------------------------------------------------------------------------- */

static int make_dir(struct cli *cli, const char *dir) {
    char path[PATH_MAX];
    struct stat there;
    snprintf(path, sizeof path, "%s/%s", dir, BACKUP_MANIFEST);
    if (mkdir(dir, 0700) != 0 && errno != EEXIST) {
        return cli_fail(cli, EXIT_LOCAL, "cannot create %s: %s", dir, strerror(errno));
    }
    return stat(path, &there) != 0
               ? EXIT_OK
               : cli_fail(cli, EXIT_LOCAL, "%s already contains a backup: choose another directory",
                          dir);
}

/* Returns false if the node does not answer or has not joined the cluster yet. */
static bool take_cluster(struct cli *cli, const char *address, struct backup_manifest *manifest) {
    const ikv_bytes words[] = {ikv_text("CLUSTER"), ikv_text("MEMBERS")};
    ikv_reply *reply = NULL;
    bool is_told = false;
    if (ikv_node_command(cli->client, address, 2, words, 0, &reply) == IKV_OK) {
        const ikv_value *map = ikv_reply_value(reply);
        is_told = cli_field_number(map, "started") != 0;
        cli_field_copy(map, "cluster", manifest->cluster, sizeof manifest->cluster);
        cli_field_copy(map, "cluster_id", manifest->cluster_id, sizeof manifest->cluster_id);
    }
    ikv_reply_free(reply);
    return is_told;
}

int fetch_description(struct cli *cli, struct backup_manifest *manifest) {
    struct cluster_info cluster;
    uint64_t id = 0;
    time_t now = clock_wall_s();
    int code = cluster_gather(cli, &cluster);
    bool is_told = false;
    for (unsigned i = 0; i < cluster.n_nodes && code == EXIT_OK && !is_told; i++) {
        is_told =
            cluster.nodes[i].is_reached && take_cluster(cli, cluster.nodes[i].address, manifest);
    }
    if (code == EXIT_OK && !is_told) {
        code = cli_fail(cli, EXIT_UNREACHABLE,
                        "cannot start the backup: no node reported the cluster topology; see "
                        "invoke-kv cluster status");
    }
    manifest->n_shards = cluster.n_shards;
    cluster_free(&cluster);
    if (getrandom(&id, sizeof id, 0) != (ssize_t)sizeof id) {
        return cli_fail(cli, EXIT_LOCAL, "cannot get random bytes from the system");
    }
    snprintf(manifest->id, sizeof manifest->id, "%016" PRIx64, id);
    snprintf(manifest->release, sizeof manifest->release, "%s", version_name());
    clock_format(manifest->created, sizeof manifest->created, CLOCK_ISO_8601, now);
    return code;
}

/* `end` is "" for the backup directory, or "/.." for its parent, in which it may just have been
 * created. The parent need not be readable. */
static int sync_dir(struct backing_up *all, const char *end) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s%s", all->dir, end);
    bool good = fs_sync_directory(path) == 0 || (errno == EACCES && end[0] != '\0');
    return good ? EXIT_OK
                : cli_fail(all->cli, EXIT_LOCAL, "cannot sync %s: %s", path, strerror(errno));
}

/* Repeating the command replaces a partial backup, whose manifest must not outlive its files. */
static int discard_partial(struct backing_up *all) {
    char path[PATH_MAX];
    if (!backup_is_partial(all->dir)) {
        return EXIT_OK;
    }
    struct backup_manifest *old = mem_zalloc(1, sizeof *old);
    (void)backup_read_manifest(all->dir, old, NULL);
    int code = view_cluster(all);
    for (unsigned i = 0; i < old->n_shards && code == EXIT_OK; i++) {
        if (backup_has_shard(old, i) && partial_may_omit(&all->cluster, i)) {
            code = cli_fail(all->cli, EXIT_UNREACHABLE,
                            "the partial backup in %s contains shard %u, which is unavailable now: "
                            "choose another directory",
                            all->dir, i);
        }
    }
    mem_free(old);
    path_of(all, BACKUP_PARTIAL_MANIFEST, path);
    if (code == EXIT_OK && fs_unlink(path) != 0) {
        code = cli_fail(all->cli, EXIT_LOCAL, "cannot remove %s: %s", path, strerror(errno));
    }
    return code == EXIT_OK ? sync_dir(all, "") : code;
}

/* The manifest is written last, so that its presence marks a finished backup. */
static int write_manifest(struct backing_up *all) {
    char path[PATH_MAX];
    struct buffer text = {0};
    const char *name = backup_manifest_name(&all->manifest);
    path_of(all, name, path);
    backup_write_manifest(&all->manifest, &text);
    bool good = write_file(all, name, buffer_slice(&text));
    buffer_free(&text);
    return good ? EXIT_OK
                : cli_fail(all->cli, EXIT_LOCAL, "cannot write %s: %s", path, strerror(errno));
}

static int fetch_wanted(struct backing_up *all) {
    const struct backup_manifest *manifest = &all->manifest;
    int code = EXIT_OK;
    for (unsigned i = next_wanted(all, 0); i < manifest->n_shards && code == EXIT_OK;
         i = next_wanted(all, i + 1)) {
        if (manifest->shards[i].index > 0) {
            cli_note(all->cli, "invoke-kv: shard %u was split during the backup; copying it again",
                     i);
            drop_copy(all, &manifest->shards[i]);
        } else {
            all->state.done++;
            all->state.count++;
        }
        code = fetch_shard(all, i);
        add_children(all);
        all->state.total = manifest->n_shards;
        progress_tell(&all->progress, &all->state);
    }
    return code;
}

/* Fetches shards until the backup contains every slot exactly once. */
static int fetch_shards(struct backing_up *all) {
    for (unsigned round = 0; round < ROUNDS; round++) {
        int code = fetch_wanted(all);
        if (code != EXIT_OK || next_wanted(all, 0) == all->manifest.n_shards) {
            return code;
        }
    }
    return cli_fail(all->cli, EXIT_UNREACHABLE,
                    "shard splits interrupted the backup %d times: try again later, or raise the "
                    "backup's rate limit so that it finishes sooner",
                    ROUNDS);
}

static int fetch_all(struct backing_up *all) {
    int code = make_dir(all->cli, all->dir);
    code = code == EXIT_OK ? fetch_description(all->cli, &all->manifest) : code;
    all->state.total = all->manifest.n_shards;
    code = code == EXIT_OK ? discard_partial(all) : code;
    code = code == EXIT_OK ? fetch_shards(all) : code;
    code = code == EXIT_OK ? sync_dir(all, "") : code;
    code = code == EXIT_OK ? sync_dir(all, "/..") : code;
    return code == EXIT_OK ? write_manifest(all) : code;
}

int fetch_backup(struct cli *cli, const char *dir, const struct fetch_options *options,
                 struct backup_manifest *manifest) {
    struct backing_up *all = mem_zalloc(1, sizeof *all);
    all->cli = cli;
    all->dir = dir;
    all->options = options;
    int code = progress_start(&all->progress, cli, options->progress, "backed up", "shards");
    if (code == EXIT_OK) {
        cli_catch_signals();
        code = fetch_all(all);
        progress_end(&all->progress, &all->state, code != EXIT_OK);
    }
    *manifest = all->manifest;
    cluster_free(&all->cluster);
    slot_map_free(&all->slots);
    mem_free(all);
    return code;
}
