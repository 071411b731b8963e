// SPDX-License-Identifier: Apache-2.0

/// What a database administrator has to change, in order.
package struct UnmetRequirements: Error, CustomStringConvertible {
    struct Problem: Hashable {
        let text: String
        /// SQL that is safe beside the application, even if another fix has failed. A change that
        /// could refuse its writes, block it or disturb another consumer becomes a comment.
        var fix: String?
    }

    let problems: [Problem]

    package var description: String {
        let more = problems.count > 1 ? " (meshbridge check lists \(problems.count - 1) more)" : ""
        return problems.prefix(1).flatMap { [$0.text, $0.fix] }.compactMap(\.self).joined(
            separator: ": ") + more
    }

    /// Lines of SQL. Each problem appears once, as a comment above its fixes.
    package var script: [String] {
        let groups: [String: [Problem]] = Dictionary(grouping: problems, by: \.text)
        var seen: Set<String> = []
        return problems.map(\.text).filter { seen.insert($0).inserted }.flatMap { text in
            let fixes: [String] = groups[text, default: []].compactMap(\.fix)
            return ["-- \(text)."] + fixes.filter { seen.insert($0).inserted }.map { "\($0);" }
        }
    }
}
