/* Files and directories of the chaos disk. A power loss may undo any creation, rename or removal
 * since the directory was last synced. A prefix of each directory's changes survives.
 *
 * Syncing a file makes its contents durable, but not its name. The module does no I/O, and the
 * caller serializes calls. */
#pragma once

#include <time.h>

#include "chaos/fs/contents.h"

enum { NAME_SIZE = 256, ROOT_NUMBER = 1 };

struct inode;

struct name {
    char text[NAME_SIZE];
    struct inode *inode;
};

struct names {
    struct name *items;
    size_t n;
    size_t capacity;
};

enum change_kind { CHANGE_SET, CHANGE_REMOVED, CHANGE_MOVED };

/* An unsynced directory change. */
struct change {
    enum change_kind kind;
    char text[NAME_SIZE];
    char to[NAME_SIZE]; /* CHANGE_MOVED */
    struct inode *inode;
};

struct directory {
    struct names live;
    struct names durable;
    struct change *changes;
    size_t n_changes;
    size_t changes_capacity;
};

struct inode {
    uint64_t number;
    bool is_directory;
    uint32_t permissions;
    uint64_t lookups; /* references that the kernel holds */
    uint64_t handles; /* open files */
    struct timespec modified;
    struct contents contents;
    struct directory directory;
    struct inode *next;
};

struct tree {
    struct inode *inodes; /* all inodes; the oldest is the root */
    struct inode *root;
    uint64_t last_number;
};

void tree_init(struct tree *tree);
void tree_free(struct tree *tree);
struct inode *tree_find(const struct tree *tree, uint64_t number);
/* NULL when there is no such name. */
struct inode *tree_lookup(const struct inode *directory, const char *name);
/* Return 0 or -errno. */
int tree_create(struct tree *tree, struct inode *directory, const char *name, bool is_directory,
                uint32_t permissions, struct inode **made);
int tree_remove(struct tree *tree, struct inode *directory, const char *name, bool is_directory);
/* Creates a hard link. */
int tree_link(struct inode *inode, struct inode *directory, const char *name);
unsigned tree_count_names(const struct tree *tree, const struct inode *inode);
int tree_rename(struct tree *tree, struct inode *from, const char *name, struct inode *to,
                const char *new_name, bool replace);
/* Makes the directory's entries durable. */
void tree_sync_names(struct tree *tree, struct inode *directory);
/* Frees unreferenced inodes. */
void tree_collect(struct tree *tree);
/* Bytes of all files that have a name or are open. */
uint64_t tree_used_bytes(const struct tree *tree);
void tree_crash(struct tree *tree, struct prng *prng, int survive, struct crash_count *count);
