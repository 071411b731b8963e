// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshCore
import MeshReplication

struct Export: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Export a namespace as JSON, one record per line.",
        discussion: """
            Records are printed in key order. To resume an interrupted export, pass the last key \
            printed to --after. With --signed, the output is the signed commits and their \
            certificates, which tools/verify-export.py can verify independently.

            --site '*' exports one site after the other. Each record's scope names its site, and \
            --after then takes SITE/KEY. At the centre it covers all shards or fails, and warns \
            of sites that are behind. --signed covers one shard, so it exits with 2 at a \
            sharded centre unless --partition selects one.

            Example:
              meshctl export menu > menu.ndjson
            """)

    @Option(sitesOr: "the server's own site") var site: SiteSelection
    @OptionGroup var part: PartitionOption
    @Argument(help: "The namespace.") var namespace: String
    @Flag(help: "Export signed commits instead of values.") var signed = false
    @Option(help: "Start after this key.") var after: String?
    @OptionGroup var connection: Connection

    func validate() throws {
        if signed, after != nil {
            throw ValidationError(
                "--after cannot be combined with --signed, because commits are not ordered by key")
        }
    }

    func run() async throws {
        let client = try part.client(connection)
        if signed {
            if let site = site.name {
                Console.warn("--signed exports all sites, not only \(site)")
            }
            for try await line in try await client.signedExport(namespace) {
                Console.write(line + [10])
            }
            return
        }
        var progress = ExportProgress()
        var isEmpty = true
        var fileCount: Int = 0
        // For all sites, `parts` prints one warning, which the pages would repeat site by site.
        var reader: NodeClient = client
        if site.isAll { reader.onWarning = nil }
        for (site, start) in try await parts(client) {
            var next = start
            repeat {
                let page = try await RecordLines(
                    of: namespace, after: next, site: site, counting: FileHead.contentType,
                    at: reader)
                Console.json(lines: page.bytes)
                progress.show(more: page.count)
                isEmpty = isEmpty && page.bytes.isEmpty
                fileCount += page.countOfType
                next = page.next
            } while next != nil
        }
        progress.end()
        if fileCount > 0 {
            Console.warn(
                "the export lacks the content of \(Console.count(fileCount, "file")); use 'meshctl file get', --signed or a backup"
            )
        }
        if isEmpty, after == nil { await site.suggestOtherSites(of: namespace, client) }
        await warnOfHiddenRecords(client)
    }

    /// The sites to export, each with the key to start after.
    private func parts(_ client: NodeClient) async throws -> [(site: String?, after: String?)] {
        let sites: [String?] = try await site.sites(of: namespace, client)
        guard site.isAll, sites != [nil], let after else { return sites.map { ($0, after) } }
        let last = after.split(separator: "/", maxSplits: 1).map(String.init)
        guard last.count == 2, sites.contains(last[0]) else {
            throw Failure("with --site '*', --after must be SITE/KEY for a site that has records")
        }
        return sites.drop { $0 != last[0] }.map { ($0, $0 == last[0] ? last[1] : nil) }
    }

    /// The audiences (sets of replicating sites) that have records, such as `all` or `site/s1`.
    private func scopes(_ client: NodeClient) async throws -> [String] {
        try await NamespaceScopes(reachableOf: namespace, client.quiet).scopes
            .map { String($0.description.dropFirst(namespace.count + 1)) }
    }

    /// Warns of records from before a change of audience, which a listing cannot return.
    private func warnOfHiddenRecords(_ client: NodeClient) async {
        guard
            let policies = try? await client.namespaces().namespaces.filter({ $0.name == namespace }
            ),
            Set(policies.map(\.audience)).count > 1,
            let current = try? await client.policyView(of: namespace)?.audience,
            let held = try? await scopes(client)
        else { return }
        let own = current.split(separator: ":").joined(separator: "/")
        let hidden = held.filter { $0 != own && !(own == "site" && $0.hasPrefix("site/")) }
        guard let first = hidden.first else { return }
        Console.warn(
            "records written under an earlier audience (\(namespace)@\(first)) are not in this export; --signed includes them"
        )
    }
}
