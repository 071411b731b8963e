// SPDX-License-Identifier: Apache-2.0
// The entry point of the executable that is both meshd and meshctl.
#define _GNU_SOURCE
#include <limits.h>
#include <stdbool.h>
#include <string.h>
#include <unistd.h>

typedef int Program(int argc, char **argv);

// SwiftPM gives the entry point of each executable target such a name.
Program meshd_main, meshctl_main;

// meshd takes only options and their values, so any other word is a command of meshctl.
static bool has_command(int argc, char **argv) {
    for (int index = 1; index < argc; index++) {
        if (argv[index][0] != '-') return true;
        if (!strchr(argv[index], '=')) return false;
    }
    return false;
}

static Program *selected(int argc, char **argv) {
    char target[PATH_MAX] = "";
    bool has_target = readlink("/proc/self/exe", target, sizeof target - 1) > 0;
    // The first is the name of a symbolic link, if there is one.
    const char *names[] = {argc > 0 ? basename(argv[0]) : "", has_target ? basename(target) : ""};
    for (int index = 0; index < 2; index++) {
        if (strcmp(names[index], "meshd") == 0) return meshd_main;
        if (strcmp(names[index], "meshctl") == 0) return meshctl_main;
    }
    // The arguments or the name of a renamed copy suggest which program it was.
    bool is_client = has_command(argc, argv) || strstr(names[0], "ctl") || strstr(names[1], "ctl");
    return is_client ? meshctl_main : meshd_main;
}

int main(int argc, char **argv) { return selected(argc, argv)(argc, argv); }
