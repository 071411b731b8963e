// SPDX-License-Identifier: Apache-2.0
// This preloaded library delays each sync by SECONDS while the file $SLOW_SYNC_FILE exists.
// A tracer could do the same, but it would slow every other system call too.

#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_slowly(long call, int descriptor) {
    const char *file = getenv("SLOW_SYNC_FILE");
    if (file && access(file, F_OK) == 0) sleep(SECONDS);
    return (int)syscall(call, descriptor);
}

int fsync(int descriptor) { return sync_slowly(SYS_fsync, descriptor); }
int fdatasync(int descriptor) { return sync_slowly(SYS_fdatasync, descriptor); }
