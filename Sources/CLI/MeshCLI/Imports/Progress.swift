// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshProcess

/// Shows an import's progress on standard error, if that is a terminal.
struct ImportProgress {
    private let verb: String
    private let size: Int
    private let began = Date()
    private var shown = Date.distantPast

    /// - Parameter size: the whole work, in the unit of `done`.
    init(_ verb: String, size: Int) { (self.verb, self.size) = (verb, size) }

    mutating func show(rows: Int, done: Int) {
        let now = Date()
        guard Console.isErrorTerminal, now.timeIntervalSince(shown) > 0.2 else { return }
        shown = now
        let seconds = max(0.001, now.timeIntervalSince(began))
        let left = done > 0 ? seconds / Double(done) * Double(max(0, size - done)) : 0
        let percent = size > 0 ? min(100, 100 * done / size) : 100
        let text =
            "\r\(rows) rows \(verb), \(Int(Double(rows) / seconds))/s"
            + (done > 0 ? ", \(percent) %, \(Int(left)) s left " : " ")
        StandardStream.errors.write(text.utf8)
    }

    func end() {
        if shown != .distantPast { Console.report("") }
    }
}

/// Shows an export's progress on the terminal, if the records themselves are redirected.
struct ExportProgress {
    private let began = Date()
    private var shown = Date.distantPast
    private var count = 0
    private let isShown = Console.isErrorTerminal && !Console.isTerminal

    mutating func show(more records: Int) {
        count += records
        let now = Date()
        guard isShown, now.timeIntervalSince(shown) > 0.2 else { return }
        shown = now
        let rate = Double(count) / max(0.001, now.timeIntervalSince(began))
        StandardStream.errors.write("\r\(count) records, \(Int(rate))/s ".utf8)
    }

    func end() {
        if isShown { Console.report("") }
    }
}
