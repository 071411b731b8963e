// SPDX-License-Identifier: Apache-2.0

/// The JavaScript package as one module, so that a page can cache or copy a single file.
///
/// The modules in `src` are joined into one scope. Their top-level names must therefore differ, an
/// import must fit on one line and rename nothing, and no module may use another while it loads.
package enum ClientScript {
    package static let bytes: [UInt8] = {
        let body: [Substring] = modules.flatMap(lines).compactMap(unlinked)
        let exports: [Substring] = lines(of: PackageResources.index_js).map(withoutSource)
        return Array((exports + body).joined(separator: "\n").utf8)
    }()

    private static let modules: [[UInt8]] = [
        PackageResources.directory_js, PackageResources.downloads_js, PackageResources.errors_js,
        PackageResources.failover_js, PackageResources.fallback_js, PackageResources.feed_js,
        PackageResources.indexeddb_js, PackageResources.live_js, PackageResources.options_js,
        PackageResources.ordering_js, PackageResources.outbox_js, PackageResources.paths_js,
        PackageResources.queue_js, PackageResources.reads_js, PackageResources.site_js,
        PackageResources.subscription_js, PackageResources.tasks_js, PackageResources.transport_js,
        PackageResources.values_js, PackageResources.verdicts_js, PackageResources.views_js,
        PackageResources.writes_js,
    ]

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
