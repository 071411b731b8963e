// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshProcess

/// Shows a byte count on standard error, if that is a terminal.
final class ProgressBar {
    private let label: String
    private let total: UInt64?
    private var last: UInt64 = 0

    init(_ label: String, of total: UInt64? = nil) {
        self.label = label
        self.total = total
    }

    func show(_ bytes: UInt64) {
        guard Console.isErrorTerminal, bytes &- last > 8 << 20 || bytes == total else { return }
        last = bytes
        let share = total.map { " of \(Console.size($0))" } ?? ""
        StandardStream.errors.write("\r\(label) \(Console.size(bytes))\(share)\u{1B}[K".utf8)
    }

    func end() {
        if Console.isErrorTerminal { StandardStream.errors.write("\r\u{1B}[K".utf8) }
    }
}
