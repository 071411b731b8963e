// SPDX-License-Identifier: Apache-2.0

// Lets a thread watch and refuse what SQLite allocates on it. Other threads are not affected.

// Receives each change of the heap, and the bytes of stack in use since the watch began. It may
// refuse growth, and must not call SQLite.
typedef _Bool (*mesh_heap_admit)(void *watcher, long bytes, long stack);

// Replaces the calling thread's watcher. Null removes it.
void mesh_heap_watch(void *watcher, mesh_heap_admit admit);

void *mesh_heap_watcher(void);
