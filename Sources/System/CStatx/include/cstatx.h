// SPDX-License-Identifier: Apache-2.0

// Swift's Glibc module lacks statx, which can leave a file's timestamps unread.
_Bool mesh_path_names_inode(const char *path, unsigned long device, unsigned long inode);

// Returns 0 if the time is unknown. This does not follow a symbolic link.
unsigned long long mesh_birth_nanoseconds(const char *path);

// Returns the magic number of statfs(2), which the Glibc module also lacks, or 0 if it is unknown.
unsigned int mesh_file_system_type(int descriptor);
