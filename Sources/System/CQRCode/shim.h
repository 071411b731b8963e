// SPDX-License-Identifier: Apache-2.0
#include <qrcodegen/qrcodegen.h>

// Swift does not import a macro that calls another.
static inline size_t qrcodegen_bufferLength(void) { return qrcodegen_BUFFER_LEN_MAX; }
