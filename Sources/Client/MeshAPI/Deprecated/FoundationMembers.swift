// SPDX-License-Identifier: Apache-2.0

// A program that imports only Mesh or MeshClient can call Foundation's extensions of other types,
// such as `String(format:)`, because this module loads Foundation. This import keeps such programs
// compiling. Our own code uses none of it, and tools/packaging/link leaves the library out.
internal import Foundation
