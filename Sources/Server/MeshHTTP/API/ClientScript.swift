// SPDX-License-Identifier: Apache-2.0

/// The JavaScript package as one module, so that a page can cache or copy a single file.
///
/// The modules in `src` are joined into one scope. Their top-level names must therefore differ, an
/// import must fit on one line and rename nothing, and no module may use another while it loads.
enum ClientScript {
    static let bytes: [UInt8] = {
        let modules = EmbeddedFiles.client.sorted { $0.key < $1.key }
        let index = modules.filter { $0.key == "index.js" }.flatMap { lines(of: $0.value) }
        let body = modules.filter { $0.key != "index.js" }.flatMap { lines(of: $0.value) }
        let joined = index.map(withoutSource) + body.compactMap(unlinked)
        return Array(joined.joined(separator: "\n").utf8)
    }()

    private static func lines(of module: [UInt8]) -> [Substring] {
        String(decoding: module, as: UTF8.self)
            .split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
    }

    /// Drops an import, and turns an export into a plain declaration.
    private static func unlinked(_ line: Substring) -> Substring? {
        if line.hasPrefix("import ") { return nil }
        return line.hasPrefix("export ") ? line.dropFirst("export ".count) : line
    }

    /// Turns `export { A } from './a.js';` into `export { A }`.
    private static func withoutSource(_ line: Substring) -> Substring {
        guard let end = line.firstIndex(of: "}") else { return line }
        return line[...end]
    }
}
