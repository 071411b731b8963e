// SPDX-License-Identifier: Apache-2.0

#include "cre2.h"

#include <memory>
#include <re2/re2.h>

long cre2_compile(const char *source, int64_t memory, cre2_program *program) {
    RE2::Options options;
    options.set_max_mem(memory);
    options.set_log_errors(false);
    options.set_never_capture(true);
    auto compiled = std::make_unique<RE2>(source, options);
    switch (compiled->error_code()) {
    case RE2::NoError:
        program->object = compiled.release();
        return cre2_ok;
    case RE2::ErrorPatternTooLarge: return cre2_too_large;
    case RE2::ErrorRepeatSize: return cre2_bad_repeat;
    case RE2::ErrorBadCharRange: return cre2_bad_class;
    default: return cre2_bad_syntax;
    }
}

bool cre2_match(
    cre2_program program, const uint8_t *text, size_t count, size_t start, size_t end, long anchor) {
    const re2::StringPiece whole(text ? reinterpret_cast<const char *>(text) : "", count);
    const RE2::Anchor mode = anchor == cre2_anchor_both    ? RE2::ANCHOR_BOTH
                             : anchor == cre2_anchor_start ? RE2::ANCHOR_START
                                                           : RE2::UNANCHORED;
    return static_cast<const RE2 *>(program.object)->Match(whole, start, end, mode, nullptr, 0);
}

void cre2_free(cre2_program program) { delete static_cast<RE2 *>(program.object); }
