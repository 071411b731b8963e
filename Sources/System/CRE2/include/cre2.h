// SPDX-License-Identifier: Apache-2.0

// A C interface to the part of RE2 that Holdfast uses.

#ifndef HOLDFAST_CRE2_H
#define HOLDFAST_CRE2_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// A compiled expression. RE2 allows concurrent matches on one.
typedef struct __attribute__((swift_attr("@Sendable"))) {
    void *object;
} cre2_program;

enum { cre2_ok, cre2_too_large, cre2_bad_repeat, cre2_bad_class, cre2_bad_syntax };
enum { cre2_unanchored, cre2_anchor_start, cre2_anchor_both };

/// Compiles a NUL-terminated expression. The program and its caches stay within `memory` bytes.
/// Sets `program` only if the result is `cre2_ok`.
long cre2_compile(const char *source, int64_t memory, cre2_program *program);

/// Matches within bytes `start` to `end` of UTF-8 text. `^`, `$` and `\b` see the whole text.
bool cre2_match(
    cre2_program program, const uint8_t *text, size_t count, size_t start, size_t end, long anchor);

void cre2_free(cre2_program program);

#ifdef __cplusplus
}
#endif

#endif
