// SPDX-License-Identifier: Apache-2.0
// Preloaded into a program, this counts its allocations in the eight-byte file $BENCH_ALLOCATIONS.

#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

// These are glibc's own entry points. Looking up the next `malloc` with dlsym would allocate.
void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *pointer, size_t size);
void *__libc_memalign(size_t alignment, size_t size);

static _Atomic uint64_t before_mapping, *allocations = &before_mapping;

__attribute__((constructor)) static void map_counter(void) {
    const char *path = getenv("BENCH_ALLOCATIONS");
    if (!path) errx(1, "BENCH_ALLOCATIONS is not set");
    int file = open(path, O_RDWR);
    if (file < 0) err(1, "%s", path);
    void *counter = mmap(NULL, sizeof *allocations, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counter == MAP_FAILED) err(1, "%s", path);
    close(file);
    allocations = counter;
}

void *malloc(size_t size) {
    ++*allocations;
    return __libc_malloc(size);
}

void *calloc(size_t count, size_t size) {
    ++*allocations;
    return __libc_calloc(count, size);
}

void *realloc(void *pointer, size_t size) {
    ++*allocations;
    return __libc_realloc(pointer, size);
}

void *aligned_alloc(size_t alignment, size_t size) {
    ++*allocations;
    return __libc_memalign(alignment, size);
}

int posix_memalign(void **result, size_t alignment, size_t size) {
    void *pointer = aligned_alloc(alignment, size);
    if (!pointer) return ENOMEM;
    *result = pointer;
    return 0;
}
