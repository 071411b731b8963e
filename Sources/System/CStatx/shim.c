// SPDX-License-Identifier: Apache-2.0
#include "cstatx.h"

#include <fcntl.h>
#include <linux/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

_Bool mesh_path_names_inode(const char *path, unsigned long device, unsigned long inode) {
    struct statx found;
    return syscall(SYS_statx, AT_FDCWD, path, 0, STATX_INO, &found) == 0 && found.stx_ino == inode
        && makedev(found.stx_dev_major, found.stx_dev_minor) == device;
}
