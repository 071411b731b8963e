// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Looks for misspelt site and field names in the settings, for `meshbridge check`.
///
/// It only warns, because the site or the field may appear later.
struct TypoSearch {
    /// The search stops after the page that reaches this number of a namespace's events.
    private static let sampleSize: Int = 1000

    let mesh: MeshSession
    let ownSite: String

    func warning(aboutSites names: [String]) async -> String? {
        let others: Set<String> = Set(names).subtracting([ownSite])
        if others.isEmpty { return nil }
        do {
            let view: SitesView = try await mesh.site.ask { try await $0.sites() }
            let unknown: [String] = others.subtracting(view.sites.map(\.site)).sorted()
            if unknown.isEmpty { return nil }
            let caveat: String = view.missing?.first.map { ", but \($0.message)" } ?? ""
            return "the server knows no site '\(unknown.joined(separator: "' or '"))'\(caveat)"
        } catch { return "cannot list the sites: \(describe(error))" }
    }

    func warning(aboutColumnsOf sink: SinkSettings) async -> String? {
        guard case .postgres(let target) = sink.target else { return nil }
        var fields = UnseenFields(of: target.columns)
        do {
            for namespace in sink.filter.namespaces where !fields.isEmpty {
                let request: FeedRequest = sink.filter.currentRecords(of: namespace)
                var count: Int = 0
                for try await page in try await mesh.site.ask({ try await $0.feed(request) }) {
                    for event in page.events { fields.observe(event) }
                    count += page.events.count
                    if count >= Self.sampleSize || page.missing?.isEmpty == false { break }
                }
            }
        } catch { return "cannot compare the columns with the records: \(describe(error))" }
        return fields.warning
    }
}
