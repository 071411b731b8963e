// SPDX-License-Identifier: Apache-2.0

import Testing

// These tests need the trait TLS. As a program, they run on the optimised build, which has that
// trait but no test bundle.
await Testing.__swiftPMEntryPoint() as Never
