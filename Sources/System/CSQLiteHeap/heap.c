// SPDX-License-Identifier: Apache-2.0

#include "sqlite_heap.h"

#include <sqlite3.h>
#include <stddef.h>

static sqlite3_mem_methods base;
static _Thread_local void *current;
static _Thread_local mesh_heap_admit admits;
static _Thread_local long stack_top;

void mesh_heap_watch(void *watcher, mesh_heap_admit admit) {
    current = watcher;
    admits = admit;
    stack_top = (long)__builtin_frame_address(0);
}

void *mesh_heap_watcher(void) { return current; }

static _Bool report(long bytes) {
    return admits(current, bytes, stack_top - (long)__builtin_frame_address(0));
}

// A block can be larger than was asked for, and its real size is what `release` gives back.
static void *settle(void *block, int asked) {
    if (block) report((long)base.xSize(block) - asked);
    return block;
}

static void *allocate(int size) {
    if (!current) return base.xMalloc(size);
    return report(size) ? settle(base.xMalloc(size), size) : NULL;
}

static void *resize(void *block, int size) {
    if (!current) return base.xRealloc(block, size);
    if (!report((long)size - base.xSize(block))) return NULL;
    return settle(base.xRealloc(block, size), size);
}

static void release(void *block) {
    if (current) report(-(long)base.xSize(block));
    base.xFree(block);
}

// SQLite accepts an allocator only before its first use, which a program that embeds a server may
// make at any time after this. Such a program can still configure SQLite, or replace the allocator.
__attribute__((constructor)) static void install(void) {
    if (sqlite3_config(SQLITE_CONFIG_GETMALLOC, &base) != SQLITE_OK) return;
    sqlite3_mem_methods methods = base;
    methods.xMalloc = allocate;
    methods.xRealloc = resize;
    methods.xFree = release;
    sqlite3_config(SQLITE_CONFIG_MALLOC, &methods);
}
