// SPDX-License-Identifier: Apache-2.0
#include "cstatx.h"

#include <fcntl.h>
#include <linux/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

_Bool mesh_path_names_inode(const char *path, unsigned long device, unsigned long inode) {
    struct statx found;
    return syscall(SYS_statx, AT_FDCWD, path, 0, STATX_INO, &found) == 0 && found.stx_ino == inode
        && makedev(found.stx_dev_major, found.stx_dev_minor) == device;
}

unsigned long long mesh_birth_nanoseconds(const char *path) {
    struct statx found;
    if (syscall(SYS_statx, AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_BTIME, &found) != 0) return 0;
    if (!(found.stx_mask & STATX_BTIME)) return 0;
    return found.stx_btime.tv_sec * 1000000000ULL + found.stx_btime.tv_nsec;
}

unsigned int mesh_file_system_type(int descriptor) {
    struct statfs found;
    return fstatfs(descriptor, &found) == 0 ? (unsigned int)found.f_type : 0;
}
