// SPDX-License-Identifier: Apache-2.0
// slowdisk MICROSECONDS PROGRAM...: runs a program on a model disk. Each sync takes that long and
// makes nothing durable, and syncs overlap. The program keeps this process ID.
//
// It uses seccomp (Linux 5.19), because a preloaded library does not see Go's system calls.

#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { PENDING_LIMIT = 256, MILLION = 1000000 };

static long microseconds(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * MILLION + time.tv_nsec / 1000;
}

static int intercept_syncs(void) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fdatasync, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fsync, 0, 1),
        BPF_STMT(BPF_RET, SECCOMP_RET_USER_NOTIF),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    // Without the second flag, a signal would restart a sync.
    int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) return -1;
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
}

// Returns when the process has ended. ENOENT means that a caller no longer waits.
static void complete_syncs(int listener, int process, long delay) {
    struct { __u64 id; long due; } pending[PENDING_LIMIT];
    for (long head = 0, tail = 0;;) {
        long wait = head < tail ? pending[head % PENDING_LIMIT].due - microseconds() : MILLION;
        if (wait <= 0) {
            struct seccomp_notif_resp done = {.id = pending[head++ % PENDING_LIMIT].id};
            if (ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &done) && errno != ENOENT) err(1, "send");
            continue;
        }
        struct pollfd events[] = {{process, POLLIN, 0}, {listener, POLLIN, 0}};
        struct timespec timeout = {wait / MILLION, wait % MILLION * 1000};
        if (ppoll(events, tail - head < PENDING_LIMIT ? 2 : 1, &timeout, NULL) < 0) err(1, "ppoll");
        if (events[0].revents) return;
        if (!(events[1].revents & POLLIN)) continue;
        struct seccomp_notif sync = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &sync)) {
            if (errno == ENOENT) continue;
            err(1, "receive");
        }
        pending[tail % PENDING_LIMIT].id = sync.id;
        pending[tail++ % PENDING_LIMIT].due = microseconds() + delay;
    }
}

int main(int count, char **arguments) {
    if (count < 3 || atol(arguments[1]) <= 0) errx(64, "usage: slowdisk MICROSECONDS PROGRAM...");
    int listener = intercept_syncs();
    if (listener < 0) err(1, "cannot intercept syncs");
    int process = syscall(SYS_pidfd_open, getpid(), 0);
    pid_t child = process < 0 ? -1 : fork();
    if (child < 0) err(1, "cannot start");
    if (child > 0) {
        execvp(arguments[2], arguments + 2);
        err(1, "%s", arguments[2]);
    }
    complete_syncs(listener, process, atol(arguments[1]));
}
