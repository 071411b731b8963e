// SPDX-License-Identifier: Apache-2.0
// The entry point of the executable that is both meshd and meshctl. Its name selects the program.
#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>
#include <unistd.h>

typedef int Program(int argc, char **argv);

// SwiftPM gives the entry point of each executable target such a name.
Program meshd_main, meshctl_main;

static Program *program_at(const char *path) {
    const char *name = basename(path);
    return strstr(name, "meshctl") ? meshctl_main : strstr(name, "meshd") ? meshd_main : NULL;
}

int main(int argc, char **argv) {
    Program *program = argc > 0 ? program_at(argv[0]) : NULL;
    // A symbolic link may have any name.
    char target[PATH_MAX] = "";
    if (!program && readlink("/proc/self/exe", target, sizeof target - 1) > 0) {
        program = program_at(target);
    }
    if (program) return program(argc, argv);
    fputs("the name of this file must contain 'meshd' or 'meshctl'; rename it\n", stderr);
    return EX_USAGE;
}
