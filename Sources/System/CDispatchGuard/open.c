// SPDX-License-Identifier: Apache-2.0
// Keeps libdispatch from ending a process that has run out of file descriptors.
//
// Once a second, while tasks are queued, libdispatch opens /proc/TID/stat for each of its workers,
// and it traps if that fails (_dispatch_workq_count_runnable_workers in src/event/workqueue.c). It
// does tolerate a failed read, and then only starts one more worker. This definition of open()
// takes the place of libc's, and turns that failed open into a failed read.
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>

/// The kernel never allocates this descriptor, so read() and close() return EBADF for it.
static const int unreadable_descriptor = INT_MAX;

static bool is_worker_probe(const char *path, int flags) {
    int length = 0;
    if (flags != (O_RDONLY | O_NONBLOCK)) return false;
    sscanf(path, "/proc/%*u/stat%n", &length);
    return length > 0 && path[length] == '\0';
}

int open(const char *path, int flags, ...) {
    mode_t mode = 0;
    if ((flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE) {
        va_list arguments;
        va_start(arguments, flags);
        mode = va_arg(arguments, mode_t);
        va_end(arguments);
    }
    int descriptor = openat(AT_FDCWD, path, flags, mode);
    bool is_exhausted = descriptor < 0 && (errno == EMFILE || errno == ENFILE);
    return is_exhausted && is_worker_probe(path, flags) ? unreadable_descriptor : descriptor;
}
